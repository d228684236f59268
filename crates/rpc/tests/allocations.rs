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
    // This comes first, because any large buffer that is freed has the same effect on glibc.
    #[cfg(all(target_os = "linux", target_env = "gnu", feature = "grpc"))]
    a_server_keeps_the_pages_of_a_compressor().await?;
    a_call_with_metadata_a_timeout_and_a_layer_allocates_little().await?;
    a_client_allocates_in_proportion_to_its_servers().await
}

#[cfg(all(target_os = "linux", target_env = "gnu", feature = "grpc"))]
async fn a_server_keeps_the_pages_of_a_compressor() -> Result<()> {
    let page_faults = || -> Result<u64> {
        let stat = std::fs::read_to_string("/proc/thread-self/stat")?;
        Ok(stat.rsplit(')').next().and_then(|fields| fields.split_whitespace().nth(7)).ok_or("no faults")?.parse()?)
    };
    let _server = Server::builder().service(CounterServer::new(())).in_memory().await?;
    let before = page_faults()?;
    for _ in 0..100 {
        std::hint::black_box([(); 5].map(|()| vec![1_u8; 64 << 10]));
    }
    let faults = page_faults()? - before;
    assert!(faults < 1000, "{faults} page faults");
    Ok(())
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
