//! From a reader's rate to a window's size.
use std::time::Duration;

use crate::WINDOW_BYTES_MAX;

/// Round trips of data for which a resized window has room. A window is reopened by halves, so it needs two.
const ROUND_TRIPS_PER_WINDOW: u64 = 4;
/// Largest factor of one step of growth. Data that was buffered on its way is read faster than the link delivers.
const GROWTH_MAX: u64 = 4;

/// Returns the bytes that arrive in one round trip at the rate of `bytes` in the `elapsed` time.
pub(crate) fn per_round_trip(bytes: u32, elapsed: Duration, round_trip: Duration) -> u64 {
    (u128::from(bytes) * round_trip.as_micros() / elapsed.as_micros().max(1)) as u64
}

/// Returns the new size of a window whose reader has read `bytes` in the `elapsed` time.
///
/// The window grows if that rate uses it up within 2.5 round trips. A sender that is held back by the window may send
/// only half of it in each round trip, so a limit of exactly two would never be met. It shrinks beyond 8 round trips.
pub(crate) fn resized(size: u32, bytes: u32, elapsed: Duration, round_trip: Duration) -> u32 {
    let per_round_trip = per_round_trip(bytes, elapsed, round_trip);
    let is_limiting = 5 * per_round_trip >= 2 * u64::from(size);
    let is_oversized = 8 * per_round_trip < u64::from(size);
    if !is_limiting && !is_oversized {
        return size;
    }
    (ROUND_TRIPS_PER_WINDOW * per_round_trip).min(GROWTH_MAX * u64::from(size)).min(WINDOW_BYTES_MAX.into()) as u32
}
