//! A call that has not been sent tries each address, and silent addresses do not hold it for long.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use proconsul_rpc::{Balance, Client};

use super::world::*;

/// Time after which a dial is overdue.
const DIAL_PATIENCE: Duration = Duration::from_millis(750);

#[tokio::test(start_paused = true)]
async fn without_a_hold_a_call_passes_addresses_that_refuse_or_are_silent() {
    for (system, is_silent) in SYSTEMS.into_iter().flat_map(|system| [(system, false), (system, true)]) {
        let world = World::new(3).await;
        for machine in &world.machines[..2] {
            machine.kill();
            machine.state.lock().drops_dials = is_silent;
        }
        let client = world.builder().balance(Balance::FirstListed).hold(Duration::ZERO).build().await.unwrap();
        let (server, time) = timed(Job::write(0).send(&client, system)).await;
        assert!(server.unwrap() == 2 && time < DIAL_PATIENCE * 3, "{system:?}, {time:?}");

        world.machines[2].kill();
        let client = world.builder().hold(Duration::ZERO).build().await.unwrap();
        let (result, time) = timed(Job::write(0).send(&client, system)).await;
        assert!(!result.unwrap_err().may_have_run() && time < SECOND * 23, "{system:?}, {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_hold_a_call_waits_for_a_slow_dial_if_the_other_address_has_refused() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        world.machines[0].kill();
        world.machines[1].link.send_modify(|link| link.round_trip = SECOND * 2);
        for _ in 0..4 {
            let client = world.builder().hold(Duration::ZERO).build().await.unwrap();
            assert_eq!(Job::write(0).send(&client, system).await.unwrap(), 1, "{system:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_to_silent_addresses_ends_one_hold_time_after_their_dials() {
    for servers in [1, 4, 16] {
        let world = World::new(servers).await;
        world.machines.iter().for_each(|machine| machine.state.lock().drops_dials = true);
        let (result, time) = timed(Job::write(0).send(&world.client().await, System::Grpc)).await;
        // The hold time begins when the last dial has failed, 20 s after its beginning.
        let limit = MS * 250 * servers.into() + SECOND * (20 + 7);
        assert!(!result.unwrap_err().may_have_run() && time < limit, "{servers} servers: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn silent_addresses_of_one_family_do_not_hide_the_other_family() {
    let world = World::new(2).await;
    world.machines[0].state.lock().drops_dials = true;
    let broken = (1..=8).map(|port| SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, port)));
    for (system, job) in SYSTEMS.repeat(3).into_iter().flat_map(|it| [(it, Job::read(0)), (it, Job::write(0))]) {
        let machines = world.machines.clone();
        let builder = Client::builder()
            .servers(broken.clone().chain([address(1)]))
            .connect_with(move |address, route| Arc::clone(&machines[usize::from(address.is_ipv4())]).dial(route));
        let (server, time) = timed(job.send(&builder.build().await.unwrap(), system)).await;
        assert!(server.unwrap() == 1 && time < DIAL_PATIENCE * 2, "{system:?}: {time:?}");
    }
}
