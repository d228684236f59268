//! Prints the results as Markdown.
use echo_peers::{message::Message, shop::Job};

use crate::{
    System::{self, *},
    measure::{Cell, Figures, Results},
};

/// Each RPC system of proconsul, and the tuned peer that its instructions are compared with.
pub const RIVALS: [[System; 2]; 2] = [[ProconsulGrpc, Tonic], [ProconsulRpc, Tarpc]];

pub fn print(results: &Results) {
    println!("In parentheses: the first figure of the row, divided by this one.\n");
    let table = |title, systems, is_row: fn(Message) -> bool, figure: fn(&Figures) -> f64| {
        let row = |cell: &Cell| {
            (cell.case.to_string(), cell.figures.iter().map(|(system, all)| (*system, figure(all))).collect())
        };
        print_comparison(
            title,
            systems,
            results.cells.iter().filter(|cell| is_row(cell.case.message)).map(row).collect(),
        );
    };
    let both = |figures: &Figures| figures.both;
    let rate = |figures: &Figures| figures.calls_per_second;
    let is_shop = |message| matches!(message, Message::Shop(job) if !job.computes());
    let computes = |message| message == Message::Shop(Job::Compute);
    let is_echo = |message| !matches!(message, Message::Shop(_));
    let (grpc, netrpc) = (&[ProconsulGrpc, TonicDefault, Tonic][..], &[ProconsulRpc, TarpcDefault, Tarpc][..]);
    table("the shop on gRPC: CPU for each call, µs", grpc, is_shop, both);
    table("the shop on net/rpc: CPU for each call, µs", netrpc, is_shop, both);
    RIVALS.into_iter().for_each(|rivals| print_instructions(&results.cells, rivals));
    let is_beside = |message| message == Message::Shop(Job::Beside);
    table("gRPC: p99 of an order beside a handler that computes, µs", grpc, is_beside, |figures| figures.p99);
    table("net/rpc: p99 of an order beside a handler that computes, µs", netrpc, is_beside, |figures| figures.p99);
    table("the shop on gRPC: calls a second", grpc, computes, rate);
    table("the shop on net/rpc: calls a second", netrpc, computes, rate);
    table(
        "the shop through the bridge: CPU of the client, µs",
        &[ProconsulBridge, ProconsulGrpc, Tonic],
        is_shop,
        |figures| figures.client,
    );
    table("net/rpc: CPU for each call, µs", &[ProconsulRpc, Tarpc, VoloThrift, Tonic, GoNetrpc, RawTcp], is_echo, both);
    table("gRPC: CPU for each call, µs", &[ProconsulGrpc, Tonic, GrpcGo], is_echo, both);
    table("server's CPU under tonic's client, µs", &[ProconsulGrpcServer, Pajamax, Tonic], is_echo, |figures| {
        figures.server
    });

    let memory = |title, systems| {
        let server = results.memory.iter().map(|row| (row.system, row.server / 1000.0)).collect();
        let client = results.memory.iter().map(|row| (row.system, row.client / 1000.0)).collect();
        print_comparison(title, systems, vec![("server".into(), server), ("client".into(), client)]);
    };
    memory("net/rpc: an idle connection, kB", &[ProconsulRpc, Tarpc, VoloThrift, GoNetrpc]);
    memory("gRPC: an idle connection, kB", &[ProconsulGrpc, Tonic, GrpcGo]);

    print_pairs("CPU of client/server, µs", &results.cells, |figures| [figures.client, figures.server]);
    print_pairs("latency, p50/p99, µs", &results.cells, |figures| [figures.p50, figures.p99]);
}

/// Prints instructions beside CPU, for the rows that have both.
fn print_instructions(cells: &[Cell], [ours, peer]: [System; 2]) {
    let compared = |ours: f64, peer: f64| format!("{} | {} | {:.2}", number(ours), number(peer), ours / peer);
    let row = |cell: &Cell| {
        let cpu = |system| Some(value_of(&cell.figures, system)?.both);
        let thousands = |system| Some(value_of(&cell.instructions, system)? / 1000.0);
        let (cpu, counts) = (compared(cpu(ours)?, cpu(peer)?), compared(thousands(ours)?, thousands(peer)?));
        Some(format!("| {} | {cpu} | {counts} |\n", cell.case))
    };
    let rows: String = cells.iter().filter_map(row).collect();
    if !rows.is_empty() {
        println!("| the shop on {ours} | CPU, µs | {peer} | ratio | thousands of instructions | {peer} | ratio |");
        println!("|---|{}\n{rows}", "--:|".repeat(6));
    }
}

/// A label, and a value for each system that was measured.
type Row<T> = (String, Vec<(System, T)>);

pub fn value_of<T>(values: &[(System, T)], wanted: System) -> Option<&T> {
    values.iter().find(|(system, _)| *system == wanted).map(|(_, value)| value)
}

/// Prints the rows in which the first system was measured, with its ratio to each other system.
fn print_comparison(title: &str, systems: &[System], rows: Vec<Row<f64>>) {
    let compare = |(label, figures): Row<f64>| {
        let first = *value_of(&figures, systems[0])?;
        let text = |(system, figure): (System, f64)| {
            let ratio = if system == systems[0] { String::new() } else { format!(" ({:.2})", first / figure) };
            (system, number(figure) + &ratio)
        };
        Some((label, figures.into_iter().map(text).collect()))
    };
    print_table(title, systems, rows.into_iter().filter_map(compare).collect());
}

fn print_pairs(title: &str, cells: &[Cell], pair: fn(&Figures) -> [f64; 2]) {
    let text = |(system, figures): &(System, Figures)| (*system, pair(figures).map(number).join("/"));
    let rows = cells.iter().map(|cell| (cell.case.to_string(), cell.figures.iter().map(text).collect()));
    print_table(title, clap::ValueEnum::value_variants(), rows.collect());
}

/// Prints a table without its empty columns.
fn print_table(title: &str, systems: &[System], rows: Vec<Row<String>>) {
    if rows.is_empty() {
        return;
    }
    let is_measured = |system: &System| rows.iter().any(|(_, texts)| value_of(texts, *system).is_some());
    let columns: Vec<System> = systems.iter().copied().filter(is_measured).collect();
    let names: Vec<String> = columns.iter().map(System::to_string).collect();
    println!("| {title} | {} |\n|---|{}", names.join(" | "), "--:|".repeat(columns.len()));
    for (label, texts) in &rows {
        let texts: Vec<&str> =
            columns.iter().map(|system| value_of(texts, *system).map_or("", String::as_str)).collect();
        println!("| {label} | {} |", texts.join(" | "));
    }
    println!();
}

/// Formats a figure with about three digits.
fn number(figure: f64) -> String {
    let decimals = usize::from(figure < 100.0) + usize::from(figure < 10.0);
    format!("{figure:.decimals$}")
}
