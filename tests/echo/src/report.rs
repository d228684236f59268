//! Makes tables of the results. A ratio to tonic, tarpc or razor-rpc divides by the better of that peer's two configurations.
use clap::ValueEnum;
use echo_peers::{message::Message, shop::Job};

use crate::{
    System::{self, *},
    measure::{Cell, Figures, Results},
    table::Table,
};

/// An RPC system of proconsul, its peer with the defaults, and that peer tuned.
pub type Rivals = [System; 3];

pub const GRPC: Rivals = [ProconsulGrpc, TonicDefault, Tonic];
pub const NETRPC: Rivals = [ProconsulRpc, TarpcDefault, Tarpc];

/// A label, and a figure for each system that was measured.
type Row = (String, Vec<(System, f64)>);

pub fn tables(Results { cells, memory }: &Results) -> Vec<Table> {
    let rows = |is_row: fn(Message) -> bool, figure: fn(&Figures) -> f64| -> Vec<Row> {
        let cells = cells.iter().filter(|cell| is_row(cell.case.message));
        cells.map(|cell| (cell.case.to_string(), select(cell, figure))).collect()
    };
    let is_shop = |message| matches!(message, Message::Shop(job) if !job.computes());
    let is_echo = |message| !matches!(message, Message::Shop(_));
    let (shop, echo) = (rows(is_shop, |all| all.both), rows(is_echo, |all| all.both));
    let (clients, servers) = (rows(is_shop, |all| all.client), rows(is_echo, |all| all.server));
    let wake_ups = rows(|message| message == Message::Shop(Job::Quiet), |all| all.wake_ups);
    let beside = rows(|message| message == Message::Shop(Job::Beside), |all| all.p99 / 1000.0);
    let rates = rows(|message| message == Message::Shop(Job::Compute), |all| all.calls_per_second);
    let thousands = |cell: &Cell| cell.instructions.iter().map(|&(system, count)| (system, count / 1000.0)).collect();
    let instructions: Vec<Row> = cells.iter().map(|cell| (cell.case.to_string(), thousands(cell))).collect();
    let memory: [Row; 2] = [
        ("server".into(), memory.iter().map(|row| (row.system, row.server / 1000.0)).collect()),
        ("client".into(), memory.iter().map(|row| (row.system, row.client / 1000.0)).collect()),
    ];
    vec![
        headline(cells),
        with_rivals("the shop on gRPC: CPU for each call, µs", GRPC, &shop, f64::min),
        with_rivals("the shop on net/rpc: CPU for each call, µs", NETRPC, &shop, f64::min),
        with_rivals("gRPC: thousands of instructions", GRPC, &instructions, f64::min),
        with_rivals("net/rpc: thousands of instructions", NETRPC, &instructions, f64::min),
        with_rivals("gRPC: wake-ups for each call", GRPC, &wake_ups, f64::min),
        with_rivals("net/rpc: wake-ups for each call", NETRPC, &wake_ups, f64::min),
        with_rivals("gRPC: p99 beside a handler that computes, ms", GRPC, &beside, f64::min),
        with_rivals("net/rpc: p99 beside a handler that computes, ms", NETRPC, &beside, f64::min),
        with_rivals("the shop on gRPC: calls a second", GRPC, &rates, f64::max),
        with_rivals("the shop on net/rpc: calls a second", NETRPC, &rates, f64::max),
        with_peers("the bridge: CPU of the client, µs", &[ProconsulBridge, ProconsulGrpc, Tonic], &clients),
        with_peers(
            "net/rpc: CPU for each call, µs",
            &[ProconsulRpc, Tarpc, RazorRpc, VoloThrift, GoNetrpc, RawTcp],
            &echo,
        ),
        with_peers("gRPC: CPU for each call, µs", &[ProconsulGrpc, Tonic, NtexGrpc, GrpcGo], &echo),
        with_peers("server's CPU under tonic's client, µs", &[ProconsulGrpcServer, Pajamax, Tonic], &servers),
        with_peers("net/rpc: an idle connection, kB", &[ProconsulRpc, Tarpc, RazorRpc, VoloThrift, GoNetrpc], &memory),
        with_peers("gRPC: an idle connection, kB", &[ProconsulGrpc, Tonic, NtexGrpc, GrpcGo], &memory),
        pairs("CPU of client/server, µs", cells, |all| [all.client, all.server]),
        pairs("page faults of client/server", cells, |all| all.page_faults),
        pairs("latency, p50/p99, µs", cells, |all| [all.p50, all.p99]),
    ]
}

/// Returns proconsul's CPU as a part of the peer's.
pub fn cpu_ratio(cell: &Cell, rivals: Rivals) -> Option<f64> {
    ratio(&select(cell, |all| all.both), rivals, f64::min)
}

