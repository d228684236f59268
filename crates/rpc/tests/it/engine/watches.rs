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
