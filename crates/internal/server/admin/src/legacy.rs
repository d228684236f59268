//! Superseded items, which stay for the programs that use them.
use std::time::Duration;

use crate::SNAPSHOT_INTERVAL;

/// Former name of [`SNAPSHOT_INTERVAL`].
#[deprecated(note = "renamed to `SNAPSHOT_INTERVAL`")]
pub const EVERY: Duration = SNAPSHOT_INTERVAL;
