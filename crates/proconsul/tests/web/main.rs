//! Tests of the admin page and of the web UI in a real browser.
//!
//! They need Chromium or Chrome on the machine, or the browser that `PROCONSUL_BROWSER` names.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod browser; // a headless browser, driven over a pipe
mod looks; // widths, contrast, names of elements
mod page; // one page in the browser
mod server; // the proconsul binary with an admin listener
mod ui; // the web UI
mod works; // calls counted, connections ended, names of peers shown as text

use std::{path::PathBuf, time::Duration};

use proconsul_tests::golden::server::binary_or;

/// Returns the binary under test.
fn binary() -> PathBuf {
    binary_or(env!("CARGO_BIN_EXE_proconsul")).expect("it has a path")
}

/// Maximum time of one step on a busy machine.
const PROMPTLY: Duration = Duration::from_secs(30);
