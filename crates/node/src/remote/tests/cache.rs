use futures_util::future::join_all;
use proconsul_structs::{catalog::DatacentersRequest, methods::catalog};
use tokio::time::timeout;

use super::*;
use crate::remote::{RateLimit, backend::HEALTH, cache::ENTRY_IDLE_TTL};

const FRESH: Option<CacheStatus> = Some(CacheStatus::Hit(Duration::ZERO));

fn age(status: Option<CacheStatus>) -> Option<u64> {
    if let Some(CacheStatus::Hit(age)) = status { Some(age.as_secs()) } else { None }
}

fn one_instance() -> (Cluster, Remote) {
    let cluster = Cluster::new();
    cluster.add_web("a");
    (cluster.clone(), cluster.agent())
}

#[tokio::test(start_paused = true)]
async fn an_entry_is_fetched_once_kept_current_and_dropped_when_nobody_reads_it() {
    // With the streaming backend, the subscription fails and blocking queries take its place.
    for use_streaming_backend in [false, true] {
        let cluster = Cluster::new();
        cluster.add_web("a");
        let remote = cluster.agent_with(|settings| settings.use_streaming_backend = use_streaming_backend);
        for first in join_all((0..50).map(|_| web(&remote, cached()))).await {
            assert_eq!(first.map(|web| (web.instances, web.status)), Ok((1, Some(CacheStatus::Miss))));
        }
        sleep(SECOND).await;
        assert_eq!((cluster.take_requests(HEALTH).len(), cluster.parked()), (2, 1), "one read, and one blocking query");
        cluster.add_web("b");
        sleep(SECOND).await;
        assert_eq!(web(&remote, cached()).await.map(|web| (web.instances, web.status)), Ok((2, FRESH)));
        if !use_streaming_backend {
            tokio::time::advance(ENTRY_IDLE_TTL).await;
            sleep(SECOND).await;
            assert_eq!(cluster.parked(), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_of_an_entry_ends_with_a_change_or_with_its_wait() {
    let (cluster, remote) = one_instance();
    let index = web(&remote, cached()).await.unwrap().index;
    let (unchanged, took) = timed(web(&remote, blocking(index, 16, cached()))).await;
    assert_eq!((unchanged.unwrap().index, took.as_secs()), (index, 16));
    let add = async {
        sleep(SECOND).await;
        cluster.add_web("b");
    };
    let (changed, took) = tokio::join!(timed(web(&remote, blocking(index, 300, cached()))), add).0;
    assert_eq!((changed.unwrap().instances, took.as_secs()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_view_without_cached_reads_ends_with_its_last_caller() {
    let cluster = Cluster::new();
    cluster.add_web("a");
    let remote = cluster.agent_with(|settings| settings.use_streaming_backend = true);
    timeout(25 * SECOND, web(&remote, blocking(1000, 300, QueryOptions::default()))).await.unwrap_err();
    assert_eq!(cluster.parked(), 1, "the task has not run yet");
    sleep(SECOND).await;
    assert_eq!(cluster.parked(), 0);
    web(&remote, blocking(1, 300, QueryOptions::default())).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(cluster.parked(), 1, "the caller is expected back");
    sleep(20 * SECOND).await;
    assert_eq!(cluster.parked(), 0);
}

#[tokio::test(start_paused = true)]
async fn without_servers_cached_reads_and_dns_get_the_last_reply_with_its_age() {
    for condition in [Condition::Down, Condition::Frozen] {
        let (cluster, remote) = one_instance();
        web(&remote, cached()).await.unwrap();
        web(&remote, dns()).await.unwrap();
        cluster.set_all(condition);
        cluster.add_web("b");
        let mut total = Duration::ZERO;
        for seconds in 1..=100 {
            sleep(SECOND).await;
            let (looked_up, took) = timed(web(&remote, dns())).await;
            total += took;
            assert!(looked_up.unwrap().last_contact >= seconds * SECOND);
        }
        assert!(total < SECOND, "{condition:?}: {total:?}");
        let read = web(&remote, cached()).await.unwrap();
        assert!(read.instances == 1 && matches!(age(read.status), Some(99..=101)), "{condition:?}: {read:?}");
        web(&remote, QueryOptions { stale_if_error: SECOND.into(), ..dns() }).await.unwrap_err();
        web(&remote, QueryOptions::default()).await.unwrap_err();

        cluster.set_all(Condition::Up);
        sleep(5 * SECOND).await;
        assert_eq!(web(&remote, cached()).await.map(|web| (web.instances, web.status)), Ok((2, FRESH)));
        assert_eq!(web(&remote, dns()).await.map(|web| (web.instances, web.last_contact)), Ok((2, Duration::ZERO)));
    }
}

#[tokio::test(start_paused = true)]
async fn dns_does_not_fall_back_on_a_reply_that_was_old_when_the_servers_fell_silent() {
    for condition in [Condition::Down, Condition::Frozen, Condition::Refuses("No cluster leader")] {
        let (cluster, remote) = one_instance();
        web(&remote, dns()).await.unwrap();
        cluster.add_web("b");
        sleep(3 * SECOND).await;
        cluster.set_all(condition);
        for _ in 0..3 {
            web(&remote, dns()).await.unwrap_err();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_outlasted_one_outage_is_too_old_for_the_next() {
    for condition in [Condition::Down, Condition::Frozen] {
        let (cluster, remote) = one_instance();
        web(&remote, dns()).await.unwrap();
        cluster.set_all(condition);
        assert_eq!(web(&remote, dns()).await.unwrap().instances, 1);
        cluster.set_all(Condition::Up);
        sleep(10 * SECOND).await;
        cluster.add_web("b");
        sleep(10 * SECOND).await;
        cluster.set_all(condition);
        web(&remote, dns()).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_was_current_when_the_servers_froze_is_repeated_however_rarely_it_is_read() {
    let (cluster, remote) = one_instance();
    web(&remote, dns()).await.unwrap();
    cluster.set_all(Condition::Frozen);
    for _ in 0..10 {
        assert_eq!(web(&remote, dns()).await.unwrap().instances, 1);
        sleep(10 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn cache_control_decides_for_a_method_that_cannot_block() {
    let (cluster, remote) = one_instance();
    let read = async |max_age: u32, stale_if_error: u32, must_revalidate| {
        sleep(10 * SECOND).await;
        let (max_age, stale_if_error) = ((max_age * SECOND).into(), (stale_if_error * SECOND).into());
        let query_options = QueryOptions { max_age, stale_if_error, must_revalidate, ..cached() };
        let outcome = call::<catalog::ListDatacenters>(&remote, DatacentersRequest { query_options }).await;
        outcome.map(|(_, status)| age(status)).map_err(drop)
    };
    assert_eq!(read(0, 0, false).await, Ok(None));
    assert_eq!(read(0, 0, false).await, Ok(Some(10)));
    assert_eq!(read(25, 0, false).await, Ok(Some(20)));
    assert_eq!(read(25, 0, false).await, Ok(None));
    assert_eq!(read(0, 0, true).await, Ok(None));
    cluster.set_all(Condition::Down);
    assert_eq!(read(5, 0, false).await, Err(()));
    assert_eq!(read(5, 25, false).await, Ok(Some(20)));
    assert_eq!(read(5, 25, false).await, Err(()));
    assert_eq!(read(0, 0, false).await, Ok(Some(40)));
}

#[tokio::test(start_paused = true)]
async fn the_index_of_an_entry_goes_back_after_a_restore_and_not_for_a_follower_that_lags() {
    let (cluster, remote) = one_instance();
    cluster.save();
    cluster.add_web("b");
    let before = web(&remote, cached()).await.unwrap();
    let first = cluster.in_use();
    cluster.set_all(Condition::Lags);
    cluster.set(first, Condition::Down);
    sleep(1000 * SECOND).await;
    assert_eq!(web(&remote, cached()).await.unwrap(), Web { status: FRESH, ..before });
    let restore = async {
        sleep(SECOND).await;
        cluster.restore();
    };
    let (after, took) = tokio::join!(timed(web(&remote, blocking(before.index, 300, cached()))), restore).0;
    let after = after.unwrap();
    assert!(after.instances == 1 && after.index < before.index && took < 2 * SECOND, "{after:?} after {took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_query_leaves_no_entry() {
    let (cluster, remote) = one_instance();
    web(&remote, QueryOptions { filter: "Nothing == 1".into(), ..cached() }).await.unwrap_err();
    sleep(100 * SECOND).await;
    assert_eq!((cluster.take_requests(HEALTH).len(), cluster.parked()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_fetch_rate_limits_the_refreshes_of_an_entry() {
    let (cluster, remote) = one_instance();
    remote.set_entry_fetch_rate(RateLimit::new(0.5, 2));
    web(&remote, cached()).await.unwrap();
    for node in 0..100 {
        cluster.add_web(&format!("n{node}"));
        sleep(SECOND / 10).await;
    }
    assert!((5..=8).contains(&cluster.take_requests(HEALTH).len()));
}

#[tokio::test(start_paused = true)]
async fn the_agents_of_a_large_cluster_return_spread_over_time() {
    let cluster = Cluster::new();
    let agents: Vec<_> = (0..40).map(|seed| cluster.agent_with(|settings| settings.seed = seed)).collect();
    for remote in &agents {
        remote.set_cluster_size(3000);
        web(remote, cached()).await.unwrap();
    }
    sleep(SECOND).await;
    cluster.set_all(Condition::Down);
    sleep(300 * SECOND).await;
    cluster.set_all(Condition::Up);
    let mut returned = Vec::new();
    for _ in 0..7 {
        sleep(10 * SECOND).await;
        returned.push(cluster.parked());
    }
    assert!(returned[0] < 20 && returned[1] < 30 && returned[6] == 40, "{returned:?}");
}
