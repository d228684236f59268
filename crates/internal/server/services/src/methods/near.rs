//! Sorts answers by network distance.
//!
//! Source: `rtt.go`, `librtt`; golden facts `distance`.
use std::cmp::Ordering;

use proconsul_msgpack::GoStr;
use proconsul_state::Snapshot;
use proconsul_structs::{
    coordinate::{Coordinate, Point},
    query::QuerySource,
};

use crate::View;

/// Sorts a list by its distance from the query's source, nearest first. `node_of` returns an item's node and the peer that it was
/// imported from. Imported nodes and nodes without coordinates come last. Items at the same or an unknown distance keep their
/// order.
///
/// Leaves the list as it is if the source has no node, is in another datacenter, or has no coordinates. A blocking query is not
/// woken when nodes move and the order changes.
pub(crate) fn sort_near<T>(
    View { context, at, .. }: View<'_>,
    source: &QuerySource,
    list: &mut [T],
    node_of: impl Fn(&T) -> (&GoStr, &GoStr),
) {
    if source.node.is_empty() || source.datacenter != context.datacenter || list.len() < 2 {
        return;
    }
    let Some(here) = NodeCoordinates::of(at, &source.node) else { return };
    list.sort_by_cached_key(|item| {
        let (node, peer) = node_of(item);
        let there = if peer.is_empty() { NodeCoordinates::of(at, node) } else { None };
        Distance(there.map_or(f64::INFINITY, |there| here.distance_to(&there)))
    });
}

/// Coordinates of a node, one for each of its network segments.
struct NodeCoordinates<'a>(Vec<&'a Coordinate>);

impl<'a> NodeCoordinates<'a> {
    /// `None` if the node has no coordinates.
    fn of(at: &'a Snapshot, node: &GoStr) -> Option<Self> {
        let known: Vec<_> = at.whereabouts(node).collect();
        (!known.is_empty()).then_some(Self(known))
    }

    /// Distance within the segment of a node that is in only one, else within the default segment. Only servers are in several
    /// segments, and they are in all segments.
    fn distance_to(&self, other: &Self) -> f64 {
        let only = |place: &Self| match place.0[..] {
            [only] => Some(&only.segment),
            _ => None,
        };
        let segment = only(other).or(only(self)).map_or(&[][..], |segment| segment.as_bytes());
        match (self.within(segment), other.within(segment)) {
            (Some(here), Some(there)) => here.distance_to(there),
            _ => f64::INFINITY,
        }
    }

    fn within(&self, segment: &[u8]) -> Option<&'a Point> {
        self.0.iter().find(|at| at.segment.as_bytes() == segment).and_then(|at| at.coord.as_ref())
    }
}

/// Distance with a total order. It is never `NaN`.
struct Distance(f64);

impl PartialEq for Distance {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Distance {}

impl PartialOrd for Distance {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Distance {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

#[cfg(test)]
mod tests;
