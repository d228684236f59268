//! A dial belongs to its server: balanced calls go to connected servers, and only a call with a fixed choice waits beside them.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{
    future::{join, join_all},
    stream,
};
use proconsul_rpc::{Balance, CallError, CallOptions, Client, Split};
use tokio::{
    io::{AsyncWriteExt, copy, duplex, split},
    time::{sleep, timeout},
};

use super::{splits::priority, world::*};

/// A deadline that passes long before a dial is overdue.
const SHORT: Duration = Duration::from_millis(200);

async fn write_within(deadline: Duration, client: &Client, system: System) -> Result<usize, CallError> {
    Job::write(5).send(&client.with_options(CallOptions::new().timeout(deadline)), system).await
}

/// Begins a write at each interval, and returns the number of writes that have failed.
async fn failures(client: &Client, system: System, calls: usize, interval: Duration, deadline: Duration) -> usize {
    let results = at_intervals(interval, (0..calls).map(|_| write_within(deadline, client, system))).await;
    results.iter().filter(|result| result.is_err()).count()
}

fn dials(world: &World) -> Vec<usize> {
    world.machines.iter().map(|machine| machine.state.lock().dials).collect()
}

#[tokio::test(start_paused = true)]
async fn rare_callers_lose_no_call_to_a_server_that_never_connects() {
    for (system, balance) in SYSTEMS.into_iter().flat_map(|it| [(it, Balance::default()), (it, Balance::StickyWrites)])
    {
        let world = World::new(3).await;
        world.machines[2].state.lock().drops_dials = true;
        let callers = (0..9).map(async |_| {
            let client = world.builder().balance(balance).build().await.unwrap();
            failures(&client, system, 5, SECOND * 30, SHORT).await
        });
        assert_eq!(join_all(callers).await, [0; 9], "{system:?}, {balance:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dial_is_overdue_although_its_caller_has_left() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        world.machines[0].state.lock().drops_dials = true;
        let client = world.builder().balance(Balance::FirstListed).build().await.unwrap();
        assert_eq!(failures(&client, system, 5, SECOND * 30, SHORT).await, 1, "{system:?}");
        assert!(client.servers()[0].remark.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_deployment_with_a_short_deadline_and_no_other_setting_fails_no_call_and_uses_all_servers() {
    for system in SYSTEMS {
        let world = World::new(5).await;
        world.set_links(|link| link.round_trip = MS * 4);
        world.list(&[0, 1, 2]);
        let client = world.client().await;
        let deployment = async {
            // The new servers are listed before they can be reached: one is silent, and one refuses connections.
            world.machines[3].freeze(true);
            world.machines[4].kill();
            sleep(SECOND).await;
            world.list(&[0, 1, 2, 3, 4]);
            sleep(SECOND * 2).await;
            world.machines[3].freeze(false);
            world.machines[4].start().await;
            sleep(SECOND * 4).await;
            world.take_counts();
            sleep(SECOND).await;
            let counts = world.take_counts();
            assert!(counts.iter().all(|count| *count >= 8), "{system:?}: {counts:?}");
            world.machines[..2].iter().for_each(|machine| machine.stop());
            sleep(SECOND).await;
            world.list(&[2, 3, 4]);
        };
        assert_eq!(join(failures(&client, system, 500, MS * 20, SHORT), deployment).await.0, 0, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_call_uses_the_connection_that_was_waited_for() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        world.machines[2].state.lock().drops_dials = true;
        for balance in [Balance::default(), Balance::StickyWrites].repeat(10) {
            let client = world.builder().balance(balance).build().await.unwrap();
            match system {
                System::NetRpc => client.wait_for_connection(SECOND * 10).await.unwrap(),
                System::Grpc => client.channel().wait_for_connection(SECOND * 10).await.unwrap(),
            }
            write_within(MS * 20, &client, system).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_servers_get_calls_soon_after_an_outage_of_all() {
    for (system, outage) in SYSTEMS.into_iter().flat_map(|system| [(system, SECOND), (system, SECOND * 6)]) {
        let world = World::new(3).await;
        let client = world.builder().balance(Balance::LeastRequest).build().await.unwrap();
        assert_eq!(failures(&client, system, 6, MS * 10, SECOND).await, 0);
        world.machines.iter().for_each(|machine| machine.kill());
        sleep(MS).await;
        let restart = async || drop(join_all(world.machines.iter().map(|machine| machine.start())).await);
        assert_eq!(meanwhile(failures(&client, system, 20, MS * 50, SECOND * 10), outage, restart).await, 0);

        sleep(SECOND * 3).await;
        world.take_counts();
        assert_eq!(failures(&client, system, 30, MS * 10, SECOND).await, 0);
        let counts = world.take_counts();
        assert!(counts.iter().all(|count| *count >= 8), "{system:?}, {outage:?}: {counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cold_client_waits_for_its_fixed_choice_and_dials_no_other_server() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        let with_key = async || world.client().await.with_options(CallOptions::new().key("a"));
        let own = Job::write(0).send(&with_key().await, system).await.unwrap();
        world.machines[own].link.send_modify(|link| link.round_trip = MS * 200);
        world.list(&[own, 1 - own]);
        let of_splits = |splits| world.connecting().discover_splits(stream::iter([splits])).build();
        let (own_only, other_only) = (priority(&[own]), priority(&[1 - own]));
        for client in [
            with_key().await,
            world.builder().balance(Balance::FirstListed).build().await.unwrap(),
            of_splits(vec![Split::new(1, [own_only.clone(), other_only.clone()])]).await.unwrap(),
            of_splits(vec![Split::new(1, [own_only]), Split::new(0, [other_only])]).await.unwrap(),
        ] {
            assert_eq!(Job::write(0).send(&client, system).await.unwrap(), own, "{system:?}");
        }
        assert_eq!(dials(&world)[1 - own], 0, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cold_client_dials_eight_servers_at_once_and_then_one_after_another() {
    for system in SYSTEMS {
        let world = World::new(12).await;
        world.machines.iter().for_each(|machine| machine.state.lock().drops_dials = true);
        let client = world.client().await;
        let count = async {
            let mut counts = Vec::new();
            for pause in [MS * 10, MS * 250, MS * 250, SECOND] {
                sleep(pause).await;
                counts.push(dials(&world).iter().sum::<usize>());
            }
            counts
        };
        let calls = join_all((0..5).map(|_| write_within(SECOND * 7, &client, system)));
        assert_eq!(join(calls, count).await.1, [8, 9, 10, 12], "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_closes_each_new_connection_is_dialled_with_pauses() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let machine = Arc::clone(&world.machines[0]);
        let builder = Client::builder().servers([address(0)]).connect_with(move |_, route| {
            let dial = Arc::clone(&machine).dial(route);
            async move {
                let ((mut from_server, mut to_server), (client, mut near)) = (split(dial.await?), duplex(4096));
                tokio::spawn(async move {
                    // The server's first frames and the end of the connection arrive together.
                    let mut first_frames = Vec::new();
                    let greeting = join(copy(&mut near, &mut to_server), copy(&mut from_server, &mut first_frames));
                    timeout(MS * 10, greeting).await.unwrap_err();
                    near.write_all(&first_frames).await
                });
                Ok(client)
            }
        });
        let (result, time) = timed(Job::write(0).send(&builder.build().await.unwrap(), system)).await;
        assert!(!result.unwrap_err().may_have_run() && time < SECOND * 9, "{system:?}: {time:?}");
        assert!(dials(&world)[0] <= 25, "{system:?}: {:?}", dials(&world));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_is_dialled_again_unless_the_client_has_closed_it_for_its_idleness() {
    for (system, idle_timeout) in SYSTEMS.into_iter().flat_map(|it| [(it, None), (it, Some(SECOND * 5))]) {
        let world = World::new(2).await;
        let client = world.builder().idle_timeout(idle_timeout).build().await.unwrap();
        assert_eq!(failures(&client, system, 4, MS * 10, SHORT).await, 0);
        world.machines[0].cut();
        sleep(SECOND * 60).await;
        assert_eq!(dials(&world), [2, 1], "{system:?}, {idle_timeout:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sticky_call_waits_for_its_own_server_to_connect_again() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        let client = world.builder().balance(Balance::StickyWrites).build().await.unwrap();
        let mut servers = BTreeSet::new();
        for _ in 0..3 {
            let own = Job::write(0).send(&client, system).await.unwrap();
            servers.insert(own);
            world.machines[own].link.send_modify(|link| link.round_trip = MS * 100);
            world.machines[own].cut();
            sleep(SECOND).await;
        }
        assert_eq!(servers.len(), 1, "{system:?}");
    }
}
