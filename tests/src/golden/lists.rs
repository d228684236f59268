//! The intended deviations from the recordings: `DEVIATIONS.md`.
use std::{fs, path::Path};

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Behaviour of proconsul in place of the recorded one.
#[derive(Clone, Debug, PartialEq)]
pub enum Ours {
    /// The case is not run.
    Skipped,
    /// The outcome differs, in a way that varies.
    Differs,
    /// The outcome is this value.
    Is(Value),
}

/// One line of `DEVIATIONS.md`.
#[derive(Clone, Debug, PartialEq)]
pub struct Deviation {
    /// The case's name.
    pub case: String,
    /// The step that differs, counted from 0; unused when the case is skipped.
    pub step: usize,
    /// Behaviour of proconsul.
    pub ours: Ours,
    /// Reason for an operator to prefer it.
    pub why: String,
}

/// Reads the deviations: the rows of the table whose head is `| case | step | ours | why |`.
///
/// # Errors
/// The file is missing, or a row is malformed.
pub fn load_deviations(path: &Path) -> Result<Vec<Deviation>> {
    let text = fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    parse_deviations(&text).with_context(|| format!("parsing {}", path.display()))
}

fn parse_deviations(text: &str) -> Result<Vec<Deviation>> {
    let rows = text.lines().skip_while(|line| *line != "| case | step | ours | why |").skip(2);
    rows.take_while(|line| line.starts_with('|')).map(parse_row).collect()
}

fn parse_row(line: &str) -> Result<Deviation> {
    let inner = line.trim_matches('|').replace("\\|", "\u{0}");
    let cells: Vec<_> = inner.split('|').map(|cell| cell.trim().replace('\u{0}', "|")).collect();
    let [case, step, ours, why] = cells.as_slice() else { bail!("not four cells: {line}") };
    anyhow::ensure!(!why.is_empty(), "no reason: {line}");
    let ours = match ours.as_str() {
        "skipped" => Ours::Skipped,
        "differs" => Ours::Differs,
        json => {
            Ours::Is(serde_json::from_str(json.trim_matches('`')).with_context(|| format!("ours is no JSON: {line}"))?)
        }
    };
    let step = match &ours {
        Ours::Skipped => 0,
        _ => step.parse().with_context(|| format!("no step: {line}"))?,
    };
    Ok(Deviation { case: case.trim_matches('`').into(), step, ours, why: why.clone() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn deviations_are_rows_of_one_table() {
        let text = "# T\n\n| a | b |\n|---|---|\n| x | y |\n\n| case | step | ours | why |\n|---|---|---|---|\n\
                    | `a/b` | 3 | `{\"error\":\"x\\|y\"}` | safer |\n| `a/c` | 1 | differs | smaller |\n| `a/d` | | skipped | gone |\n\nend\n";
        let seen = parse_deviations(text).unwrap();
        assert_eq!(seen[0].ours, Ours::Is(json!({"error": "x|y"})));
        let others: Vec<_> = seen.iter().map(|row| (row.case.as_str(), row.step)).collect();
        assert_eq!(others, [("a/b", 3), ("a/c", 1), ("a/d", 0)]);
        assert!(parse_row("| a | 1 | differs | |").is_err(), "without a reason");
        assert!(parse_row("| a | | differs | why |").is_err(), "without a step");
    }

    #[test]
    fn the_projects_own_list_is_readable() {
        let dir = crate::golden::case::project_golden_dir();
        load_deviations(&dir.join("DEVIATIONS.md")).unwrap();
    }
}
