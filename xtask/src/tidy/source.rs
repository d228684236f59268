//! The limit on the length of a Rust file.
use anyhow::{Context, Result};

use super::{Checkout, Complaints, files};

/// Most lines of a source file. A longer file probably has more than one job.
const LINES_MAX: usize = 600;

/// Folder of generated files. Their length follows from their input and is not limited.
const GENERATED: &str = "/src/generated/";

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let mut complaints = Complaints::new();
    for file in checkout.files.iter().filter(|file| file.ends_with(".rs")) {
        let text = files::text(file)?.with_context(|| format!("{file} is not text"))?;
        let lines = text.lines().count();
        if lines > LINES_MAX && !file.contains(GENERATED) {
            complaints.push(format!("{file} has {lines} lines, more than {LINES_MAX}: has it one job?"));
        }
    }
    Ok(complaints)
}
