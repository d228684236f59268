//! Checks the map in `crates/README.md`: one row for every crate, in its family, with its layer and its kind of API.
use anyhow::{Context, Result};

use super::{
    Checkout, Complaints, files,
    layers::{crates, written},
};
use crate::metadata::Package;

const PAGE: &str = "crates/README.md";

/// Heading of the map.
const HEADING: &str = "## The map";

/// Heading of the map's first table, and the crates that stand there instead of in their family's table.
const FIRST_TABLE: &str = "The six parts, and xtask";
const FIRST_CRATES: [&str; 7] = [
    "proconsul-mux",
    "proconsul-netrpc",
    "proconsul-router",
    "proconsul-proto",
    "proconsul-proto-public",
    "proconsul-client",
    "xtask",
];

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let text = files::text(PAGE)?.with_context(|| format!("{PAGE} is not text"))?;
    Ok(compare(&rows(&text), &expected_rows(&checkout.members)))
}

#[derive(Clone, Debug, PartialEq)]
struct Row {
    /// Heading of its table.
    table: String,
    name: String,
    /// `supported` or `internal`.
    api: String,
    layer: String,
}

/// Returns the rows of the tables under the heading. Each begins with a crate's name in backticks, its API and its layer.
fn rows(text: &str) -> Vec<Row> {
    let mut table = "";
    text.lines()
        .skip_while(|line| line.trim_end() != HEADING)
        .skip(1)
        .take_while(|line| !line.starts_with("## "))
        .filter_map(|line| {
            table = line.strip_prefix("### ").unwrap_or(table);
            let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
            let name = cells.next()?.split('`').nth(1)?;
            let (api, layer) = (cells.next()?.trim_matches('*'), cells.next()?);
            Some(Row { table: table.into(), name: name.into(), api: api.into(), layer: layer.into() })
        })
        .collect()
}

fn expected_rows(members: &[Package]) -> Vec<Row> {
    let row = |(name, family, layer): (&str, &str, _)| Row {
        table: if FIRST_CRATES.contains(&name) { FIRST_TABLE } else { family }.into(),
        name: name.into(),
        api: members.iter().find(|package| package.name == name).map(|package| package.api.clone()).unwrap_or_default(),
        layer: written(layer),
    };
    crates().map(row).collect()
}

fn compare(rows: &[Row], expected: &[Row]) -> Complaints {
    let shown =
        |Row { table, name, api, layer }: &Row| format!("`| `{name}` | {api} | {layer} | … |` under \"### {table}\"");
    let missing =
        expected.iter().filter(|row| !rows.contains(row)).map(|row| format!("{PAGE} has no row {}", shown(row)));
    let surplus = rows.iter().enumerate().filter(|(at, row)| !expected.contains(row) || rows[..*at].contains(row));
    let surplus = surplus.map(|(_, row)| format!("{PAGE} has a wrong or repeated row {}", shown(row)));
    let begins_elsewhere = rows.first().filter(|row| row.table != FIRST_TABLE);
    missing
        .chain(surplus)
        .chain(begins_elsewhere.map(|_| format!("{PAGE} must begin its map with \"### {FIRST_TABLE}\"")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(table: &str, name: &str, api: &str, layer: &str) -> Row {
        Row { table: table.into(), name: name.into(), api: api.into(), layer: layer.into() }
    }

    #[test]
    fn the_map_is_the_tables_under_its_heading() {
        let text = "| `not-this` | internal | 1 |\n## The map\nWords.\n### x\n| crate | API | layer |\n|---|---|---|\n\
                    | [`a`](a) (the binary) | **supported** | 7 | why |\n### y\n| `b` | internal | – |\n## Next\n| `c` | internal | 2 |\n";
        assert_eq!(rows(text), [row("x", "a", "supported", "7"), row("y", "b", "internal", "–")]);
    }

    #[test]
    fn a_missing_wrong_repeated_or_misplaced_row_is_reported() {
        let [first, second] = [row(FIRST_TABLE, "a", "supported", "4"), row("rpc", "b", "internal", "3")];
        let complaints = |rows: &[&Row]| {
            compare(&Vec::from_iter(rows.iter().copied().cloned()), &[first.clone(), second.clone()]).len()
        };
        assert_eq!(complaints(&[&first, &second]), 0);
        assert_eq!(complaints(&[&first]), 1);
        assert_eq!(complaints(&[&first, &second, &second]), 1);
        assert_eq!(complaints(&[&second, &first]), 1);
        assert_eq!(complaints(&[&first, &row("rpc", "b", "supported", "3")]), 2);
        assert_eq!(complaints(&[&first, &row("server", "b", "internal", "3")]), 2);
    }
}
