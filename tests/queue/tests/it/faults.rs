//! No acknowledged write is lost, and none is applied twice, whatever happens to the leader.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use proconsul_rpc::{OwnDialler, OwnProtocol};
use proconsul_testkit::{PATIENCE, until};
use rustix::process::Signal;
use tokio::{
    io::AsyncReadExt,
    sync::watch,
    time::{sleep, timeout},
};

use crate::cluster::{Cluster, Job, QueueClient, SERVERS};

/// Writes that must be acknowledged during each fault, and after it.
const WRITES_PER_STEP: usize = 10;

/// Submits jobs one after another. Like any careful caller, it repeats a call that has failed, with the same key.
async fn write(queue: QueueClient, acknowledged: watch::Sender<Vec<Job>>, is_over: Arc<AtomicBool>) {
    for key in (0..).map(|number| format!("job {number}")).take_while(|_| !is_over.load(Relaxed)) {
        loop {
            sleep(Duration::from_millis(10)).await;
            if let Ok(job) = queue.submit(key.clone(), key.clone()).await {
                break acknowledged.send_modify(|jobs| jobs.push(job));
            }
        }
    }
}

#[tokio::test]
async fn acknowledged_writes_survive_each_loss_of_the_leader_exactly_once() {
    let mut cluster = Cluster::start().await;
    let (queue, acknowledged, is_over) =
        (cluster.client().await, watch::Sender::default(), Arc::<AtomicBool>::default());
    let writer = tokio::spawn(write(queue.clone(), acknowledged.clone(), Arc::clone(&is_over)));
    let mut lengths = queue.length();
    let mut check_progress = async |step: &str| {
        let goal = acknowledged.borrow().len() + WRITES_PER_STEP;
        until(step, async || acknowledged.borrow().len() >= goal).await;
        let watched = async { while !lengths.changed().await.is_ok_and(|length| length >= goal) {} };
        timeout(PATIENCE, watched).await.unwrap_or_else(|_| panic!("the watch lacks the {step}"));
    };
    check_progress("writes without a fault").await;

    let leader = cluster.leader().await;
    cluster.processes[leader] = None;
    check_progress("writes after the leader is killed").await;
    cluster.restart(leader);

    let leader = cluster.leader().await;
    cluster.signal(leader, Signal::STOP);
    check_progress("writes while the leader is frozen").await;
    cluster.signal(leader, Signal::CONT);
    check_progress("writes after the old leader has thawed").await;

    let leader = cluster.leader().await;
    cluster.signal(leader, Signal::INT);
    let child = &mut cluster.processes[leader].as_mut().unwrap().child;
    assert!(until("the leader's exit", async || child.try_wait().unwrap()).await.success());
    check_progress("writes after the leader has stopped").await;
    cluster.restart(leader);

    let leader = cluster.leader().await;
    cluster.isolated.send_replace(Some(leader));
    check_progress("writes while the leader is cut off").await;
    let isolated = cluster.client_of(leader).await;
    assert!(!isolated.list().await.unwrap_err().may_have_run(), "the old leader must refuse a consistent read");
    cluster.isolated.send_replace(None);

    cluster.processes = Default::default();
    (0..SERVERS).for_each(|server| cluster.restart(server));
    check_progress("writes after all servers are killed").await;

    is_over.store(true, Relaxed);
    timeout(PATIENCE, writer).await.unwrap().unwrap();
    let expected = acknowledged.borrow().clone();
    assert_eq!(queue.list().await.unwrap(), expected);
    for server in 0..SERVERS {
        let replica = cluster.client_of(server).await;
        until("an equal replica", async || replica.list_stale().await.is_ok_and(|jobs| jobs == expected)).await;
    }
}

#[tokio::test]
async fn the_commands_are_idempotent_and_a_clients_certificate_cannot_speak_raft() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let job = cluster.run(&["submit", "first", "bake"]).await;
    assert_eq!(cluster.run(&["submit", "first", "bake"]).await, job);
    assert_eq!(cluster.run(&["list"]).await, format!("[{}]\n", job.trim()));
    for _ in 0..2 {
        assert_eq!(cluster.run(&["claim", "second"]).await, format!("Some({})\n", job.trim()));
    }
    assert_eq!(cluster.run(&["claim", "third"]).await, "None\n");

    // Raft waits for a request, so only a connection that is not admitted closes without one.
    let dialler = OwnDialler::new(OwnProtocol::TypeByte(1), cluster.certificates("client")).unwrap();
    let mut connection = dialler.connect(cluster.ports[leader].address).await.unwrap();
    timeout(PATIENCE, connection.read_u8()).await.unwrap().unwrap_err();
    let process = cluster.processes[leader].as_ref().unwrap();
    until("the server's warning", async || process.output().contains("only for servers")).await;
}
