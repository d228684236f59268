//! An error is not a fast answer: it counts against its server, as far as the other servers do not give it.
use futures_util::{StreamExt, stream};
use proconsul_rpc::{Balance, CallOptions, Client};
use tokio::time::sleep;

use super::world::*;

/// Returns the number of failed calls.
async fn failures(client: &Client, system: System, job: Job, calls: usize, at_once: usize) -> usize {
    let results = stream::repeat(job).take(calls).map(|job| job.send(client, system)).buffer_unordered(at_once);
    results.filter(|result| std::future::ready(result.is_err())).count().await
}

#[tokio::test(start_paused = true)]
async fn a_server_that_fails_fast_gets_few_calls_until_it_works_again() {
    for (system, balance) in SYSTEMS.into_iter().flat_map(|it| [(it, Balance::default()), (it, Balance::RoundRobin)]) {
        for at_once in [1, 8] {
            let world = World::new(2).await;
            let client = world.builder().balance(balance).build().await.unwrap();
            world.machines[0].state.lock().fails = true;
            let failed = failures(&client, system, Job::read(50), 200, at_once).await;
            assert!(failed <= 30, "{failed} calls have failed: {system:?}, {balance:?}, {at_once} at once");

            world.machines[0].state.lock().fails = false;
            sleep(FIRST_EJECTION).await;
            let before = world.machines[0].state.lock().runs.len();
            assert_eq!(failures(&client, system, Job::read(50), 200, at_once).await, 0);
            assert!(world.machines[0].state.lock().runs.len() - before >= 60);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sticky_client_leaves_an_unavailable_server_for_good() {
    let world = World::new(3).await;
    let client = world.sticky_client().await;
    let first = Job::write(0).send(&client, System::Grpc).await.unwrap();
    world.machines[first].state.lock().fails = true;
    assert_eq!(failures(&client, System::Grpc, Job::write(0), 200, 1).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_refuses_costs_no_call_and_gets_calls_again_afterwards() {
    for (system, balance) in SYSTEMS.into_iter().flat_map(|it| [(it, Balance::StickyWrites), (it, Balance::RoundRobin)])
    {
        let world = World::new(2).await;
        let client = world.builder().balance(balance).build().await.unwrap();
        let first = Job::write(0).send(&client, system).await.unwrap();
        world.machines[first].state.lock().refuses = true;
        assert_eq!(failures(&client, system, Job::write(1), 300, 100).await, 0, "{system:?}, {balance:?}");

        world.machines[first].state.lock().refuses = false;
        sleep(FIRST_EJECTION).await;
        failures(&client, system, Job::write(0), 100, 1).await;
        assert_eq!(world.machines[first].state.lock().runs.len() > 1, balance == Balance::RoundRobin);
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_all_servers_give_moves_nothing() {
    for (system, refuses) in SYSTEMS.into_iter().flat_map(|system| [(system, true), (system, false)]) {
        let world = World::new(3).await;
        let sticky = world.sticky_client().await;
        let in_turn = world.builder().balance(Balance::RoundRobin).build().await.unwrap();
        let first = Job::write(0).send(&sticky, system).await.unwrap();
        let set = |is_on: bool| {
            for machine in &world.machines {
                let mut state = machine.state.lock();
                state.refuses = is_on && refuses;
                state.fails = is_on && !refuses;
            }
        };
        set(true);
        for client in [&sticky, &in_turn] {
            let (failed, time) = timed(failures(client, system, Job::write(0), 60, 1)).await;
            assert!(failed == 60 && time < SECOND, "{failed} in {time:?}");
        }
        set(false);
        let mut shares = [0; 3];
        for _ in 0..30 {
            assert_eq!(Job::write(0).send(&sticky, system).await.unwrap(), first, "{system:?}, refuses: {refuses}");
            shares[Job::write(0).send(&in_turn, system).await.unwrap()] += 1;
        }
        assert_eq!(shares, [10; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn errors_change_neither_the_first_listed_server_nor_that_of_a_key() {
    for (system, refuses) in SYSTEMS.into_iter().flat_map(|system| [(system, true), (system, false)]) {
        let world = World::new(2).await;
        let first_listed = world.builder().balance(Balance::FirstListed).build().await.unwrap();
        for client in [first_listed, world.client().await.with_options(CallOptions::new().key("a"))] {
            let machine = &world.machines[Job::read(0).send(&client, system).await.unwrap()];
            machine.state.lock().refuses = refuses;
            machine.state.lock().fails = true;
            assert_eq!(failures(&client, system, Job::read(0), 20, 1).await, 20);
            machine.state.lock().refuses = false;
            machine.state.lock().fails = false;
        }
    }
}
