//! Lines and columns, as Consul's commands print them.
use std::io::{self, Write};

use anyhow::{Context, Result};

use crate::print::printable;

/// Prints any bytes and a line feed. A full disk is an error, since the output may be a backup; a closed pipe (`| head`) is none.
pub(super) fn line(content: impl AsRef<[u8]>) -> Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(content.as_ref()).and_then(|()| out.write_all(b"\n")) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.context("Error writing the output"),
    }
}

/// Aligns a peer's texts in columns that are `gap` spaces apart. The spaces in front of an empty last cell stay.
pub(super) fn aligned(rows: &[Vec<String>], gap: usize) -> String {
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let columns = rows.first().map_or(0, Vec::len);
    let widths: Vec<usize> =
        (0..columns).map(|column| if column + 1 == columns { 0 } else { width(column).unwrap_or(0) + gap }).collect();
    let padded =
        |(cell, width): (&String, &usize)| printable(cell) + &" ".repeat(width.saturating_sub(cell.chars().count()));
    rows.iter().map(|row| row.iter().zip(&widths).map(padded).collect::<String>()).collect::<Vec<_>>().join("\n")
}
