//! `examples/billing.rs`, as processes.
use proconsul_testkit::{built_program, command};
use rustix::process::{Pid, Signal, kill_process};

use crate::datacenter::{Datacenter, Process, is_scenario, until};

#[tokio::test]
#[ignore = "needs time"]
async fn billing_serves_shop_leaves_at_a_signal_and_turns_critical_when_it_is_killed() {
    let program = built_program("examples/billing");
    let datacenter = Datacenter::start().await;
    let command = async |service, argument| {
        let mut command = command(&program);
        command.arg(argument).envs(datacenter.local.variables(&datacenter.token(service).await));
        command
    };
    let mut serve = command("billing", "serve").await;
    let mut call = command("shop", "call").await;

    let mut server = Process::start(&mut serve).unwrap();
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

    let killed = Process::start(&mut serve).unwrap();
    datacenter.lists("billing", &["passing"]).await;
    drop(killed);
    datacenter.lists("billing", &["critical"]).await;
    if is_scenario() {
        datacenter.lists("billing", &[]).await;
    }
}

#[tokio::test]
async fn a_second_signal_ends_a_stop_that_waits() {
    let datacenter = Datacenter::start().await;
    let mut serve = command(built_program("examples/billing"));
    serve.arg("serve").envs(datacenter.local.variables(&datacenter.token("billing").await));
    let mut server = Process::start(&mut serve).unwrap();
    until("billing serves", async || server.output().contains("billing serves at")).await;
    datacenter.lists("billing", &["passing"]).await;

    // The stop waits 5 s for a frozen agent. Two signals of one kind could arrive as one.
    datacenter.local.freeze();
    for signal in [Signal::TERM, Signal::INT] {
        kill_process(Pid::from_child(&server.child), signal).unwrap();
    }
    let exit = until("billing exits", async || server.child.try_wait().unwrap().is_some());
    tokio::time::timeout(std::time::Duration::from_secs(5), exit).await.expect("the stop does not wait");
    assert!(server.child.wait().unwrap().success());
}