/// Returns the label of a case that has a row in the chart.
pub fn headline_label(cell: &Cell) -> Option<String> {
    let job = match cell.case.message {
        _ if cell.case.has_tls => return None,
        Message::Shop(Job::Quiet) => return Some("a small record every 10 ms".to_owned()),
        Message::Shop(Job::Order) => "a small record",
        Message::Shop(Job::Orders) => "a reply of 200 records",
        Message::Shop(Job::Upload) if cell.case.shape.in_flight > 1 => "a request of 1 MiB",
        Message::Shop(Job::SharedUpload) => "1 MiB with shared_bytes",
        Message::Shop(Job::Chain) => "a chain of two calls",
        _ => return None,
    };
    Some(format!("{job}, {} in flight", cell.case.shape.in_flight))
}

/// Returns the README's table: the two rows of small records, and the upload.
fn headline(cells: &[Cell]) -> Table {
    let columns = ["gRPC ÷ tonic", "with mTLS", "service traits ÷ tarpc", "with mTLS"];
    let mut table = Table::new("CPU for each call", columns.map(String::from).into());
    for clear in cells.iter().filter(|cell| matches!(cell.case.message, Message::Shop(Job::Order | Job::Upload))) {
        let Some(label) = headline_label(clear) else { continue };
        let encrypted = cells.iter().find(|cell| cell.case == crate::Case { has_tls: true, ..clear.case });
        let ratios = |rivals| [cpu_ratio(clear, rivals), encrypted.and_then(|cell| cpu_ratio(cell, rivals))];
        table.push(&label, [GRPC, NETRPC].into_iter().flat_map(ratios).map(ratio_text).collect());
    }
    table
}

/// Returns a table with both configurations of one peer. `better` chooses the figure to divide by.
fn with_rivals(title: &'static str, rivals: Rivals, rows: &[Row], better: fn(f64, f64) -> f64) -> Table {
    let [_, _, peer] = rivals;
    let columns = vec!["proconsul".into(), format!("{peer}, defaults"), format!("{peer}, tuned"), "ratio".into()];
    let mut table = Table::new(title, columns);
    for (label, figures) in rows {
        let texts = rivals.map(|system| value_of(figures, system).copied().map(number).unwrap_or_default());
        table.push(label, texts.into_iter().chain([ratio_text(ratio(figures, rivals, better))]).collect());
    }
    table
}

/// Returns a table of costs with one column for each system, and the first system's ratios in parentheses.
fn with_peers(title: &'static str, systems: &[System], rows: &[Row]) -> Table {
    let mut table = Table::new(title, systems.iter().map(System::to_string).collect());
    for (label, figures) in rows {
        let Some(&ours) = value_of(figures, systems[0]) else { continue };
        let text = |&peer| best(figures, peer, f64::min).map(|cost| format!("{} ({:.2})", number(cost), ours / cost));
        let peers = systems[1..].iter().map(text).map(Option::unwrap_or_default);
        table.push(label, [number(ours)].into_iter().chain(peers).collect());
    }
    table
}

fn pairs(title: &'static str, cells: &[Cell], pair: fn(&Figures) -> [f64; 2]) -> Table {
    let systems = System::value_variants();
    let mut table = Table::new(title, systems.iter().map(System::to_string).collect());
    for cell in cells {
        let text = |&system| value_of(&cell.figures, system).map(|all| pair(all).map(number).join("/"));
        table.push(&cell.case.to_string(), systems.iter().map(text).map(Option::unwrap_or_default).collect());
    }
    table
}

fn select(cell: &Cell, figure: fn(&Figures) -> f64) -> Vec<(System, f64)> {
    cell.figures.iter().map(|(system, all)| (*system, figure(all))).collect()
}

fn ratio(figures: &[(System, f64)], [ours, _, peer]: Rivals, better: fn(f64, f64) -> f64) -> Option<f64> {
    Some(value_of(figures, ours)? / best(figures, peer, better)?)
}

/// Returns the best figure among the configurations of a peer.
fn best(figures: &[(System, f64)], peer: System, better: fn(f64, f64) -> f64) -> Option<f64> {
    figures.iter().filter(|(system, _)| system.tuned() == peer).map(|&(_, figure)| figure).reduce(better)
}

fn value_of<T>(values: &[(System, T)], wanted: System) -> Option<&T> {
    values.iter().find(|(system, _)| *system == wanted).map(|(_, value)| value)
}

fn ratio_text(ratio: Option<f64>) -> String {
    ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default()
}

/// Formats a figure with about three digits.
pub fn number(figure: f64) -> String {
    let decimals = usize::from(figure < 100.0) + usize::from(figure < 10.0);
    format!("{figure:.decimals$}")
}
