//! The allocations of a call that succeeds, and of a new client. This binary has one test, because the allocator counts the whole process.
use std::{alloc::System, time::Duration};

use proconsul_rpc::{CallOptions, Client, Denied, Incoming, Result, Server};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tower::filter::FilterLayer;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Limit for the client and the server together.
const ALLOCATIONS_MAX: usize = 16;
const CALLS: usize = 200;

#[proconsul_rpc::service]
trait Counter {
    async fn next(&self, number: u32) -> Result<u32>;
}

impl Counter for () {
    async fn next(&self, number: u32) -> Result<u32> {
        Ok(number + 1)
    }
}

fn require_tenant(call: Incoming) -> Result<Incoming, Denied> {
    if call.context().metadata("tenant").is_some() { Ok(call) } else { Err(Denied::new("no tenant")) }
}

#[tokio::test(start_paused = true)]
async fn calls_and_clients_allocate_little() -> Result<()> {
    a_call_with_metadata_a_timeout_and_a_layer_allocates_little().await?;
    a_client_allocates_in_proportion_to_its_servers().await
}

async fn a_client_allocates_in_proportion_to_its_servers() -> Result<()> {
    let mut counts = Vec::new();
    for servers in [50, 500] {
        let region = Region::new(ALLOCATOR);
        Client::builder().servers((1..=servers).map(|port| format!("127.0.0.1:{port}"))).build().await?;
        counts.push(region.change().allocations);
    }
    assert!(counts[1] <= counts[0] * 12, "{counts:?}");
    Ok(())
}

async fn a_call_with_metadata_a_timeout_and_a_layer_allocates_little() -> Result<()> {
    let server = Server::builder().layer(FilterLayer::new(require_tenant)).service(CounterServer::new(()));
    let server = server.in_memory().await?;
    let options = CallOptions::new().timeout(Duration::from_secs(10)).metadata("tenant", "a").metadata("zone", "b");
    let client = CounterClient::new(&server.client().await?).with_options(options);
    // The first calls make the connection, its stream and the series of the metrics.
    for _ in 0..3 {
        client.next(0).await?;
    }
    let region = Region::new(ALLOCATOR);
    for _ in 0..CALLS {
        assert_eq!(client.next(1).await?, 2);
    }
    let each = region.change().allocations / CALLS;
    assert!(each <= ALLOCATIONS_MAX, "{each} allocations for each call");
    Ok(())
}
