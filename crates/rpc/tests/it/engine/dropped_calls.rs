//! What dropped calls and long polls say about their server.
use futures_util::{
    StreamExt,
    future::{join, join_all},
    stream,
};
use proconsul_rpc::Balance;
use tokio::time::timeout;

use super::{stores::*, world::*};

#[tokio::test(start_paused = true)]
async fn calls_under_tokios_timeout_leave_a_hung_server() {
    for (system, callers) in SYSTEMS.into_iter().flat_map(|system| [(system, 1), (system, 6)]) {
        let world = World::new(3).await;
        let client = world.sticky_client().await;
        let own = Job::write(0).send(&client, system).await.unwrap();
        world.machines[own].state.lock().hangs = true;
        let calls = stream::iter(0..30).map(|_| timeout(SECOND, Job::write(1).send(&client, system)));
        let results: Vec<_> = calls.buffer_unordered(callers).collect().await;
        assert_eq!(results.iter().filter(|result| result.is_err()).count(), 3 * callers, "{system:?}");
        assert!(client.servers().iter().filter_map(|view| view.remark.as_ref()).any(|it| it.contains("times out")));
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_are_given_up_for_three_seconds_leave_a_hung_server_however_short_their_waits() {
    for (system, patience) in SYSTEMS.into_iter().flat_map(|system| [(system, MS * 50), (system, MS * 500)]) {
        let world = World::new(3).await;
        let client = world.sticky_client().await;
        let own = Job::write(0).send(&client, system).await.unwrap();
        world.machines[own].state.lock().hangs = true;
        let calls = (0..100).map(|_| async { timeout(patience, Job::write(1).send(&client, system)).await });
        let failed = at_intervals(MS * 100, calls).await.iter().filter(|result| result.is_err()).count();
        assert!((30..=31).contains(&failed), "{system:?}, {patience:?}: {failed}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_are_cancelled_together_move_no_sticky_call() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        let client = world.sticky_client().await;
        let own = Job::write(0).send(&client, system).await.unwrap();
        let long_polls = join_all((0..5).map(|_| Job::write(30_000).send(&client, system)));
        timeout(SECOND * 10, long_polls).await.unwrap_err();
        assert_eq!(Job::write(0).send(&client, system).await.unwrap(), own, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_streams_move_no_sticky_call_and_dropped_calls_make_no_outlier() {
    for (system, ask) in [(System::NetRpc, Ask::Stream), (System::NetRpc, Ask::Upload), (System::Grpc, Ask::Upload)] {
        let stores = Stores::new(&[Defect::Hangs; 2]).await;
        let client = stores.builder().balance(Balance::StickyWrites).build().await.unwrap();
        for _ in 0..6 {
            timeout(SECOND * 3, ask.send(&client, system, 0)).await.unwrap_err();
        }
        assert!(stores.take_counts().contains(&6), "{system:?}, {ask:?}");

        stores.set(0, Defect::None);
        let client = stores.builder().balance(Balance::RoundRobin).build().await.unwrap();
        for _ in 0..20 {
            let _either = timeout(SECOND, Ask::Hit.send_within(SECOND * 9, &client, system, 0)).await;
        }
        assert_eq!(stores.take_counts(), [10, 10], "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_long_poll_does_not_cost_its_server_its_share() {
    for system in SYSTEMS {
        for (calls_before, calls_beside) in [(0, 0), (9, 0), (9, 30)] {
            let world = World::new(3).await;
            let client = world.builder().balance(Balance::LatencyAndLoad).build().await.unwrap();
            let assert_even = async |calls: usize| {
                let mut counts = [0; 3];
                for _ in 0..calls {
                    counts[Job::read(2).send(&client, system).await.unwrap()] += 1;
                }
                assert!(counts.iter().all(|count| count + 1 >= calls / 3), "{system:?}, {calls_before}: {counts:?}");
            };
            assert_even(calls_before).await;
            join(Job::read(3000).send(&client, system), assert_even(calls_beside)).await.0.unwrap();
            assert_even(30).await;
        }
    }
}
