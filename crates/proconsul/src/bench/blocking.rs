//! Blocking queries, and writes that wake all or none of the queries.
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use proconsul_client::{CallOptions, Client};
use proconsul_structs::{
    GoDuration,
    kvs::IndexedDirEntries,
    methods::kvs::{Apply, Get},
    {HasQueryOptions, Method},
};
use serde_json::json;
use tokio::{task::JoinSet, time::sleep};

use super::{
    Arguments, cpu,
    load::micros,
    report::{Row, latencies},
    scenario::{Kind, ONCE, Scenario, key_request, set},
};

/// Default number of blocking queries.
const QUERIES: u32 = 10_000;
/// Longest wait that each query asks for.
const WAIT: Duration = Duration::from_secs(300);
/// Queries sent in a burst; a pause of 1 ms follows.
const BURST: usize = 256;
/// Time for the last queries to begin to wait: the server does not tell when they do.
const SETTLE: Duration = Duration::from_millis(500);
/// Additional time for each query. One that arrives after the write is answered at once, because the index has moved.
const SETTLE_EACH: Duration = Duration::from_micros(200);
/// Time limit for all queries to be answered after the write.
const WAKING_MAX: Duration = Duration::from_secs(60);

pub(super) async fn run(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<Row> {
    let count = arguments.count.unwrap_or(QUERIES);
    let index = index_of(&clients[0]).await?;
    let empty = cpu::of(arguments.pid)?;
    let mut queries = JoinSet::new();
    for number in 0..count {
        let client = clients[number as usize % clients.len()].clone();
        let key = if scenario.kind == Kind::Wake { "key".to_owned() } else { format!("parked/{number:08}") };
        let mut request = key_request(&key, index);
        request.options_mut().max_query_time = GoDuration::from(WAIT);
        let request = proconsul_msgpack::to_vec(&request)?;
        queries.spawn(async move {
            let options = CallOptions { timeout: Some(Duration::ZERO), once: true };
            let answer = client.call_raw(Get::ROW, &request, options).await;
            answer.map(|_| Instant::now()).map_err(|error| anyhow!("{}", error.in_full()))
        });
        if number as usize % BURST == BURST - 1 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    sleep(SETTLE + SETTLE_EACH * count).await;
    if let Some(early) = queries.try_join_next() {
        let why = early?.map_or_else(|error| error.to_string(), |_| "it was answered".to_owned());
        bail!("a blocking query did not block: {why}");
    }
    let parked = cpu::of(arguments.pid)?;
    let mut row = Row {
        scenario: scenario.name,
        shape: format!("{} waiting", count),
        calls: 0,
        errors: 0,
        took: Duration::ZERO,
        latency: latencies()?,
        usage: None,
        facts: Vec::new(),
    };
    if let (Some(empty), Some(parked)) = (empty, parked) {
        let each = (parked.resident as f64 - empty.resident as f64) / f64::from(count);
        row.facts.push(("bytes_per_query", format!("{each:.0} bytes each"), json!(each)));
    }
    let key = if scenario.kind == Kind::Wake { "key" } else { "elsewhere" };
    let began = Instant::now();
    let write = set(key, bytes::Bytes::from_static(b"woken"))?;
    clients[0].call_raw(Apply::ROW, &write, ONCE).await.map_err(|error| anyhow!("{}", error.in_full()))?;
    let written = began.elapsed();
    match scenario.kind {
        Kind::Wake => {
            let woken = tokio::time::timeout(WAKING_MAX, async {
                while let Some(answered) = queries.join_next().await {
                    match answered? {
                        Ok(at) => row.latency.saturating_record(micros(at.saturating_duration_since(began))),
                        Err(_) => row.errors += 1,
                    }
                }
                anyhow::Ok(())
            });
            woken.await.map_err(|_| anyhow!("not all were woken within {WAKING_MAX:?}"))??;
            row.calls = row.latency.len();
            row.took = began.elapsed();
        }
        _ => {
            sleep(SETTLE).await;
            if queries.try_join_next().is_some() {
                bail!("an unrelated write woke a blocking query");
            }
            row.latency.saturating_record(micros(written));
            (row.calls, row.took) = (1, written);
        }
    }
    row.usage = parked.zip(cpu::of(arguments.pid)?);
    queries.shutdown().await;
    Ok(row)
}

/// Current index of the key/value table, after which the queries wait.
async fn index_of(client: &Client) -> Result<u64> {
    // A first write gives the table an index, and a query for a missing key waits on that.
    let write = set("parked", bytes::Bytes::from_static(b"-"))?;
    client.call_raw(Apply::ROW, &write, ONCE).await.map_err(|error| anyhow!("{}", error.in_full()))?;
    let answer: IndexedDirEntries =
        client.call::<Get>(&key_request("none", 0)).await.map_err(|error| anyhow!("{}", error.in_full()))?;
    Ok(answer.query_meta.index)
}
