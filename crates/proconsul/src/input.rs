//! Texts that commands take from a file, from the standard input or from a flag.
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use anyhow::{Context, Result, ensure};

/// Longest text that is read.
const TEXT_BYTES_MAX: u64 = 16 << 20;

/// Reads a file, or the standard input for `-`.
pub(crate) fn file_or_stdin(path: &Path) -> Result<String> {
    if path == Path::new("-") {
        return bounded(io::stdin()).context("failed to read the standard input");
    }
    File::open(path).map_err(Into::into).and_then(bounded).with_context(|| format!("failed to read {}", path.display()))
}

/// Reads the file behind `@`, or the standard input for `-`. Any other value is the text itself.
pub(crate) fn inline_or_file(value: &str) -> Result<String> {
    match value.strip_prefix('@').or((value == "-").then_some(value)) {
        Some(path) => file_or_stdin(Path::new(path)),
        None => Ok(value.to_owned()),
    }
}

fn bounded(source: impl Read) -> Result<String> {
    let text = io::read_to_string(source.take(TEXT_BYTES_MAX + 1))?;
    ensure!(text.len() as u64 <= TEXT_BYTES_MAX, "it has more than {} MiB", TEXT_BYTES_MAX >> 20);
    Ok(text)
}
