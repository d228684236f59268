//! A call after a pause wakes only the workers that it needs.
use std::collections::VecDeque;

use proconsul_budget::standby::TICK;
use proconsul_rpc::Client;
use tokio::runtime::{Builder, RuntimeMetrics};

use crate::fixture::*;

/// A busy machine adds wake-ups to some calls, and a needless wake-up adds to all. So the test looks for a series of
/// calls of which half have none.
const SERIES: usize = 30;
const CALLS_MAX: usize = 1000;

/// The server wakes for the request. The client wakes for the reply, and for the end of its pause. Setting the timer of
/// that pause also makes its next wait return at once.
const NEEDED: [u64; 2] = [1, 3];

fn wake_ups(runtime: &RuntimeMetrics) -> u64 {
    (0..runtime.num_workers()).map(|worker| runtime.worker_park_count(worker)).sum()
}

fn check(is_grpc: bool) {
    let runtimes = [(); 2].map(|()| Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap());
    let metrics = runtimes.each_ref().map(|runtime| runtime.metrics());
    let [serving, calling] = &runtimes;
    let server = serving.block_on(Node::new("alpha").builder().bind(ANY_PORT)).unwrap();
    let client = calling.block_on(Client::connect(server.address())).unwrap();
    let calls = calling.spawn(async move {
        let is_frugal = |count: &&[u64; 2]| count[0] <= NEEDED[0] && count[1] <= NEEDED[1];
        let mut counts = VecDeque::new();
        for _ in 0..CALLS_MAX {
            let before = metrics.each_ref().map(wake_ups);
            if is_grpc {
                query::<Seen>(client.channel(), "seen").await.unwrap();
            } else {
                LaboratoryClient::new(&client).name().await.unwrap();
            }
            // The standby thread checks its notes within this pause.
            tokio::time::sleep(2 * TICK).await;
            counts.push_front([0, 1].map(|side| wake_ups(&metrics[side]) - before[side]));
            counts.truncate(SERIES);
            if counts.iter().filter(is_frugal).count() >= SERIES / 2 {
                return;
            }
        }
        panic!("wake-ups of server and client for the last calls: {counts:?}");
    });
    calling.block_on(calls).unwrap();
}

#[test]
fn a_quiet_netrpc_service_wakes_no_worker_in_vain() {
    check(false);
}

#[test]
fn a_quiet_grpc_service_wakes_no_worker_in_vain() {
    check(true);
}
