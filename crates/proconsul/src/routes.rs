//! `proconsul routes`: prints the route table of the server port.
use proconsul_mux::{TableRow, table};
use serde_json::{Value, json};

use crate::print;

pub(crate) fn run(json: bool) {
    if json {
        return print::value(&table().map(|row| json_row(&row)).collect(), true);
    }
    let cells = |row: TableRow| {
        let here = if is_served(&row) { "yes" } else { "-" };
        [row.label, &or_none(&row.byte), &or_none(row.alpn), &or_none(row.needs), here, row.leads_to]
            .map(str::to_owned)
            .to_vec()
    };
    print::table(&["ROUTE", "BYTE", "ALPN", "NEEDS", "SERVED HERE", "LEADS TO"], table().map(cells));
}

/// Row as JSON; missing values are `null`.
fn json_row(row: &TableRow) -> Value {
    json!({
        "route": row.label,
        "byte": row.row.byte,
        "alpn": row.row.alpn,
        "needs": (!row.needs.is_empty()).then_some(row.needs),
        "served": is_served(row),
        "leads_to": row.leads_to,
    })
}

/// Tells whether a server of this version serves the route.
fn is_served(row: &TableRow) -> bool {
    proconsul_server::internal::served_routes().any(|served| served == row.row)
}

fn or_none(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}
