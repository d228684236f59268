//! Superseded items, which stay for the programs that use them.
#[cfg(feature = "driver")]
use std::time::Duration;

use crate::FOREIGN_PROTOCOL_BYTES;
#[cfg(feature = "driver")]
use crate::driver::{LINGERING_CLOSE_BYTES_MAX, LINGERING_CLOSE_MAX};

/// Former name of [`FOREIGN_PROTOCOL_BYTES`].
#[deprecated(note = "renamed to `FOREIGN_PROTOCOL_BYTES`")]
pub const STRAY_BYTES: usize = FOREIGN_PROTOCOL_BYTES;

// A re-export, as an alias of a type would not let programs import its variants.
#[doc(hidden)]
pub use crate::ForeignProtocol as Stray;

/// Former name of [`LINGERING_CLOSE_MAX`].
#[cfg(feature = "driver")]
#[deprecated(note = "renamed to `LINGERING_CLOSE_MAX`")]
pub const FAREWELL_MAX: Duration = LINGERING_CLOSE_MAX;

/// Former name of [`LINGERING_CLOSE_BYTES_MAX`].
#[cfg(feature = "driver")]
#[deprecated(note = "renamed to `LINGERING_CLOSE_BYTES_MAX`")]
pub const FAREWELL_BYTES_MAX: usize = LINGERING_CLOSE_BYTES_MAX;
