//! Calls servers through the router for a while, and prints one line of JSON. The Go program `tests/interop/go/cmd/pool` takes the
//! same arguments, and prints the same figures of a pool with Consul's rules.
//!
//! ```text
//! cargo run --release -p proconsul-router --example pool_load -- --callers 64 --seconds 4 --warmup 1 ADDRESS…
//! ```
use std::{
    error::Error,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use proconsul_router::{Area, Destination, Directory, Order, Outgoing, Router, RouterOptions, ServerMeta, TcpConnect};
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout_at};

const DATACENTER: &str = "dc1";
const PING: Outgoing<'_> = Outgoing {
    method: "Status.Ping",
    body: &[0x80],
    repeatable: true,
    waits: false,
    timeout: Some(Duration::from_secs(60)),
    caller: None,
};
/// Part at the end of a run whose calls are counted by themselves.
const TAIL: Duration = Duration::from_secs(1);

struct Arguments {
    callers: usize,
    measured: Duration,
    warmup: Duration,
    servers: Vec<SocketAddr>,
}

/// Times of one run, and the longest one without an answer to anybody.
struct Answers {
    begin: Instant,
    end: Instant,
    /// Time of the last answer, and the longest gap so far.
    last: Mutex<(Instant, Duration)>,
}

/// Results of one caller.
#[derive(Default)]
struct Tally {
    /// In microseconds.
    took: Vec<u32>,
    failures: usize,
    /// Longest call, also if it failed.
    slowest: Duration,
    tail: usize,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let Arguments { callers, measured, warmup, servers } = arguments()?;
    let directory = Directory::new(DATACENTER, "pool_load", Order::Balanced, 7);
    let router = Router::new(directory, TcpConnect::new(DATACENTER, None), RouterOptions::default());
    for server in servers {
        router.upsert(Area::Wan, ServerMeta::at(DATACENTER, &server.to_string(), server));
    }
    let maintained = router.clone();
    tokio::spawn(async move { maintained.run().await });

    let begin = Instant::now() + warmup;
    let answers = Arc::new(Answers { begin, end: begin + measured, last: Mutex::new((begin, Duration::ZERO)) });
    let callers: Vec<_> = (0..callers).map(|_| tokio::spawn(calls(router.clone(), Arc::clone(&answers)))).collect();
    sleep_until(begin).await;
    let cpu = cpu_time();
    sleep_until(answers.end).await;
    let cpu = cpu_time().zip(cpu).map(|(after, before)| after.saturating_sub(before));

    let mut all = Tally::default();
    for caller in callers {
        let Tally { took, failures, slowest, tail } = caller.await?;
        all.took.extend(took);
        all.slowest = all.slowest.max(slowest);
        all.failures += failures;
        all.tail += tail;
    }
    all.took.sort_unstable();
    let calls = all.took.len();
    println!(
        "{}",
        json!({
            "calls": calls,
            "failures": all.failures,
            "p50_us": all.took.get(calls / 2),
            "p99_us": all.took.get(calls * 99 / 100),
            "cpu_us_per_call": cpu.map(|cpu| cpu.as_secs_f64() * 1e6 / calls.max(1) as f64),
            "gap_ms": answers.longest_gap().as_secs_f64() * 1e3,
            "slowest_ms": all.slowest.as_secs_f64() * 1e3,
            "last_second": all.tail,
        })
    );
    Ok(())
}

fn arguments() -> Result<Arguments, Box<dyn Error>> {
    let seconds = Duration::from_secs;
    let mut read = Arguments { callers: 64, measured: seconds(4), warmup: seconds(1), servers: Vec::new() };
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or_else(|| format!("{argument} needs a value"));
        match argument.as_str() {
            "--callers" => read.callers = value()?.parse()?,
            "--seconds" => read.measured = Duration::try_from_secs_f64(value()?.parse()?)?,
            "--warmup" => read.warmup = Duration::try_from_secs_f64(value()?.parse()?)?,
            server => read.servers.push(server.parse().map_err(|error| format!("{server}: {error}"))?),
        }
    }
    if read.servers.is_empty() {
        return Err("usage: pool_load [--callers N] [--seconds N] [--warmup N] ADDRESS…".into());
    }
    Ok(read)
}

/// Makes one call after another until the end. A call that is in progress then is not counted.
async fn calls(router: Router, answers: Arc<Answers>) -> Tally {
    let mut tally = Tally::default();
    let calling = async {
        loop {
            let began = Instant::now();
            let answer = router.call(Destination::Datacenter(DATACENTER), PING).await;
            let now = Instant::now();
            if now < answers.begin {
                continue;
            }
            tally.slowest = tally.slowest.max(now - began);
            if answer.is_err() {
                tally.failures += 1;
                continue;
            }
            tally.took.push(u32::try_from((now - began).as_micros()).unwrap_or(u32::MAX));
            tally.tail += usize::from(answers.end.duration_since(now) < TAIL);
            answers.add(now);
        }
    };
    let _ended: Result<(), _> = timeout_at(answers.end, calling).await;
    tally
}

impl Answers {
    fn add(&self, now: Instant) {
        let mut last = self.lock();
        if now > last.0 {
            *last = (now, last.1.max(now - last.0));
        }
    }

    /// The time from the last answer to the end counts, too.
    fn longest_gap(&self) -> Duration {
        self.add(self.end);
        self.lock().1
    }

    fn lock(&self) -> MutexGuard<'_, (Instant, Duration)> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// CPU time of this process so far.
#[cfg(unix)]
fn cpu_time() -> Option<Duration> {
    rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().ok()
}

/// Other systems lack that clock, and the figure is printed as `null`.
#[cfg(not(unix))]
fn cpu_time() -> Option<Duration> {
    None
}
