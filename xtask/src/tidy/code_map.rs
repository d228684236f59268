//! The map in `crates/README.md`, which gives each crate its family and its layer. This rule compares its rows with the workspace.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{Checkout, Complaints, files};
use crate::metadata::Package;

pub(super) const PAGE: &str = "crates/README.md";

/// Heading of the map. Each table below it has the name of a family as its heading.
const HEADING: &str = "## The map";

/// The heading of the first table, and the family of its crates.
const SIX_PARTS: (&str, &str) = ("The six parts, and xtask", "rpc");

/// The folders of the crates for tests and tools, which have no layer.
const TOOL_FOLDERS: [&str; 2] = ["tests", "xtask"];

/// A crate's row.
#[derive(Debug, PartialEq)]
pub(super) struct Row {
    /// The target of its link, relative to the workspace's folder.
    folder: PathBuf,
    family: String,
    layer: Option<u8>,
    is_bold: bool,
}

/// A package with its place in the map.
pub(super) struct Crate<'c> {
    pub(super) package: &'c Package,
    pub(super) family: &'c str,
    /// `None` for tests and tools: they may use every crate, and no other crate may use them.
    pub(super) layer: Option<u8>,
}

pub(super) fn read() -> Result<Vec<Row>> {
    Ok(rows(&files::text(PAGE)?.with_context(|| format!("{PAGE} is not text"))?))
}

/// Returns the packages that have a row.
pub(super) fn crates(checkout: &Checkout) -> Vec<Crate<'_>> {
    let place = |package| {
        let row = checkout.map.iter().find(|row| is_row_of(row, package))?;
        Some(Crate { package, family: &row.family, layer: row.layer })
    };
    checkout.members.iter().filter_map(place).collect()
}

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    Ok(compare(&checkout.map, &checkout.members))
}

fn is_row_of(row: &Row, package: &Package) -> bool {
    row.folder == package.folder
}

/// Returns the rows of the tables under the heading. Each begins with a link to a crate's folder, and its layer.
fn rows(text: &str) -> Vec<Row> {
    let mut table = "";
    text.lines()
        .skip_while(|line| line.trim_end() != HEADING)
        .skip(1)
        .take_while(|line| !line.starts_with("## "))
        .filter_map(|line| {
            table = line.strip_prefix("### ").unwrap_or(table);
            let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
            let link = cells.next()?.split_once("](")?.1.split(')').next()?;
            Some(Row {
                folder: link.strip_prefix("../").map_or_else(|| Path::new("crates").join(link), PathBuf::from),
                family: if table == SIX_PARTS.0 { SIX_PARTS.1 } else { table }.to_owned(),
                layer: cells.next()?.parse().ok(),
                is_bold: line.starts_with("| **"),
            })
        })
        .collect()
}

fn compare(rows: &[Row], members: &[Package]) -> Complaints {
    let unknown = rows.iter().filter(|row| !members.iter().any(|package| is_row_of(row, package)));
    let unknown = unknown.map(|row| format!("{PAGE} has a row for {}, which is no crate", row.folder.display()));
    let wrong =
        members.iter().filter_map(|package| Some(format!("{PAGE}: {} {}", package.name, fault(rows, package)?)));
    unknown.chain(wrong).collect()
}

fn fault(rows: &[Row], package: &Package) -> Option<&'static str> {
    let [row] = Vec::from_iter(rows.iter().filter(|row| is_row_of(row, package)))[..] else {
        return Some("needs exactly one row, which links to its folder");
    };
    if package.folder.strip_prefix("crates/internal").is_ok_and(|below| !below.starts_with(&row.family)) {
        return Some("must stand in the table of the family that its folder names");
    }
    if row.is_bold != package.is_supported() {
        return Some("must be bold exactly if its folder makes it supported");
    }
    let is_tool = TOOL_FOLDERS.iter().any(|folder| package.folder.starts_with(folder));
    (is_tool == row.layer.is_some()).then_some("needs a number as its layer, or `–` if it serves tests or xtask")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(folder: &str, family: &str, layer: Option<u8>) -> Row {
        Row { folder: folder.into(), family: family.into(), layer, is_bold: false }
    }

    #[test]
    fn the_map_is_the_tables_under_its_heading() {
        let text = "| [`no`](no) | 1 |\n## The map\nWords.\n### The six parts, and xtask\n| crate | layer |\n|---|---|\n\
                    | **[`a`](a)** | 7 | why |\n### y\n| [`b`](../tests/b) | – |\n## Next\n| [`c`](c) | 2 |\n";
        assert_eq!(rows(text), [Row { is_bold: true, ..row("crates/a", "rpc", Some(7)) }, row("tests/b", "y", None)]);
    }

    #[test]
    fn a_missing_repeated_misplaced_or_unknown_row_is_reported() {
        let (inner, tool) = ("crates/internal/rpc/a", "tests/b");
        let members = [inner, tool].map(|folder| Package { folder: folder.into(), ..Package::default() });
        let complaints = |rows: &[(&str, &str, Option<u8>)]| {
            compare(&Vec::from_iter(rows.iter().map(|(folder, family, layer)| row(folder, family, *layer))), &members)
                .len()
        };
        let (first, second) = ((inner, "rpc", Some(1)), (tool, "tests", None));
        assert_eq!(complaints(&[first, second]), 0);
        assert_eq!(complaints(&[first]), 1);
        assert_eq!(complaints(&[first, second, second]), 1);
        assert_eq!(complaints(&[first, second, ("crates/c", "rpc", Some(1))]), 1);
        assert_eq!(complaints(&[(inner, "server", Some(1)), second]), 1);
        assert_eq!(complaints(&[(inner, "rpc", None), (tool, "tests", Some(1))]), 2);
        assert!(fault(&[Row { is_bold: true, ..row(inner, "rpc", Some(1)) }], &members[0]).is_some());
    }
}
