//! The network coordinates of nodes.

use super::methods;
use crate::{
    catalog::NodeSpecificRequest,
    coordinate::{CoordinateUpdateRequest, DatacenterMap, IndexedCoordinates},
    query::DcSpecificRequest,
    status::Empty,
};

methods! { "Coordinate" {
    /// Stores the position of a node. It is written later, many nodes at once.
    Update(CoordinateUpdateRequest) -> Empty;
    /// Reads the position of one node, a coordinate for each of its network segments.
    Node(NodeSpecificRequest) -> IndexedCoordinates;
    /// Lists the positions of all nodes.
    ListNodes(DcSpecificRequest) -> IndexedCoordinates;
    /// Lists the positions of the servers of all datacenters.
    ListDatacenters(Empty) -> Vec<DatacenterMap>;
} }
