//! Reads and concurrent writes, each at a fixed rate (an open loop): a call is made when it is due, even if earlier ones are
//! unanswered, so that the latencies show a server's stalls.
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use hdrhistogram::Histogram;
use proconsul_client::Client;
use proconsul_structs::{
    Method,
    methods::kvs::{Apply, Get},
};
use proconsul_types::MethodRow;
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    Arguments, cpu,
    load::micros,
    report::{Row, latencies},
    scenario::{ONCE, Scenario, put_in_turn},
};

/// Reads a second.
const READS: u32 = 1_000;
/// Most unanswered calls of one kind. Beyond it the server does not keep up with the rate, and the measurement is abandoned.
const UNANSWERED_MAX: usize = 8_192;
/// Interval at which calls that have become due are made.
const TICK: Duration = Duration::from_millis(1);
/// Time limit for the last answers.
const LAST_MAX: Duration = Duration::from_secs(30);

pub(super) async fn run(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<Row> {
    let before = cpu::of(arguments.pid)?;
    let began = Instant::now();
    // Reads have a connection of their own where there are several.
    let (reader, writer) = (&clients[0], &clients[clients.len() - 1]);
    let reads = paced(reader, Get::ROW, READS, arguments.duration, |number| scenario.request(number));
    let writes = paced(writer, Apply::ROW, arguments.rate, arguments.duration, put_in_turn);
    let (reads, writes) = tokio::try_join!(reads, writes)?;
    let took = began.elapsed();
    let usage = before.zip(cpu::of(arguments.pid)?);
    let written = writes.latency.len() as f64 / took.as_secs_f64().max(1e-9);
    let write_p99 = writes.latency.value_at_quantile(0.99);
    Ok(Row {
        scenario: scenario.name,
        shape: format!("{READS}+{}/s", arguments.rate),
        calls: reads.latency.len(),
        errors: reads.errors + writes.errors,
        took,
        latency: reads.latency,
        usage,
        facts: vec![
            ("writes_per_second", format!("{written:.0} writes/s"), json!(written)),
            ("write_p99_us", format!("p99 of these {write_p99} µs"), json!(write_p99)),
        ],
    })
}

struct Paced {
    latency: Histogram<u64>,
    errors: u64,
}

/// Makes `rate` calls a second for `duration`, and waits for the last answers.
///
/// A stall of this process delays calls, but does not change their number.
async fn paced(
    client: &Client,
    row: &'static MethodRow,
    rate: u32,
    duration: Duration,
    request: impl Fn(u64) -> Result<Bytes>,
) -> Result<Paced> {
    let mut paced = Paced { latency: latencies()?, errors: 0 };
    let mut calls: JoinSet<Result<u64>> = JoinSet::new();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (began, mut made) = (Instant::now(), 0);
    let mut elapsed = Duration::ZERO;
    while elapsed < duration {
        ticks.tick().await;
        elapsed = began.elapsed().min(duration);
        let due = (elapsed.as_secs_f64() * f64::from(rate)) as u64;
        for number in made..due {
            if calls.len() == UNANSWERED_MAX {
                bail!(
                    "{UNANSWERED_MAX} calls were not answered when others were due, {rate} a second: a lower --rate?"
                );
            }
            let (client, request) = (client.clone(), request(number)?);
            calls.spawn(async move {
                let began = Instant::now();
                let answer = client.call_raw(row, &request, ONCE).await;
                answer.map(|_| micros(began.elapsed())).map_err(|error| anyhow!("{}", error.in_full()))
            });
        }
        made = due;
        while let Some(answered) = calls.try_join_next() {
            paced.note(answered?);
        }
    }
    let last = async {
        while let Some(answered) = calls.join_next().await {
            paced.note(answered?);
        }
        anyhow::Ok(())
    };
    timeout(LAST_MAX, last).await.map_err(|_| anyhow!("not all calls were answered within {LAST_MAX:?}"))??;
    Ok(paced)
}

impl Paced {
    fn note(&mut self, answered: Result<u64>) {
        match answered {
            Ok(us) => self.latency.saturating_record(us),
            Err(_) => self.errors += 1,
        }
    }
}
