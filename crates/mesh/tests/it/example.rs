//! `examples/billing.rs`, as processes.
use std::process::Command;

use proconsul_testkit::built_program;
use rustix::process::{Pid, Signal, kill_process};

use crate::datacenter::{Datacenter, Process, is_scenario, remove_variables, until};

#[tokio::test]
#[ignore = "needs time"]
async fn billing_serves_shop_leaves_at_a_signal_and_turns_critical_when_it_is_killed() {
    let program = built_program("examples/billing");
    let datacenter = Datacenter::start().await;
    let command = async |service, argument| {
        let mut command = Command::new(&program);
        remove_variables(&mut command, &["CONSUL_"]);
        command.arg(argument).envs(datacenter.local.variables(&datacenter.token(service).await));
        command
    };
    let mut serve = command("billing", "serve").await;
    let mut call = command("shop", "call").await;

    let mut server = Process::start(&mut serve);
    datacenter.lists("billing", &["passing"]).await;
    let denied = call.output().unwrap();
    assert!(
        !denied.status.success() && String::from_utf8_lossy(&denied.stderr).contains("intention create"),
        "{denied:?}"
    );
    datacenter.shop_to("billing", "allow").await;
    until("the call succeeds", async || call.output().unwrap().status.success()).await;
    assert_eq!(call.output().unwrap().stdout, b"charged 250 cents for shop\n");

    kill_process(Pid::from_child(&server.child), Signal::TERM).unwrap();
    assert!(server.child.wait().unwrap().success());
    datacenter.lists("billing", &[]).await;

    let killed = Process::start(&mut serve);
    datacenter.lists("billing", &["passing"]).await;
    drop(killed);
    datacenter.lists("billing", &["critical"]).await;
    if is_scenario() {
        datacenter.lists("billing", &[]).await;
    }
}
