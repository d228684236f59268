//! Converts a gossip member's network coordinate to the type that the catalog stores.
use proconsul_gossip::Coordinate;
use proconsul_structs::coordinate::Point;

/// Converts a member's coordinate.
pub fn point(of: Coordinate) -> Point {
    Point { vec: Some(of.vec), error: of.error, adjustment: of.adjustment, height: of.height }
}
