//! Network coordinates of the pools, as the catalog and its methods have them.
use proconsul_gossip::Coordinate;
use proconsul_structs::coordinate::Point;

/// Converts a member's coordinate.
pub fn point(of: Coordinate) -> Point {
    Point { vec: Some(of.vec), error: of.error, adjustment: of.adjustment, height: of.height }
}
