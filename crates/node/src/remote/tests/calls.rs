use futures_util::future::join_all;

use super::*;
use crate::remote::{RateLimit, RemoteSettings};

#[tokio::test(start_paused = true)]
async fn errors_have_the_texts_of_consuls_agent_and_come_at_once() {
    let cluster = Cluster::new();
    let (remote, alone) = (cluster.agent(), Remote::new(&RemoteSettings::new("dc1", "agent"), cluster.clone()));
    let text = async |remote, key| {
        let (outcome, took) = timed(put(remote, key)).await;
        assert!(took < SECOND);
        outcome.unwrap_err().to_string()
    };
    assert_eq!(text(&alone, "k").await, "No known Consul servers");
    assert_eq!(text(&remote, "").await, "rpc error making call: Must provide key");
    cluster.set_all(Condition::Down);
    let refused = text(&remote, "k").await;
    assert!(refused.starts_with("rpc error getting client: ") && refused.ends_with("connection refused"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_frozen_server_costs_one_read_under_a_second_and_later_reads_nothing() {
    let cluster = Cluster::new();
    let remote = cluster.agent();
    list(&remote, QueryOptions::default()).await.unwrap();
    cluster.set(cluster.in_use(), Condition::Frozen);
    let mut total = Duration::ZERO;
    for _ in 0..60 {
        let (outcome, took) = timed(list(&remote, QueryOptions::default())).await;
        outcome.unwrap();
        total += took;
        sleep(SECOND).await;
    }
    assert!(total < SECOND, "{total:?}");
}

#[tokio::test(start_paused = true)]
async fn a_renewal_does_not_wait_for_a_frozen_server() {
    use proconsul_structs::{methods::session::Renew, session::SessionSpecificRequest};
    let cluster = Cluster::new();
    let remote = cluster.agent();
    list(&remote, QueryOptions::default()).await.unwrap();
    cluster.set(cluster.in_use(), Condition::Frozen);
    let request =
        SessionSpecificRequest { session_id: "6a1253d2-1785-24fd-91c2-f8e78c745511".into(), ..Default::default() };
    tokio::time::timeout(SECOND, call::<Renew>(&remote, request)).await.expect("another server is called").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_read_outlasts_an_election_and_a_pause_of_all_servers() {
    for condition in [Condition::Refuses("No cluster leader"), Condition::Frozen] {
        let cluster = Cluster::new();
        let remote = cluster.agent();
        cluster.set_all(condition);
        let heal = async {
            sleep(3 * SECOND).await;
            cluster.set_all(Condition::Up);
        };
        tokio::join!(Box::pin(list(&remote, QueryOptions::default())), heal).0.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_is_sent_again_only_if_no_server_can_have_applied_it() {
    let limited = Condition::Refuses("rate limit exceeded, try again later or against a different server");
    let lost = Condition::Refuses("leadership lost while committing log");
    for (condition, succeeds, applied) in [
        (Condition::Down, true, 1),
        (limited, true, 1),
        (Condition::Refuses("No cluster leader"), true, 1),
        (Condition::LosesReplies, false, 1),
        (lost, false, 0),
    ] {
        let cluster = Cluster::new();
        let remote = cluster.agent();
        list(&remote, QueryOptions::default()).await.unwrap();
        cluster.set(cluster.in_use(), condition);
        assert_eq!(put(&remote, "k").await.is_ok(), succeeds, "{condition:?}");
        assert_eq!(cluster.take_requests("KVS.Apply").len(), applied, "{condition:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_above_the_rate_limit_fail_without_reaching_a_server() {
    let cluster = Cluster::new();
    let remote = cluster.agent_with(|settings| settings.rpc_rate = RateLimit::new(1.0, 2));
    let errors: Vec<_> =
        join_all([(); 3].map(|()| put(&remote, "k"))).await.into_iter().filter_map(Result::err).collect();
    assert_eq!(errors, [CallError::Failed("RPC rate limit exceeded".into())]);
    assert_eq!(cluster.take_requests("KVS.Apply").len(), 2);
    remote.set_rpc_rate(RateLimit::NONE);
    put(&remote, "k").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn callers_that_wait_for_one_thing_share_one_query_and_keep_their_own_waits() {
    for require_consistent in [false, true] {
        let cluster = Cluster::new();
        let remote = cluster.agent();
        put(&remote, "k").await.unwrap();
        let index = list(&remote, QueryOptions::default()).await.unwrap();
        let options = || QueryOptions { require_consistent, ..QueryOptions::default() };
        let waits = [20, 5, 40, 300, 300, 300];
        let callers = join_all(waits.map(|seconds| timed(list(&remote, blocking(index, seconds, options())))));
        let write = async {
            for _ in 0..10 {
                sleep(10 * SECOND + SECOND / 100).await;
                assert_eq!(cluster.parked(), 1);
            }
            put(&remote, "other").await.unwrap();
        };
        for (seconds, (outcome, took)) in waits.into_iter().zip(tokio::join!(callers, Box::pin(write)).0) {
            assert_eq!(outcome.unwrap() > index, seconds > 100);
            let expected = seconds.min(100) * SECOND;
            assert!(took >= expected && took < expected + expected / 16 + SECOND, "{took:?} for a wait of {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_joins_a_query_does_not_fail_when_the_retries_of_its_first_caller_end() {
    let cluster = Cluster::new();
    let remote = cluster.agent();
    put(&remote, "k").await.unwrap();
    let index = list(&remote, QueryOptions::default()).await.unwrap();
    cluster.set_all(Condition::Refuses("No cluster leader"));
    let first = async {
        list(&remote, blocking(index, 5, QueryOptions::default())).await.unwrap_err();
        cluster.set_all(Condition::Up);
    };
    let second = async {
        sleep(4 * SECOND).await;
        list(&remote, blocking(index, 60, QueryOptions::default())).await
    };
    assert_eq!(tokio::join!(Box::pin(first), Box::pin(second)).1.unwrap(), index);
}

#[tokio::test(start_paused = true)]
async fn the_last_caller_that_hangs_up_frees_the_query() {
    let cluster = Cluster::new();
    let remote = cluster.agent();
    let [first, second] = [(); 2].map(|()| {
        let remote = remote.clone();
        tokio::spawn(async move { list(&remote, blocking(1000, 300, QueryOptions::default())).await })
    });
    for (caller, parked) in [(first, 1), (second, 0)] {
        sleep(SECOND).await;
        caller.abort();
        sleep(SECOND).await;
        assert_eq!(cluster.parked(), parked);
    }
}
