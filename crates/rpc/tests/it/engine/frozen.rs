//! Writes of which a frozen server's connection has taken no byte.
use std::time::Duration;

use futures_util::future::join_all;
use proconsul_rpc::{Balance, CallError, Client, ClientBuilder};
use tokio::time::sleep;

use super::world::*;

const WRITES: usize = 400;

/// The size of each write, and the most writes that can have left when the server freezes. net/rpc opens 256 streams without an
/// acknowledgement. The link buffers 1,120 kB, and gRPC commits up to 512 KiB more with its last batch.
const BURSTS: [(System, usize, usize); 3] =
    [(System::NetRpc, 0, 257), (System::NetRpc, 20_000, 57), (System::Grpc, 20_000, 160)];

/// Returns a client that is connected to all servers, and the server of its writes, which has just frozen.
async fn client_of_frozen_server(world: &World, builder: ClientBuilder, system: System) -> (Client, usize) {
    let client = builder.balance(Balance::StickyWrites).build().await.unwrap();
    for _ in 0..10 {
        Job::read(0).send(&client, system).await.unwrap();
    }
    let frozen = Job::write(0).send(&client, system).await.unwrap();
    assert!(!world.take_counts().contains(&0));
    world.machines[frozen].freeze(true);
    (client, frozen)
}

/// Starts all writes at once, each in its own task.
async fn burst(client: &Client, system: System, bytes: usize) -> Vec<Result<usize, CallError>> {
    let write = |id| {
        let (job, client) = (Job { id, padding: "x".repeat(bytes), ..Job::write(0) }, client.clone());
        tokio::spawn(async move { job.send(&client, system).await })
    };
    join_all((0..WRITES).map(write)).await.into_iter().map(Result::unwrap).collect()
}

fn jobs_run(world: &World) -> Vec<usize> {
    world.runs().iter().map(|run| run.job).collect()
}

#[tokio::test(start_paused = true)]
async fn unsent_writes_move_to_a_healthy_server_and_run_once() {
    assert_unsent_writes_move(|builder| builder).await;
}

#[tokio::test(start_paused = true)]
async fn unsent_writes_also_move_without_a_hold_time() {
    assert_unsent_writes_move(|builder| builder.hold(Duration::ZERO)).await;
}

async fn assert_unsent_writes_move(configure: fn(ClientBuilder) -> ClientBuilder) {
    for (system, bytes, sent_max) in BURSTS {
        let world = World::new(2).await;
        let (client, frozen) = client_of_frozen_server(&world, configure(world.builder()), system).await;
        let thaw = async || {
            let moved = world.runs().len();
            assert!(moved >= WRITES - sent_max, "{system:?}, {bytes} bytes: {moved} writes have moved");
            world.machines[frozen].freeze(false);
        };
        let results = meanwhile(burst(&client, system, bytes), SECOND * 5, thaw).await;
        assert!(results.iter().all(Result::is_ok), "{system:?}, {bytes} bytes");
        sleep(SECOND).await;
        let mut jobs = jobs_run(&world);
        jobs.sort_unstable();
        assert_eq!(jobs, Vec::from_iter(0..WRITES), "{system:?}, {bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn unsent_writes_keep_their_place_without_a_healthy_server() {
    for (system, bytes, _) in BURSTS {
        let world = World::new(2).await;
        let (client, frozen) = client_of_frozen_server(&world, world.builder(), system).await;
        // The client has not called this server since, so only the closed connection shows that it is down.
        world.machines[1 - frozen].kill();
        let thaw = async || world.machines[frozen].freeze(false);
        let results = meanwhile(burst(&client, system, bytes), SECOND * 20, thaw).await;
        assert!(results.iter().all(Result::is_ok), "{system:?}, {bytes} bytes");
        let jobs = jobs_run(&world);
        assert!(jobs.len() == WRITES && (bytes > 0 || jobs.is_sorted()), "{system:?}, {bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_times_out_unsent_has_not_run_and_never_leaves() {
    const TIMEOUT: Duration = Duration::from_secs(3);
    for (system, bytes, sent_max) in BURSTS {
        let world = World::new(1).await;
        let builder = world.builder().timeout(TIMEOUT).grpc_timeout(TIMEOUT);
        let (client, _) = client_of_frozen_server(&world, builder, system).await;
        let errors = burst(&client, system, bytes).await.into_iter().map(Result::unwrap_err);
        let may_have_run = Vec::from_iter(errors.map(|error| error.may_have_run()));
        let sent = may_have_run.iter().filter(|may_have_run| **may_have_run).count();
        assert!(sent <= sent_max, "{system:?}, {bytes} bytes: {sent} writes may have run");
        world.machines[0].freeze(false);
        Job::write(0).send(&client, system).await.unwrap();
        assert!(jobs_run(&world).into_iter().all(|job| may_have_run[job]), "{system:?}, {bytes} bytes");
    }
}
