//! The type byte, which a client writes at the start of a connection to select a route.
use crate::{Route, routes::row_of};

/// Returns the byte that a client writes first to select `route`, or `None` if no type byte selects that route.
///
/// Send the byte in one write with the first bytes of the route's protocol, or set `TCP_NODELAY` first. Otherwise Nagle's algorithm can
/// delay the second write.
pub fn preamble(route: Route) -> Option<u8> {
    row_of(route).and_then(|row| row.byte)
}
