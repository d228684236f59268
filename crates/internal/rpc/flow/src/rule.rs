//! Computes a window's size from the rate at which its reader consumes data.
use std::time::Duration;

use crate::WINDOW_BYTES_MAX;

/// Number of round trips of data that a resized window holds. Two is the minimum, because a window update is sent only
/// after half of the window has been consumed.
const ROUND_TRIPS_PER_WINDOW: u64 = 4;
/// Largest factor by which a window grows in one step. A sample can overestimate the link, because data that was
/// buffered on its way is read faster than the link delivers it.
const GROWTH_MAX: u64 = 4;

/// Returns the bytes that arrive in one round trip at the rate of `bytes` in the `elapsed` time.
pub(crate) fn per_round_trip(bytes: u32, elapsed: Duration, round_trip: Duration) -> u64 {
    (u128::from(bytes) * round_trip.as_micros() / elapsed.as_micros().max(1)) as u64
}

/// Returns the new size of a window whose reader has read `bytes` in the `elapsed` time.
///
/// The window grows if that rate would consume it within 2.5 round trips. The threshold is above two because a sender
/// that is limited by the window may send only half of it in each round trip, and so would never reach a threshold of
/// exactly two. The window shrinks if it would last for more than 8 round trips.
pub(crate) fn resized(size: u32, bytes: u32, elapsed: Duration, round_trip: Duration) -> u32 {
    // The bytes per round trip estimate the link's bandwidth-delay product.
    let per_round_trip = per_round_trip(bytes, elapsed, round_trip);
    let is_limiting = 5 * per_round_trip >= 2 * u64::from(size);
    let is_oversized = 8 * per_round_trip < u64::from(size);
    if !is_limiting && !is_oversized {
        return size;
    }
    (ROUND_TRIPS_PER_WINDOW * per_round_trip).min(GROWTH_MAX * u64::from(size)).min(WINDOW_BYTES_MAX.into()) as u32
}
