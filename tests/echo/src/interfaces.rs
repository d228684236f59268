//! Measures each kind of value and each other interface beside one peer.
use anyhow::Result;
use clap::ValueEnum;
use echo_peers::{
    interfaces::{
        Call::{self, *},
        Exchange,
    },
    message::Message,
    values::Kind,
};

use crate::{
    Options,
    System::{self, *},
    measure::{self, RUNS, median},
    report::number,
    table::Table,
};

/// The small and the large input: entries of a record, and bytes on a new connection.
const ENTRIES: [usize; 2] = [2, 500];
const BYTES: [usize; 2] = [100, 256 << 10];

#[derive(Clone, Copy, PartialEq, Eq)]
enum With {
    Nothing,
    Gzip,
    Tls,
}

const INTERFACES: [(&str, [System; 2], Call, With); 16] = [
    ("a trait's stream", [ProconsulRpc, Tonic], ServerStream, With::Nothing),
    ("a trait's upload", [ProconsulRpc, Tonic], ClientStream, With::Nothing),
    ("gRPC, unary", [ProconsulGrpc, Tonic], Unary, With::Nothing),
    ("gRPC, server stream", [ProconsulGrpc, Tonic], ServerStream, With::Nothing),
    ("gRPC, client stream", [ProconsulGrpc, Tonic], ClientStream, With::Nothing),
    ("gRPC, bidirectional", [ProconsulGrpc, Tonic], BidiStream, With::Nothing),
    ("gzip, unary", [ProconsulGrpc, Tonic], Unary, With::Gzip),
    ("gzip, server stream", [ProconsulGrpc, Tonic], ServerStream, With::Gzip),
    ("gzip, client stream", [ProconsulGrpc, Tonic], ClientStream, With::Gzip),
    ("gzip, bidirectional", [ProconsulGrpc, Tonic], BidiStream, With::Gzip),
    ("`netrpc` alone", [ProconsulNetrpc, GoMsgpack], Unary, With::Nothing),
    ("the router's `Client`", [ProconsulRouter, GoMsgpack], Unary, With::Nothing),
    ("new connection, `Port`", [ProconsulPort, RawTcp], NewConnection, With::Nothing),
    ("new connection, `Port`, mTLS", [ProconsulPort, RawTcp], NewConnection, With::Tls),
    ("new client, gRPC", [ProconsulGrpc, Tonic], NewClient, With::Nothing),
    ("new client, trait", [ProconsulRpc, Tarpc], NewClient, With::Nothing),
];

/// Measures the rows whose labels contain one of the `filters`, or all rows.
pub fn measure(options: &Options, filters: &[String]) -> Result<Table> {
    measure::build_go()?;
    let values = Kind::value_variants().iter();
    let values = values.map(|&kind| (kind.label(), [ProconsulRpc, Tarpc], vec![Message::Value(kind)], false));
    let interfaces = INTERFACES.map(|(label, systems, call, with)| {
        let sizes = if call == NewConnection { BYTES } else { ENTRIES };
        let messages = sizes.map(|size| Message::Other(Exchange { call, size, has_gzip: with == With::Gzip }));
        (label, systems, messages.into(), with == With::Tls)
    });
    let columns = ["peer", "µs", "ratio", "large, µs", "ratio"];
    let mut table = Table::new("CPU of proconsul for each call", columns.map(String::from).into());
    for (label, systems, messages, has_tls) in values.chain(interfaces) {
        if !filters.is_empty() && !filters.iter().any(|filter| label.contains(filter)) {
            continue;
        }
        let mut cells = vec![systems[1].to_string()];
        for case in messages.into_iter().flat_map(|message| options.cases_of(message, has_tls)) {
            eprintln!("{label}: {case}");
            let (mut costs, mut ratios) = (Vec::new(), Vec::new());
            for _ in 0..RUNS {
                let figures = measure::cell(options, &systems, case)?.figures;
                costs.push(figures[0].1.both);
                ratios.push(figures[0].1.both / figures[1].1.both);
            }
            cells.extend([number(median(costs)), format!("{:.2}", median(ratios))]);
        }
        cells.resize(columns.len(), String::new());
        table.push(label, cells);
    }
    Ok(table)
}
