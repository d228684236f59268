//! Tables for people, JSON for programs.
use std::{
    io::{self, IsTerminal, Write},
    sync::atomic::{AtomicBool, Ordering},
};

use comfy_table::{Table, presets::NOTHING};
pub(crate) use proconsul_go_json::marshal as go_json;
use proconsul_server::CONSUL_VERSION;
use serde_json::{Value, json};

/// Set once a line could not be written.
static HAS_FAILED: AtomicBool = AtomicBool::new(false);

/// Returns true if output was lost, for example on a full disk. The output may have been the only copy of a new secret.
pub(crate) fn has_failed() -> bool {
    HAS_FAILED.load(Ordering::Relaxed)
}

/// Prints a value as JSON, one line for programs, several for people.
pub(crate) fn value(value: &Value, compact: bool) {
    line(&json(value, compact));
}

/// Formats a value as JSON, one line for programs, several for people.
pub(crate) fn json(value: &Value, compact: bool) -> String {
    if compact { format!("{value}") } else { format!("{value:#}") }
}

/// Prints one line.
pub(crate) fn line(text: &str) {
    let _ = try_line(text);
}

/// Prints one line; `false` if it could not be written. A closed pipe (`| head`) is not reported as an error.
pub(crate) fn try_line(text: &str) -> bool {
    let Err(error) = writeln!(io::stdout(), "{text}") else { return true };
    if error.kind() != io::ErrorKind::BrokenPipe {
        HAS_FAILED.store(true, Ordering::Relaxed);
        eprintln!("Error: failed to write the output: {error}");
    }
    false
}

/// Returns true if the output is a terminal that can be drawn on.
pub(crate) fn is_terminal() -> bool {
    io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Replaces characters of a peer's text that control a terminal or the direction of writing.
pub(crate) fn printable(text: &str) -> String {
    let is_harmful = |letter: char| {
        letter.is_control()
            || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    };
    text.chars().map(|letter| if is_harmful(letter) { '\u{fffd}' } else { letter }).collect()
}

/// Prints rows under a header.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    line(&aligned(header, rows));
}

/// Formats rows under a header, without white space at the ends of lines.
pub(crate) fn aligned(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(header);
    for row in rows {
        table.add_row(row);
    }
    table.trim_fmt()
}

/// Aligns rows in columns with two spaces between them.
pub(crate) fn columns(rows: &[Vec<String>]) -> String {
    spaced_columns(rows, 2, 0, u16::MAX)
}

/// Aligns rows in columns that are `gap` spaces apart, and at least `width_min` wide including the gap.
///
/// A cell of more than `padded_max` characters does not widen its column. It moves the rest of its row to the right.
pub(crate) fn spaced_columns(rows: &[Vec<String>], gap: usize, width_min: usize, padded_max: u16) -> String {
    let mut widths = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.len()), width_min.saturating_sub(gap));
        for (width, cell) in widths.iter_mut().zip(row) {
            let chars = cell.chars().count();
            if chars <= usize::from(padded_max) {
                *width = chars.max(*width);
            }
        }
    }
    let line = |row: &Vec<String>| {
        let cells: Vec<_> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        cells.join(&" ".repeat(gap)).trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Aligns a peer's texts under a header, as Consul's commands do.
pub(crate) fn columns_under<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows = rows.map(|row| row.map(|cell| printable(&cell)));
    columns(&std::iter::once(header.map(str::to_owned)).chain(rows).map(Vec::from).collect::<Vec<_>>())
}

/// Prints the version of proconsul, and the Consul version that it is compatible with.
pub(crate) fn version(json: bool) {
    let version = env!("CARGO_PKG_VERSION");
    if json {
        value(&json!({"version": version, "consul_version": CONSUL_VERSION}), true);
    } else {
        line(&format!("proconsul v{version} (compatible with Consul {CONSUL_VERSION})"));
    }
}
