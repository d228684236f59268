//! Released items that others have superseded.
use std::time::Duration;

use crate::server::LINGERING_CLOSE_MAX;

/// Former name of [`LINGERING_CLOSE_MAX`].
#[deprecated(note = "renamed to `LINGERING_CLOSE_MAX`")]
pub const FAREWELL_MAX: Duration = LINGERING_CLOSE_MAX;
