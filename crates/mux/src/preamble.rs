//! Type byte that a client writes first.
use crate::{Route, routes::row_of};

/// Returns the byte that a client writes first to choose `route`; `None` when the route is reached by its ALPN name only. Write
/// it with the first bytes of the route's protocol, or turn Nagle's algorithm off before.
pub fn preamble(route: Route) -> Option<u8> {
    row_of(route).and_then(|row| row.byte)
}
