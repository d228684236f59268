//! Checks the code map in `ARCHITECTURE.md`: a row for every crate, in its family and with its layer, and no others. The short
//! map in `crates/README.md` names every folder.
use anyhow::{Context, Result};

use super::{
    Checkout, Complaints, files,
    layers::{crates, written},
};

/// Heading of the code map.
const HEADING: &str = "## Code map";

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let text = files::text("ARCHITECTURE.md")?.context("ARCHITECTURE.md is not text")?;
    let short_map = files::text("crates/README.md")?.context("crates/README.md is not text")?;
    let folders = checkout.files.iter().filter_map(|file| file.strip_prefix("crates/")?.strip_suffix("/Cargo.toml"));
    let unnamed = folders.filter(|folder| !short_map.contains(&format!("`{folder}`")));
    let unnamed = unnamed.map(|folder| format!("crates/README.md does not name `{folder}`"));
    Ok(compare(&rows(&text)).into_iter().chain(unnamed).collect())
}

/// A row of the map: family, layer, crate.
type Row = (String, String, String);

/// The rows of the tables under the heading. Each table follows the heading of its family, and has a layer, then a crate's name in backticks.
fn rows(text: &str) -> Vec<Row> {
    let mut family = "";
    text.lines()
        .skip_while(|line| line.trim_end() != HEADING)
        .skip(1)
        .take_while(|line| !line.starts_with("## "))
        .filter_map(|line| {
            family = line.strip_prefix("### ").unwrap_or(family);
            let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
            let layer = cells.next()?;
            let name = cells.next()?.strip_prefix('`')?.split('`').next()?;
            Some((family.to_owned(), layer.to_owned(), name.to_owned()))
        })
        .collect()
}

fn expected_rows() -> Vec<Row> {
    crates().map(|(name, family, layer)| (family.to_owned(), written(layer), name.to_owned())).collect()
}

fn compare(rows: &[Row]) -> Complaints {
    let expected = expected_rows();
    let missing = expected.iter().filter(|row| !rows.contains(row));
    let surplus = rows.iter().filter(|row| !expected.contains(row));
    missing
        .map(|(family, layer, name)| {
            format!("ARCHITECTURE.md has no row `| {layer} | `{name}` | … |` under \"### {family}\"")
        })
        .chain(surplus.map(|(family, layer, name)| {
            format!(
                "ARCHITECTURE.md has {name} in layer {layer} of the family {family}, and there is no such crate there"
            )
        }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(family: &str, layer: &str, name: &str) -> Row {
        (family.to_owned(), layer.to_owned(), name.to_owned())
    }

    #[test]
    fn the_map_is_the_tables_under_its_heading() {
        let text = "| 1 | `not-this` |\n## Code map\nWords.\n### x\n| layer | crate |\n|---|---|\n| 7 | `a` (the binary) | why |\n### y\n| – | `b` |\n## Next\n| 2 | `c` |\n";
        assert_eq!(rows(text), [row("x", "7", "a"), row("y", "–", "b")]);
    }

    #[test]
    fn a_crate_too_few_and_one_too_many_are_told() {
        let mut rows = expected_rows();
        assert_eq!(compare(&rows), Vec::<String>::new());
        rows.remove(0);
        assert_eq!(compare(&rows).len(), 1);
        rows.push(row("rpc", "3", "proconsul-gone"));
        assert_eq!(compare(&rows).len(), 2);
        rows[0].0 = "server".to_owned();
        assert_eq!(compare(&rows).len(), 4, "a crate in another family");
    }
}
