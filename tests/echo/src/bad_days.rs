//! The benchmark of bad days. All clients call the same three servers at the same time, and one server fails.
mod client; // a balanced client at a fixed rate
mod server; // a server that can be slowed down, broken and stopped

use std::{thread::sleep, time::Duration};

use anyhow::Result;
use rustix::process::Signal;

pub use self::{
    client::{Pace, Protocol, call},
    server::serve,
};
use crate::{
    System,
    measure::{GOGC_FOR_CPU, Process, build_go},
};

const CLIENTS: [(System, &str); 5] = [
    (System::ProconsulRpc, "grpc"),
    (System::ProconsulRpc, "netrpc"),
    (System::ProconsulRpc, "grpc-latency-and-load"),
    (System::Tonic, "grpc"),
    (System::GrpcGo, "grpc"),
];
const SERVERS: usize = 3;
const PACE: Pace = Pace { interval: Duration::from_millis(5), deadline: Duration::from_secs(2) };
const WARM_UP_CALLS: usize = 200;
const CALLS_PER_ROUND: usize = 1000;
/// Time from the beginning of a round to its fault, and from a stop to the restart.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Healthy,
    Slow,
    Frozen,
    Killed,
    Restarted,
    /// The server fails every call at once.
    Failing,
}

/// Each row's fault, and whether nine of ten answers of the working servers are `NOT_FOUND`.
const ROWS: [(Fault, bool); 8] = [
    (Fault::Healthy, false),
    (Fault::Slow, false),
    (Fault::Frozen, false),
    (Fault::Killed, false),
    (Fault::Restarted, false),
    (Fault::Failing, false),
    (Fault::Frozen, true),
    (Fault::Failing, true),
];

/// Prints a row for each fault. A row has one round for each server, because a client may prefer one of them.
pub fn measure() -> Result<()> {
    build_go()?;
    let calls = SERVERS * CALLS_PER_ROUND;
    println!("Failed calls of {calls}, and p99 in ms. A failed call counts as its deadline of {:?}.\n", PACE.deadline);
    let names = CLIENTS.map(|(system, protocol)| format!(" {system}, {protocol} |"));
    println!("| one server is |{}\n|---|{}", names.concat(), "--:|".repeat(CLIENTS.len()));
    for (fault, has_misses) in ROWS {
        let mut latencies = CLIENTS.map(|_| Vec::new());
        for victim in 0..SERVERS {
            round(fault, has_misses, victim, &mut latencies)?;
        }
        let cells = latencies.map(|mut succeeded| {
            succeeded.sort();
            let p99 = succeeded.get(calls * 99 / 100 - 1).unwrap_or(&PACE.deadline);
            format!(" {} / {:.1} |", calls - succeeded.len(), p99.as_secs_f64() * 1000.0)
        });
        let traffic = if has_misses { ", among misses" } else { "" };
        println!("| {}{traffic} |{}", format!("{fault:?}").to_lowercase(), cells.concat());
    }
    Ok(())
}

/// Runs a round with new processes, and adds the latencies of each client's answered calls.
fn round(fault: Fault, has_misses: bool, victim: usize, latencies: &mut [Vec<Duration>]) -> Result<()> {
    let (mut servers, addresses): (Vec<_>, Vec<_>) =
        (0..SERVERS).map(|_| start_server("127.0.0.1:0")).collect::<Result<_>>()?;
    if has_misses {
        servers.iter().try_for_each(|server| server.send("miss"))?;
    }
    let start_client = |&(system, protocol): &(System, &str)| {
        let settings =
            [protocol.to_owned(), PACE.interval.as_millis().to_string(), PACE.deadline.as_millis().to_string()];
        Process::start(system, "balanced", &[&settings[..], &addresses].concat(), GOGC_FOR_CPU)
    };
    let clients: Vec<_> = CLIENTS.iter().map(start_client).collect::<Result<_>>()?;
    clients.iter().try_for_each(|client| client.send(&format!("run {WARM_UP_CALLS}")))?;
    clients.iter().try_for_each(|client| client.response(Duration::ZERO).map(drop))?;

    clients.iter().try_for_each(|client| client.send(&format!("run {CALLS_PER_ROUND}")))?;
    sleep(PAUSE);
    let server = &mut servers[victim];
    match fault {
        Fault::Healthy => {}
        Fault::Slow => server.send("delay 200")?,
        Fault::Failing => server.send("fail")?,
        Fault::Frozen => server.signal(Signal::STOP)?,
        Fault::Killed => server.signal(Signal::KILL)?,
        Fault::Restarted => {
            server.send("stop")?;
            sleep(PAUSE);
            server.response(Duration::ZERO)?;
            *server = start_server(&addresses[victim])?.0;
        }
    }
    for (client, latencies) in clients.iter().zip(latencies) {
        for micros in client.response(Duration::ZERO)?.split_whitespace() {
            latencies.push(Duration::from_micros(micros.parse()?));
        }
    }
    Ok(())
}

fn start_server(address: &str) -> Result<(Process, String)> {
    let server = Process::start(System::ProconsulRpc, "replica", &[address.to_owned()], GOGC_FOR_CPU)?;
    let address = server.response(Duration::ZERO)?;
    Ok((server, address))
}
