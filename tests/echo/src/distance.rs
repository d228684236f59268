//! Counts the round trips of calls through a relay that delays all bytes.
//!
//! The relay does not limit the rate, and it ends TCP on each side, so TCP's handshake and slow start are not counted.
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use echo_peers::net::{ANY_PORT, DEFAULTS_VARIABLE};

use crate::{
    System::{self, *},
    measure::{self, GOGC_FOR_CPU, Process},
    table::Table,
};

/// Long enough that the CPU time of a transfer is a small part of it.
const ROUND_TRIP: Duration = Duration::from_millis(400);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
const MIB: usize = 1 << 20;

/// Reads that the relay holds for each direction. No transfer comes near this limit.
const DELAYED_READS_MAX: usize = 1 << 16;

const SYSTEMS: [System; 5] = [ProconsulGrpc, TonicDefault, GrpcGo, ProconsulRpc, Tarpc];

struct Transfer {
    label: &'static str,
    command: &'static str,
    bytes: usize,
    in_flight: usize,
}

const TRANSFERS: [Transfer; 7] = [
    Transfer { label: "a small call", command: "reply", bytes: 100, in_flight: 1 },
    Transfer { label: "500 small calls at once", command: "reply", bytes: 100, in_flight: 500 },
    Transfer { label: "a request of 3 MiB", command: "request", bytes: 3 * MIB, in_flight: 1 },
    Transfer { label: "a reply of 3 MiB", command: "reply", bytes: 3 * MIB, in_flight: 1 },
    Transfer { label: "a download of 128 KiB", command: "download", bytes: MIB / 8, in_flight: 1 },
    Transfer { label: "a download of 16 MiB", command: "download", bytes: 16 * MIB, in_flight: 1 },
    Transfer { label: "an upload of 16 MiB", command: "upload", bytes: 16 * MIB, in_flight: 1 },
];

pub fn measure(selected: &[System]) -> Result<Table> {
    let systems: Vec<System> = SYSTEMS.into_iter().filter(|system| selected.contains(system)).collect();
    if systems.iter().any(|system| system.is_go()) {
        measure::build_go()?;
    }
    let mut table = Table::new("round trips: first, again", systems.iter().map(System::to_string).collect());
    for transfer in &TRANSFERS {
        eprintln!("{}", transfer.label);
        // The systems mostly wait, so they run side by side. Staggered starts keep their bursts of CPU apart.
        let start = |&system| {
            thread::sleep(ROUND_TRIP / SYSTEMS.len() as u32);
            thread::spawn(move || cell(system, transfer))
        };
        let running: Vec<_> = systems.iter().map(start).collect();
        let cells = running.into_iter().map(|cell| cell.join().ok().context("a measurement has panicked")?);
        table.push(transfer.label, cells.collect::<Result<_>>()?);
    }
    Ok(table)
}

/// Returns the round trips of a transfer on a new connection, and of the same transfer again.
fn cell(system: System, transfer: &Transfer) -> Result<String> {
    if system == Tarpc && matches!(transfer.command, "download" | "upload") {
        return Ok(String::new());
    }
    let start = |role, arguments: &[String]| {
        let mut command = measure::program(system, GOGC_FOR_CPU)?;
        // tarpc keeps `TCP_NODELAY`, because its stalls on loopback would count as parts of a round trip.
        command.envs((system != Tarpc).then_some((DEFAULTS_VARIABLE, "1")));
        Process::spawn(command, system, role, arguments)
    };
    let server = start("server", &[transfer.in_flight.to_string()])?;
    let address = relay(server.response(Duration::ZERO)?.parse()?)?;
    let mut client = start("client", &[address.to_string(), transfer.in_flight.to_string(), "1".to_owned()])?;
    // This response shows that the process has started.
    client.command("dial 0", Duration::ZERO)?;
    let mut round_trips = |command: &str| -> Result<f64> {
        let began = Instant::now();
        client.command(command, TRANSFER_TIMEOUT)?;
        Ok(began.elapsed().div_duration_f64(ROUND_TRIP))
    };
    let command = format!("{} {}", transfer.command, transfer.bytes);
    let first = round_trips("dial 1")? + round_trips(&command)?;
    Ok(format!("{first:.1}, {:.1}", round_trips(&command)?))
}

/// Starts a relay to `server`, and returns its address.
fn relay(server: SocketAddr) -> Result<SocketAddr> {
    let listener = TcpListener::bind(ANY_PORT)?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        listener.incoming().try_for_each(|near| {
            let (near, far) = (near?, TcpStream::connect(server)?);
            forward_late(near.try_clone()?, far.try_clone()?)?;
            forward_late(far, near)
        })
    });
    Ok(address)
}

/// Copies one direction of a connection in the background, with a delay of half a round trip.
fn forward_late(mut source: TcpStream, mut sink: TcpStream) -> io::Result<()> {
    sink.set_nodelay(true)?;
    let (departures, arrivals) = mpsc::sync_channel(DELAYED_READS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; MIB];
        while let Ok(length @ 1..) = source.read(&mut buffer) {
            if departures.send((Instant::now(), buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        arrivals.into_iter().try_for_each(|(sent, bytes): (Instant, Vec<u8>)| {
            thread::sleep((ROUND_TRIP / 2).saturating_sub(sent.elapsed()));
            sink.write_all(&bytes)
        })
    });
    Ok(())
}
