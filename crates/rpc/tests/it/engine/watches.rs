//! A watch stays with one server, leaves it in time, and ends on the current value.
use tokio::time::timeout;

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
        assert!(timeout(SECOND * 700, changes.changed()).await.is_err(), "it does not return after: {fault}");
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
