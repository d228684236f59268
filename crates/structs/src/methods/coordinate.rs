//! Methods of the `Coordinate` RPC service, which stores the nodes' network coordinates. These estimate the round-trip times between nodes.

use super::methods;
use crate::{
    catalog::NodeSpecificRequest,
    coordinate::{CoordinateUpdateRequest, DatacenterMap, IndexedCoordinates},
    query::DcSpecificRequest,
    status::Empty,
};

methods! { "Coordinate" {
    /// Updates a node's network coordinate. Updates are written later, in batches.
    Update(CoordinateUpdateRequest) -> Empty;
    /// Reads a node's network coordinates, one for each of its network segments.
    Node(NodeSpecificRequest) -> IndexedCoordinates;
    /// Lists the network coordinates of all nodes.
    ListNodes(DcSpecificRequest) -> IndexedCoordinates;
    /// Lists the WAN network coordinates of the servers of all datacenters.
    ListDatacenters(Empty) -> Vec<DatacenterMap>;
} }
