//! Closed-loop load: each of a given number of streams makes its next call when the previous one has returned.
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use hdrhistogram::Histogram;
use proconsul_client::Client;
use serde_json::json;
use tokio::task::JoinSet;

use super::{
    Arguments, cpu,
    report::{Row, latencies},
    scenario::{ONCE, Scenario},
};

/// Default number of keys to write.
const KEYS: u32 = 100_000;
/// Request numbers that a stream reserves at once from the shared counter.
const RESERVED: u64 = 64;

/// End of the calls: a point in time, or a total number.
#[derive(Clone, Copy)]
enum Until {
    Time(Instant),
    Number(u64),
}

/// Calls for the duration of the command line.
pub(super) async fn calls(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<Row> {
    // The first call shows whether the server supports the scenario.
    first(scenario, &clients[0]).await?;
    run(scenario, arguments, clients, |began| Until::Time(began + arguments.duration)).await
}

/// Writes `-n` keys, and returns their number too.
pub(super) async fn fill(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<(Row, u64)> {
    let count = u64::from(arguments.count.unwrap_or(KEYS));
    Ok((run(scenario, arguments, clients, |_| Until::Number(count)).await?, count))
}

/// Writes `-n` keys, and measures the server's memory for each.
pub(super) async fn keys(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<Row> {
    let (mut row, count) = fill(scenario, arguments, clients).await?;
    if let Some((before, after)) = row.usage {
        let each = (after.resident as f64 - before.resident as f64) / count as f64;
        row.facts.push(("bytes_per_key", format!("{each:.0} bytes a key"), json!(each)));
    }
    Ok(row)
}

/// Makes the scenario's first call, once.
///
/// # Errors
/// The call failed; the message says why.
pub(super) async fn first(scenario: &'static Scenario, client: &Client) -> Result<()> {
    let answer = client.call_raw(scenario.row, &scenario.request(0)?, ONCE).await;
    answer.map_err(|error| anyhow!("{}", error.in_full()))?;
    Ok(())
}

async fn run(
    scenario: &'static Scenario,
    arguments: &Arguments,
    clients: &[Client],
    until: impl Fn(Instant) -> Until,
) -> Result<Row> {
    let streams = usize::from(arguments.in_flight);
    let numbers = Arc::new(AtomicU64::new(0));
    let before = cpu::of(arguments.pid)?;
    let began = Instant::now();
    let until = until(began);
    let mut workers = JoinSet::new();
    for client in clients {
        for _ in 0..streams {
            workers.spawn(work(scenario, client.clone(), Arc::clone(&numbers), until));
        }
    }
    let (mut latency, mut errors) = (latencies()?, 0);
    while let Some(worker) = workers.join_next().await {
        let (own, failed) = worker??;
        latency.add(own)?;
        errors += failed;
    }
    let took = began.elapsed();
    let usage = before.zip(cpu::of(arguments.pid)?);
    let shape = format!("{}x{streams}", clients.len());
    Ok(Row { scenario: scenario.name, shape, calls: latency.len(), errors, took, latency, usage, facts: Vec::new() })
}

/// Makes one stream's calls. Returns their latencies, and the number that failed or had no answer.
async fn work(
    scenario: &'static Scenario,
    client: Client,
    numbers: Arc<AtomicU64>,
    until: Until,
) -> Result<(Histogram<u64>, u64)> {
    let (mut latency, mut errors) = (latencies()?, 0);
    loop {
        let first = numbers.fetch_add(RESERVED, Relaxed);
        for number in first..first + RESERVED {
            match until {
                // On a busy machine a short duration can be over before any worker has run. The first call is made anyway.
                Until::Time(end) if number > 0 && Instant::now() >= end => return Ok((latency, errors)),
                Until::Number(count) if number >= count => return Ok((latency, errors)),
                _ => {}
            }
            let request = scenario.request(number)?;
            let began = Instant::now();
            let answer = client.call_raw(scenario.row, &request, ONCE).await;
            errors += u64::from(answer.is_err());
            latency.saturating_record(micros(began.elapsed()));
        }
    }
}

/// Converts to whole microseconds, at least 1.
pub(super) fn micros(took: Duration) -> u64 {
    u64::try_from(took.as_micros()).unwrap_or(u64::MAX).max(1)
}
