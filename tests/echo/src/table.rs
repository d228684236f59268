//! Markdown tables, and their places in the project's pages.
use std::{fmt, fs, path::Path};

use anyhow::{Context, Result};

/// The pages that show results, from the root of the repository.
const PAGES: [&str; 2] = ["README.md", "docs/performance.md"];

pub struct Table {
    title: &'static str,
    columns: Vec<String>,
    rows: Vec<(String, Vec<String>)>,
}

impl Table {
    pub fn new(title: &'static str, columns: Vec<String>) -> Self {
        Self { title, columns, rows: Vec::new() }
    }

    /// Adds a row with a cell for each column, unless all cells are empty.
    pub fn push(&mut self, label: &str, cells: Vec<String>) {
        if cells.iter().any(|cell| !cell.is_empty()) {
            self.rows.push((label.to_owned(), cells));
        }
    }
}

/// Leaves out empty columns.
impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_filled = |column: &usize| self.rows.iter().any(|(_, cells)| !cells[*column].is_empty());
        let filled: Vec<usize> = (0..self.columns.len()).filter(is_filled).collect();
        let line = |cells: &[String]| filled.iter().map(|&column| &*cells[column]).collect::<Vec<_>>().join(" | ");
        write!(f, "| {} | {} |\n|---|{}", self.title, line(&self.columns), "--:|".repeat(filled.len()))?;
        self.rows.iter().try_for_each(|(label, cells)| write!(f, "\n| {label} | {} |", line(cells)))
    }
}

/// Prints the tables that have rows. In the pages of `checkout`, they replace the tables with the same titles.
pub fn publish(mut tables: Vec<Table>, checkout: Option<&Path>) -> Result<()> {
    tables.retain(|table| !table.rows.is_empty());
    tables.iter().for_each(|table| println!("{table}\n"));
    let renew = |paragraph: &str| {
        let table = tables.iter().find(|table| paragraph.starts_with(&format!("| {} |", table.title)));
        table.map_or_else(|| paragraph.to_owned(), Table::to_string)
    };
    for page in checkout.iter().flat_map(|root| PAGES.map(|page| root.join(page))) {
        let text = fs::read_to_string(&page)
            .with_context(|| format!("{} cannot be read: give --write the root of the repository", page.display()))?;
        fs::write(page, text.trim_end().split("\n\n").map(renew).collect::<Vec<_>>().join("\n\n") + "\n")?;
    }
    Ok(())
}
