//! Superseded items, which stay for the programs that use them.
use std::time::SystemTime;

use rustls::{CommonState, Error};

use crate::check_resumed;

/// Former name of [`check_resumed`].
///
/// # Errors
/// As [`check_resumed`].
#[deprecated(note = "renamed to `check_resumed`")]
pub fn still_good(session: &CommonState, now: SystemTime) -> Result<(), Error> {
    check_resumed(session, now)
}
