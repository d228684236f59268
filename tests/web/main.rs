//! Tests of the admin page and of the web UI in a real browser.
//!
//! They need Chromium or Chrome on the machine, or the browser that `PROCONSUL_BROWSER` names. Without one, the tests are skipped;
//! with `PROCONSUL_REQUIRE_BROWSER=1`, as on the build machine, they fail.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod browser; // a headless browser, driven over a pipe
mod looks; // widths, contrast, names of elements
mod page; // one page in the browser
mod server; // the proconsul binary with an admin listener
mod ui; // the web UI
mod works; // calls counted, connections ended, names of peers shown as text

use std::time::Duration;

/// Maximum time of one step on a busy machine.
const PROMPTLY: Duration = Duration::from_secs(30);
