//! Coordinate: the network coordinates of nodes, which estimate round-trip times.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List,
    query::{QueryMeta, WriteRequest},
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

/// A Vivaldi network coordinate. The distance between two points estimates the round-trip time between their nodes, in seconds.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Point {
    /// The Euclidean components of the coordinate, in seconds.
    pub vec: List<f64>,
    /// Estimated error of the coordinate, which expresses the confidence in it. It has no unit.
    pub error: f64,
    /// Offset in seconds that is added to distances, to correct for latency that the Euclidean model cannot represent.
    pub adjustment: f64,
    /// The Vivaldi height, in seconds: the latency of the node's access link, which is added to every distance from this node.
    pub height: f64,
}

/// Number of Euclidean dimensions of the network coordinates that Serf computes.
pub const DIMENSIONS: usize = 8;
/// Initial error estimate of a network coordinate, before any round-trip time has been measured.
const ERROR_MAX: f64 = 1.5;
/// Minimum Vivaldi height of a network coordinate, in seconds (ten microseconds).
const HEIGHT_MIN: f64 = 10e-6;

impl Point {
    /// Returns the initial coordinate of a node that has not measured any round-trip time yet, or has no other node to measure.
    pub fn origin() -> Self {
        Self { vec: Some(vec![0.0; DIMENSIONS]), error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN }
    }

    /// Returns true if every component of the coordinate is finite.
    pub fn is_valid(&self) -> bool {
        let others = [self.error, self.adjustment, self.height];
        self.euclidean().iter().chain(&others).all(|number| number.is_finite())
    }

    /// Returns true if both coordinates have the same number of dimensions.
    pub fn is_compatible_with(&self, other: &Self) -> bool {
        self.euclidean().len() == other.euclidean().len()
    }

    /// Returns the estimated round-trip time between two coordinates in seconds, truncated to whole nanoseconds as in Serf.
    ///
    /// Returns positive infinity if the coordinates have different numbers of dimensions, a case for which Serf has no result.
    ///
    /// The result saturates at about 292 years, the most that a signed 64-bit count of nanoseconds can hold.
    pub fn distance_to(&self, other: &Self) -> f64 {
        if !self.is_compatible_with(other) {
            return f64::INFINITY;
        }
        let squares =
            self.euclidean().iter().zip(other.euclidean()).map(|(here, there)| (here - there) * (here - there));
        let raw = squares.sum::<f64>().sqrt() + self.height + other.height;
        let adjusted = raw + self.adjustment + other.adjustment;
        whole_nanoseconds(if adjusted > 0.0 { adjusted } else { raw })
    }

    fn euclidean(&self) -> &[f64] {
        self.vec.as_deref().unwrap_or_default()
    }
}

/// Truncates a number of seconds to whole nanoseconds.
///
/// The whole seconds and the fraction are converted separately, as in Go's `Duration.Seconds`, because a single division can round
/// differently.
fn whole_nanoseconds(seconds: f64) -> f64 {
    const PER_SECOND: i64 = 1_000_000_000;
    let nanoseconds = (seconds * PER_SECOND as f64) as i64;
    (nanoseconds / PER_SECOND) as f64 + (nanoseconds % PER_SECOND) as f64 / PER_SECOND as f64
}

/// The network coordinate of a node.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Coordinate {
    /// The node.
    pub node: GoStr,
    /// The node's network segment.
    #[wire(carrier)]
    pub segment: GoStr,
    /// The node's admin partition. Partitions are a Consul Enterprise feature, so this is normally empty.
    pub partition: GoStr,
    /// The node's network coordinate. Nil is invalid and must be rejected.
    pub coord: Option<Point>,
}

/// Request of `Coordinate.Update`, with which an agent reports its node's network coordinate.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CoordinateUpdateRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The node.
    pub node: GoStr,
    /// The node's network segment.
    pub segment: GoStr,
    /// The node's network coordinate. Nil is invalid and must be rejected.
    pub coord: Option<Point>,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Answer of the `Coordinate` methods that list nodes.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedCoordinates {
    /// The nodes and their network coordinates.
    pub coordinates: List<Coordinate>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

text_set! {
    /// Identifies a gossip pool (network area) that servers belong to.
    pub enum AreaId {
        /// The WAN gossip pool, which connects the servers of all datacenters.
        Wan = "wan",
        /// The LAN gossip pool of one datacenter.
        Lan = "lan",
    }
}

/// The WAN network coordinates of one datacenter's servers. It is an entry in the reply of `Coordinate.ListDatacenters`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DatacenterMap {
    /// The datacenter.
    pub datacenter: GoStr,
    /// The network area (gossip pool) in which the coordinates were measured.
    #[wire("AreaID")]
    pub area_id: AreaId,
    /// The network coordinates of the datacenter's servers.
    pub coordinates: List<Coordinate>,
}

rpc_info!(write: CoordinateUpdateRequest);
has_query_meta!(IndexedCoordinates);
