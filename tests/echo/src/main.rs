//! Measures one echo service on the RPC crates and on their peers. See `README.md`.
mod bad_days; // three servers, of which one fails
mod chart; // the headline figures as a picture
mod count; // instructions under callgrind
mod distance; // round trips on a long link
mod fastest; // the defaults beside the fastest peers
mod interfaces; // kinds of values, streams, gzip, new connections and new clients
mod measure; // starts servers and clients, and reads their CPU time and memory
mod mesh; // proconsul-mesh beside tonic behind sidecars
mod report; // the results as tables
mod systems; // the echo service in each Rust system
mod table; // Markdown, and its place in the docs

use std::{fmt, io, net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};
use echo_peers::{
    interfaces::{Call, Exchange},
    load::{Load, mark},
    message::Message,
};
use tokio::runtime::Runtime;

use crate::systems::System;

#[derive(Parser)]
#[command(about)]
struct Options {
    /// Systems to measure. The default is all.
    #[arg(long, value_delimiter = ',', default_values_t = System::value_variants().to_vec(), hide_default_value = true)]
    systems: Vec<System>,
    /// For the shop: order, quiet, orders, upload, shared-upload, chain, compute or beside, and on net/rpc also upload-64k,
    /// upload-8m, upload-text, download-64k, download, download-8m, burst or burst-20k. For the echo: sizes of a byte string,
    /// `record` for a structure of 1 KiB, or `stream` for replies of 100 bytes. Kinds of values, on net/rpc: vectors,
    /// blob, peers, log, hashes, events, names, login, numbers, scores, payments, receipts, tree, strings, points, vertices, hosts,
    /// labels, levels, tasks, balances or samples.
    /// Other calls, as CALL:SIZE or CALL:SIZE:gzip: unary, server-stream, client-stream, bidi-stream or new-client with a number of entries, or
    /// new-connection with a number of bytes.
    #[arg(
        long,
        alias = "bytes",
        value_delimiter = ',',
        default_value = "order,quiet,orders,upload,shared-upload,chain,compute,beside,burst,burst-20k,100,record,65536,stream"
    )]
    messages: Vec<Message>,
    /// Whether the connections use mTLS.
    #[arg(long, value_delimiter = ',', default_value = "false,true")]
    tls: Vec<bool>,
    /// Instead of timing, counts the instructions of this many calls. It needs valgrind.
    #[arg(long, value_name = "CALLS")]
    count: Option<usize>,
    /// After timing the shop, also counts the instructions of this many calls without TLS. It needs valgrind.
    #[arg(long, value_name = "CALLS", conflicts_with = "count")]
    instructions: Option<usize>,
    /// Connections x calls in flight on each, for the echo. Each job of the shop has its own.
    #[arg(long, value_delimiter = ',', value_parser = Shape::parse, default_value = "1x1,1x64,64x1")]
    shapes: Vec<Shape>,
    /// Rounds of each system in each cell. With 0, CPU is not measured.
    #[arg(long, default_value_t = 11)]
    rounds: usize,
    /// Length of a round in milliseconds.
    #[arg(long, default_value_t = 80)]
    millis: u64,
    /// Number of idle connections. With 0, memory is not measured.
    #[arg(long, default_value_t = 2000)]
    idle: usize,
    /// Also draws the CPU of the shop into this SVG file.
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Also replaces the measured tables in README.md and docs/performance.md of this checkout.
    #[arg(long, value_name = "FOLDER", conflicts_with = "count")]
    write: Option<PathBuf>,
    #[command(subcommand)]
    role: Option<Role>,
}

