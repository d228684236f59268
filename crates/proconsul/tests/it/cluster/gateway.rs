//! The example `gateway` of `proconsul-router`, between an agent's client and three servers.
use proconsul_client::{Client, Options, Transport};
use proconsul_structs::{kvs::KeyRequest, methods::kvs};
use proconsul_testkit::{Process, built_program, command};
use tempfile::TempDir;

use super::servers::{leader, three};
use crate::support::{err, run};

#[test]
#[ignore = "needs time"]
fn an_agents_calls_pass_the_gateway_while_the_leader_is_killed() {
    let mut nodes = three();
    let mut program = command(built_program("examples/gateway"));
    program.arg("127.0.0.1:0").args(nodes.iter().map(|node| node.address.to_string()));
    let mut gateway = Process::start(&mut program).unwrap();
    let address = gateway.next_line().unwrap();

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let agent = Client::lazy([address.clone()], Transport::Plain, Options::default());
    let kv = agent.kv();
    runtime.block_on(kv.put("before", "1")).unwrap();
    let mut watch = agent.watch::<kvs::Get>(KeyRequest { key: "after".into(), ..Default::default() });
    runtime.block_on(watch.next()).unwrap();
    let watched = runtime.spawn(async move { watch.next().await });

    nodes[leader(&nodes)].kill();
    runtime.block_on(async {
        assert_eq!(kv.get("before").await.unwrap().unwrap(), "1");
        kv.put("after", "2").await.unwrap();
        assert_eq!(watched.await.unwrap().unwrap().entries.map(|all| all.len()), Some(1));
    });

    let folder = TempDir::new().unwrap();
    let saved = run(&[
        "snapshot",
        "save",
        "--server",
        &address,
        "--dc",
        "east",
        &folder.path().join("a.snap").display().to_string(),
    ]);
    assert!(saved.status.success(), "{}", err(&saved));
}

#[test]
fn the_gateway_is_short() {
    assert!(include_str!("../../../../router/examples/gateway.rs").lines().count() <= 70);
}
