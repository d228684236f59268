//! Measures one echo service on the RPC crates and on their peers. See `README.md`.
mod bad_days; // three servers, of which one fails
mod load; // the client's process
mod measure; // starts servers and clients, and reads their CPU time and memory
mod report; // tables and goals
mod systems; // the echo service in each Rust system

use std::{fmt, io, net::SocketAddr, time::Duration};

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};
use tokio::runtime::Runtime;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(about)]
struct Options {
    /// Systems to measure. The default is all.
    #[arg(long, value_delimiter = ',', default_values_t = System::value_variants().to_vec(), hide_default_value = true)]
    systems: Vec<System>,
    /// Sizes of the byte string.
    #[arg(long, value_delimiter = ',', default_values_t = [100, 65536])]
    bytes: Vec<usize>,
    /// Connections x calls in flight on each.
    #[arg(long, value_delimiter = ',', value_parser = Shape::parse, default_value = "1x1,1x64,64x1")]
    shapes: Vec<Shape>,
    /// Rounds of each system in each cell. With 0, CPU is not measured.
    #[arg(long, default_value_t = 21)]
    rounds: usize,
    /// Length of a round in milliseconds.
    #[arg(long, default_value_t = 150)]
    millis: u64,
    /// Number of idle connections. With 0, memory is not measured.
    #[arg(long, default_value_t = 2000)]
    idle: usize,
    #[command(subcommand)]
    role: Option<Role>,
}

/// The benchmark of bad days, or a process that a benchmark starts.
/// The Go program has the same arguments and commands. Each exits when its input closes.
#[derive(Subcommand)]
enum Role {
    /// Measures failed calls and p99 while one of three servers is slow, frozen, killed or restarted.
    BadDays,
    /// Prints its address, serves both RPC systems, and follows the commands `delay MILLISECONDS` and `stop`.
    #[command(hide = true)]
    Replica { system: System, address: SocketAddr },
    /// Makes one call in each interval for the command `run CALLS`, and prints the latencies of those that succeed, in µs.
    #[command(hide = true)]
    Balanced {
        system: System,
        protocol: bad_days::Protocol,
        interval_millis: u64,
        deadline_millis: u64,
        servers: Vec<SocketAddr>,
    },
    /// Prints its address, and serves.
    #[command(hide = true)]
    Server { system: System },
    /// Follows the commands `connect CONNECTIONS` and `run MILLISECONDS`, and prints the number of calls after each.
    #[command(hide = true)]
    Client { system: System, address: SocketAddr, in_flight: usize, bytes: usize },
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum System {
    ProconsulRpc,
    BareCrates,
    Tonic,
    Tarpc,
    GrpcGo,
    GoNetrpc,
    RawTcp,
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Shape {
    connections: usize,
    in_flight: usize,
}

impl Shape {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let positive = |text: &str| text.parse().ok().filter(|number| *number > 0);
        text.split_once('x')
            .and_then(|(left, right)| Some(Self { connections: positive(left)?, in_flight: positive(right)? }))
            .ok_or("write two positive numbers, such as 1x64")
    }
}

fn main() -> Result<()> {
    let options = Options::parse();
    match options.role {
        None => {
            let results = measure::all(&options)?;
            report::print(&options.systems, &results);
        }
        Some(Role::BadDays) => bad_days::measure()?,
        Some(Role::Replica { address, .. }) => bad_days::serve(address)?,
        Some(Role::Balanced { system, protocol, interval_millis, deadline_millis, servers }) => {
            let [interval, deadline] = [interval_millis, deadline_millis].map(Duration::from_millis);
            bad_days::call(system, protocol, &servers, bad_days::Pace { interval, deadline })?;
        }
        Some(Role::Server { system }) => {
            let runtime = Runtime::new()?;
            println!("{}", runtime.block_on(systems::serve(system))?);
            io::copy(&mut io::stdin(), &mut io::sink())?;
        }
        Some(Role::Client { system, address, in_flight, bytes }) => systems::load(system, address, in_flight, bytes)?,
    }
    Ok(())
}