/// A further benchmark, or a process that a benchmark starts.
/// The Go program has the same arguments and commands. Each exits when its input closes.
#[derive(Subcommand)]
enum Role {
    /// Measures failed calls and p99 while one of three servers is slow, frozen, killed, restarted, or fails every call at once.
    BadDays,
    /// Counts the round trips of small calls and large transfers on a long link.
    Distance,
    /// Measures the echo with proconsul's defaults beside ntex-grpc, razor-rpc and tarpc, as the medians of five runs.
    Fastest,
    /// Measures each kind of value and each other interface beside one peer, as the medians of five runs.
    Interfaces {
        /// Measures only the rows whose labels contain one of these texts.
        filters: Vec<String>,
    },
    /// Measures the gRPC echo on proconsul-mesh, and on tonic behind two Envoy sidecars.
    Mesh(mesh::Options),
    /// As `server`, in the mesh.
    #[command(hide = true)]
    MeshServer,
    /// As `client`, in the mesh.
    #[command(hide = true)]
    MeshClient(Load),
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
    Server { system: System, in_flight: usize },
    /// Prints the number of calls for the commands `connect CONNECTIONS` and `run MILLISECONDS`, and a latency of the last run,
    /// in ns, for `percentile PERCENT`. The Rust clients also follow `calls NUMBER` and `mark`.
    /// `dial CONNECTIONS` connects without a call, and `request`, `reply`, `download` and `upload` transfer `BYTES`.
    #[command(hide = true)]
    Client {
        system: System,
        #[command(flatten)]
        load: Load,
    },
}

impl Options {
    fn cases(&self) -> Vec<Case> {
        let with_tls = |&has_tls| self.messages.iter().flat_map(move |&message| self.cases_of(message, has_tls));
        self.tls.iter().flat_map(with_tls).collect()
    }

    fn cases_of(&self, message: Message, has_tls: bool) -> Vec<Case> {
        let one_connection =
            |in_flight: &[usize]| in_flight.iter().map(|&in_flight| Shape { connections: 1, in_flight }).collect();
        let shapes: Vec<Shape> = match message {
            Message::Shop(job) => one_connection(job.in_flight()),
            Message::Other(Exchange { call: Call::NewClient | Call::NewConnection, .. }) => one_connection(&[1]),
            Message::Value(_) | Message::Other(_) => one_connection(&[8]),
            _ => self.shapes.clone(),
        };
        shapes.into_iter().map(|shape| Case { message, shape, has_tls }).collect()
    }
}

/// A row of the tables.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Case {
    message: Message,
    shape: Shape,
    has_tls: bool,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.message {
            Message::Bytes(bytes) if bytes % 1024 == 0 => write!(f, "{} KiB", bytes / 1024)?,
            Message::Bytes(bytes) => write!(f, "{bytes} bytes")?,
            Message::Value(kind) => return write!(f, "{}{}", kind.label(), if self.has_tls { ", mTLS" } else { "" }),
            other => write!(f, "{other}")?,
        }
        write!(f, ", {}x{}{}", self.shape.connections, self.shape.in_flight, if self.has_tls { ", mTLS" } else { "" })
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
    // A peer turns on the feature `log` of tracing. Without a dispatcher, every system would pay for it in each span.
    tracing::dispatcher::set_global_default(tracing::Dispatch::none())?;
    let options = Options::parse();
    match options.role {
        None => match options.count {
            Some(calls) => count::print(&options, calls)?,
            None => {
                let results = measure::all(&options)?;
                table::publish(report::tables(&results), options.write.as_deref())?;
                if let Some(file) = &options.chart {
                    std::fs::write(file, chart::draw(&results))?;
                }
            }
        },
        Some(Role::BadDays) => bad_days::measure()?,
        Some(Role::Distance) => table::publish(vec![distance::measure(&options.systems)?], options.write.as_deref())?,
        Some(Role::Fastest) => table::publish(fastest::measure(&options)?, options.write.as_deref())?,
        Some(Role::Interfaces { ref filters }) => {
            table::publish(vec![interfaces::measure(&options, filters)?], options.write.as_deref())?
        }
        Some(Role::Mesh(options)) => mesh::measure(&options)?,
        Some(Role::MeshServer) => mesh::serve()?,
        Some(Role::MeshClient(load)) => mesh::load(load)?,
        Some(Role::Replica { address, .. }) => bad_days::serve(address)?,
        Some(Role::Balanced { system, protocol, interval_millis, deadline_millis, servers }) => {
            let [interval, deadline] = [interval_millis, deadline_millis].map(Duration::from_millis);
            bad_days::call(system, protocol, &servers, bad_days::Pace { interval, deadline })?;
        }
        Some(Role::Server { system, in_flight }) => {
            let runtime = Runtime::new()?;
            let address = system.serve(&runtime, in_flight)?;
            println!("{}", echo_peers::shop::OWN_ADDRESS.get_or_init(|| address));
            for _command in io::stdin().lines() {
                println!("{}", mark());
            }
        }
        Some(Role::Client { system, load }) => system.load(load)?,
    }
    Ok(())
}
