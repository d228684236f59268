//! A client that balances stays connected to its servers, and no other client dials more than its calls need.
use std::sync::Arc;

use futures_util::stream;
use proconsul_rpc::{Balance, CallOptions, Client, ClientBuilder, Priority, Split};
use tokio::time::{sleep, timeout};

use super::{splits::priority, world::*};

/// Number of servers that a client keeps connected.
const KEPT: usize = 32;
/// Number of servers that a call without a connection dials at once.
const FIRST_DIALS: usize = 8;

fn dialled(world: &World) -> usize {
    world.dials().into_iter().filter(|dials| *dials > 0).count()
}

/// Returns a builder of the world's servers, and a counter that has one more reference for each open connection and each dial.
fn counting(world: &World) -> (ClientBuilder, Arc<()>) {
    let (machines, open) = (world.machines.clone(), Arc::new(()));
    let counted = Arc::downgrade(&open);
    let builder = world.builder().connect_with(move |to, route| {
        let (machine, open) = (Arc::clone(&machines[usize::from(to.port() - 1)]), counted.upgrade());
        async move {
            let ((near, mut far), mut io) = (tokio::io::duplex(1 << 16), machine.dial(route).await?);
            tokio::spawn(async move {
                let _open = open;
                tokio::io::copy_bidirectional(&mut far, &mut io).await
            });
            Ok(near)
        }
    });
    (builder, open)
}

#[tokio::test(start_paused = true)]
async fn a_client_connects_to_a_random_part_of_a_long_list_in_which_added_servers_have_their_share() {
    for system in SYSTEMS {
        let world = World::new(128).await;
        world.list(&Vec::from_iter(0..64));
        let client = world.client().await;
        wait_for_connection(&client, system).await;
        sleep(SECOND * 60).await;
        assert!((KEPT..=KEPT + 1).contains(&dialled(&world)), "{:?}", world.dials());

        world.list(&Vec::from_iter(0..128));
        sleep(MS * 100).await;
        let added: usize = world.dials()[64..].iter().sum();
        assert!((KEPT / 4..=KEPT * 3 / 4).contains(&added), "{added}");
        world.list(&Vec::from_iter((0..128).rev()));
        sleep(SECOND * 60).await;
        assert_eq!(world.dials()[64..].iter().sum::<usize>(), added, "the same list keeps the same choice");
    }
}

#[tokio::test(start_paused = true)]
async fn watches_keys_fixed_orders_and_short_lives_start_no_dial() {
    let world = World::new(20).await;
    let mut changes = watch_value(&world.client().await);
    changes.changed().await.unwrap();
    timeout(SECOND * 60, changes.changed()).await.unwrap_err();
    assert_eq!(dialled(&world), FIRST_DIALS);

    for system in SYSTEMS {
        let world = World::new(20).await;
        let keyed = world.client().await.with_options(CallOptions::new().key("k"));
        let first_listed = world.builder().balance(Balance::FirstListed).build().await.unwrap();
        burst(&keyed, system, 3).await;
        burst(&first_listed, system, 3).await;
        wait_for_connection(&first_listed, system).await;
        sleep(SECOND * 60).await;
        assert_eq!(world.dials().iter().sum::<usize>(), 2);

        let world = World::new(20).await;
        let brief = world.client().await;
        Job::write(900).send(&brief, system).await.unwrap();
        drop(brief);
        sleep(SECOND * 60).await;
        assert_eq!(dialled(&world), FIRST_DIALS);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_servers_that_get_calls_are_kept_connected() {
    let world = World::new(7).await;
    let near = Priority::new([(address(0), 1), (address(1), 1), (address(2), 0)]);
    let splits = vec![
        Split::new(9, [near, priority(&[3, 4])]),
        Split::new(1, [priority(&[5])]),
        Split::new(0, [priority(&[6])]),
    ];
    let client = world.connecting().discover_splits(stream::iter([splits])).build().await.unwrap();
    // The first dial of this wait may go to any server of the first priority.
    wait_for_connection(&client, System::NetRpc).await;
    let [_, _, without_weight, ..] = world.dials()[..] else { panic!("seven servers") };
    sleep(SECOND * 60).await;
    assert_eq!(world.dials(), [1, 1, without_weight, 0, 0, 1, 0]);

    world.machines[..3].iter().for_each(|machine| machine.kill());
    sleep(SECOND * 60).await;
    assert_eq!(world.dials()[3..], [1, 1, 1, 0], "the failover target now has a share");
}

#[tokio::test(start_paused = true)]
async fn kept_connections_close_when_the_whole_client_is_idle() {
    for system in SYSTEMS {
        let world = World::new(5).await;
        let (builder, open) = counting(&world);
        let client = builder.idle_timeout(SECOND * 20).build().await.unwrap();
        let keyed = client.with_options(CallOptions::new().key("k"));
        burst(&client, system, 1).await;
        for millis in [1, 1, 1, 50_000] {
            sleep(SECOND * 15).await;
            Job::write(millis).send(&keyed, system).await.unwrap();
        }
        assert_eq!((world.dials(), Arc::strong_count(&open) - 1), (vec![1; 5], 5));
        sleep(SECOND * 25).await;
        assert_eq!((world.dials(), Arc::strong_count(&open) - 1), (vec![1; 5], 0));
        burst(&keyed, system, 1).await;
        sleep(SECOND * 10).await;
        assert_eq!(Arc::strong_count(&open) - 1, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_client_closes_its_connections_and_ends_its_dials_beside_a_silent_server() {
    for system in SYSTEMS {
        let world = World::new(4).await;
        world.machines[3].state.lock().drops_dials = true;
        let (builder, open) = counting(&world);
        let client = builder.build().await.unwrap();
        Job::write(5).send(&client, system).await.unwrap();
        assert_eq!(Arc::strong_count(&open) - 1, 4);
        drop(client);
        sleep(MS * 50).await;
        assert_eq!(Arc::strong_count(&open) - 1, 0, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_learns_its_servers_health_without_a_further_round_trip() {
    async fn first_call(servers: u8) -> (Client, World, std::time::Duration) {
        let world = World::new(3).await;
        world.list(&Vec::from_iter(0..servers.into()));
        world.set_links(|link| link.round_trip = MS * 100);
        let client = world.client().await;
        let time = timed(Job::write(0).send(&client, System::NetRpc)).await.1;
        (client, world, time)
    }
    for service in ["", "Jobs"] {
        let (client, world, time) = first_call(2).await;
        assert!(time < first_call(1).await.2 + MS * 50, "{time:?}");
        world.machines[2].set_serving(service, false).await;
        world.list(&[0, 1, 2]);
        at_intervals(MS * 10, (0..200).map(|_| Job::write(5).send(&client, System::NetRpc))).await;
        assert_eq!((world.take_counts()[2], world.dials()[2]), (0, 1), "{service:?}");
    }
}
