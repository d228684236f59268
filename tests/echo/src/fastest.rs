//! Measures the echo on proconsul with its defaults, beside the fastest peers of gRPC and of service traits.
use anyhow::{Context, Result};
use echo_peers::message::Message;

use crate::{
    Case, Options, Shape,
    System::{self, *},
    measure::{self, Figures, RUNS, median},
    report::number,
    table::Table,
};

const SYSTEMS: [System; 7] =
    [ProconsulGrpcDefault, NtexGrpc, ProconsulRpcDefault, RazorRpc, RazorRpcDefault, Tarpc, TarpcDefault];

/// Each comparison has a table of its own, and a column in the README's table.
const COMPARISONS: [(&str, &str, System, System); 3] = [
    ("gRPC/ntex-grpc: CPU for each call, µs", "gRPC ÷ ntex-grpc", ProconsulGrpcDefault, NtexGrpc),
    ("traits/razor-rpc: CPU for each call, µs", "service traits ÷ razor-rpc", ProconsulRpcDefault, RazorRpc),
    ("traits/tarpc: CPU for each call, µs", "service traits ÷ tarpc", ProconsulRpcDefault, Tarpc),
];

const MESSAGES: [(&str, Message); 2] = [("100 bytes", Message::Bytes(100)), ("a record of 1 KiB", Message::Record)];

const SHAPES: [(&str, Shape); 3] = [
    ("1 in flight", Shape { connections: 1, in_flight: 1 }),
    ("32 in flight", Shape { connections: 1, in_flight: 32 }),
    ("20 in flight on each of 50 connections", Shape { connections: 50, in_flight: 20 }),
];

/// The figures of one system in each run.
type Runs = Vec<Figures>;

pub fn measure(options: &Options) -> Result<Vec<Table>> {
    let mut headline = Table::new("CPU for an echo", COMPARISONS.map(|(_, column, ..)| column.into()).into());
    let mut tables =
        COMPARISONS.map(|(title, ..)| Table::new(title, ["client", "server", "both"].map(String::from).into()));
    for (message_label, message) in MESSAGES {
        for (shape_label, shape) in SHAPES {
            let case = Case { message, shape, has_tls: false };
            eprintln!("{case}");
            let results = run(options, case)?;
            let mut ratios = Vec::new();
            for (table, (.., ours, peer)) in tables.iter_mut().zip(COMPARISONS) {
                let ours = cheapest(&results, |system| system == ours)?;
                let peer = cheapest(&results, |system| system.tuned() == peer)?;
                let sides: [fn(&Figures) -> f64; 3] = [|all| all.client, |all| all.server, |all| all.both];
                let text = |side| {
                    let [our_cost, peer_cost] = [ours, peer].map(|runs| number(cost(runs, side)));
                    format!("{our_cost}/{peer_cost} ({:.2})", ratio(ours, peer, side))
                };
                table.push(&case.to_string(), sides.map(text).into());
                ratios.push(format!("{:.2}", ratio(ours, peer, |all| all.both)));
            }
            headline.push(&format!("{message_label}, {shape_label}"), ratios);
        }
    }
    Ok([headline].into_iter().chain(tables).collect())
}

fn run(options: &Options, case: Case) -> Result<[(System, Runs); SYSTEMS.len()]> {
    let mut results = SYSTEMS.map(|system| (system, Runs::new()));
    for _ in 0..RUNS {
        for ((_, runs), (_, figures)) in results.iter_mut().zip(measure::cell(options, &SYSTEMS, case)?.figures) {
            runs.push(figures);
        }
    }
    Ok(results)
}

/// Returns the runs of the selected system whose client and server together take the least CPU.
fn cheapest(results: &[(System, Runs)], is_selected: impl Fn(System) -> bool) -> Result<&Runs> {
    let selected = results.iter().filter(|(system, _)| is_selected(*system)).map(|(_, runs)| runs);
    let both = |runs| cost(runs, |all| all.both);
    selected.min_by(|&left, &right| both(left).total_cmp(&both(right))).context("a system was not measured")
}

fn cost(runs: &Runs, side: fn(&Figures) -> f64) -> f64 {
    median(runs.iter().map(side).collect())
}

/// Returns the median of the ratios within each run, which a drift of the machine's speed does not change.
fn ratio(ours: &Runs, peer: &Runs, side: fn(&Figures) -> f64) -> f64 {
    median(ours.iter().zip(peer).map(|(ours, peer)| side(ours) / side(peer)).collect())
}
