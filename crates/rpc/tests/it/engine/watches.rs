//! A watch stays with one server, leaves it in time, and ends on the current value.
use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use super::world::*;

/// Returns two servers whose values are their numbers.
async fn differing() -> World {
    let world = World::new(2).await;
    world.machines[1].value.set(1);
    world
}

#[tokio::test(start_paused = true)]
async fn a_watch_does_not_alternate_between_healthy_servers() {
    for balance in [proconsul_rpc::Balance::default(), proconsul_rpc::Balance::RoundRobin] {
        let world = differing().await;
        let mut changes = watch_value(&world.builder().balance(balance).build().await.unwrap());
        changes.changed().await.unwrap();
        assert!(timeout(SECOND * 3600, changes.changed()).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_leaves_a_removed_stopping_or_frozen_server() {
    for (fault, limit) in [("remove", SECOND), ("stop", SECOND), ("freeze", SECOND * 9)] {
        let world = differing().await;
        let mut changes = watch_value(&world.client().await);
        let first = changes.changed().await.unwrap() as usize;
        assert!(timeout(SECOND * 30, changes.changed()).await.is_err());
        match fault {
            "remove" => world.list(&[1 - first]),
            "stop" => world.machines[first].stop(),
            _ => world.machines[first].freeze(true),
        }
        assert_eq!(timeout(limit, changes.changed()).await.expect(fault).unwrap() as usize, 1 - first);
        world.machines[first].freeze(false);
        world.list(&[0, 1]);
        let returned = timeout(SECOND * 700, changes.changed()).await;
        assert_eq!(returned.is_ok(), fault == "freeze", "a watch returns only after a mere suspicion: {fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_yields_its_unchanged_value_after_an_error() {
    let world = World::new(1).await;
    let mut changes = watch_value(&world.client().await);
    for refuses in [false, true, false] {
        world.machines[0].state.lock().refuses = refuses;
        assert_eq!(timeout(SECOND, changes.changed()).await.unwrap().is_err(), refuses);
    }
}

#[tokio::test(start_paused = true)]
async fn many_watches_stay_within_the_budget_until_a_server_keeps_their_queries() {
    for cuts in [1, 10] {
        let world = World::new(1).await;
        let server = &world.machines[0];
        let client = world.client().await;
        let mut watches: Vec<_> = (0..100).map(|_| watch_value(&client)).collect();
        try_join_all(watches.iter_mut().map(|watch| watch.changed())).await.unwrap();
        let fail = async || {
            for _ in 0..cuts {
                server.cut();
                sleep(MS * 100).await;
            }
            // The calls, a fifth of them, the floor, and its refill.
            assert!(server.state.lock().queries <= 200 + 40 + 10 + 2);
            server.value.set(7);
        };
        let changes = try_join_all(watches.iter_mut().map(|watch| watch.changed()));
        assert_eq!(meanwhile(changes, SECOND, fail).await.unwrap(), [7; 100]);
    }
}

#[tokio::test(start_paused = true)]
async fn more_watches_than_the_budget_move_within_a_second() {
    for fault in ["kill", "stop", "remove"] {
        let world = World::new(2).await;
        let client = world.builder().balance(proconsul_rpc::Balance::FirstListed).build().await.unwrap();
        for mut watch in (0..100).map(|_| watch_value(&client)) {
            tokio::spawn(async move { while watch.changed().await.is_ok() {} });
        }
        sleep(SECOND).await;
        match fault {
            "kill" => world.machines[0].kill(),
            "stop" => world.machines[0].stop(),
            _ => world.list(&[1]),
        }
        sleep(SECOND).await;
        assert_eq!(world.machines[1].state.lock().queries, 100, "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_watch_leaves_a_server_that_is_not_serving_once_another_serves() {
    for service in ["", "Jobs"] {
        let world = differing().await;
        let mut changes = watch_value(&world.client().await);
        let first = changes.changed().await.unwrap() as usize;
        let (own, other) = (&world.machines[first], &world.machines[1 - first]);
        own.set_serving("Echo", false).await;
        timeout(SECOND * 100, changes.changed()).await.expect_err("another service's health moves no watch");
        own.set_serving(service, false).await;
        assert_eq!(timeout(SECOND * 3, changes.changed()).await.unwrap().unwrap() as usize, 1 - first);

        other.set_serving(service, false).await;
        timeout(SECOND * 100, changes.changed()).await.expect_err("no server is healthy, so the watch waits");
        assert!(other.state.lock().queries <= 2);
        own.set_serving(service, true).await;
        assert_eq!(timeout(SECOND * 3, changes.changed()).await.unwrap().unwrap() as usize, first);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_fault_moves_a_watch_and_it_moves_no_fixed_watch_and_no_sticky_write() {
    use proconsul_rpc::{Balance, CallOptions};
    for (balance, options, error, moves) in [
        (Balance::StickyWrites, CallOptions::new(), "no database", true),
        (Balance::StickyWrites, CallOptions::new(), "no such key", false),
        (Balance::StickyWrites, CallOptions::new().key("k"), "no database", false),
        (Balance::FirstListed, CallOptions::new(), "no database", false),
    ] {
        let world = differing().await;
        let builder = world.builder().balance(balance).server_faults(|status| status.message == "no database");
        let client = builder.build().await.unwrap().with_options(options);
        let mut changes = watch_value(&client);
        let first = changes.changed().await.unwrap();
        world.machines[first as usize].state.lock().watch_error = Some(error);
        changes.changed().await.unwrap_err();
        let next = timeout(SECOND * 2, changes.changed()).await.unwrap();
        assert_eq!(next.ok(), moves.then_some(1 - first), "{balance:?}, {error}");
        assert_eq!(Job::write(0).send(&client, System::NetRpc).await.unwrap() as u64, first);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_has_failed_everywhere_finds_whichever_server_recovers() {
    for recovering in 0..3 {
        let world = World::new(3).await;
        world.machines.iter().for_each(|machine| machine.state.lock().watch_error = Some("no database"));
        let mut changes = watch_value(&world.client().await);
        for _ in 0..7 {
            changes.changed().await.unwrap_err();
        }
        world.machines[recovering].state.lock().watch_error = None;
        let recovered = async { while changes.changed().await.is_err() {} };
        timeout(SECOND * 10, recovered).await.unwrap();
    }
}
