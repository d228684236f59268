//! The method table for all of Consul's gRPC methods.
//!
//! Each method has a row, which describes it, and a marker type, which ties that row to the method's request and
//! response types.
//!
//! [`METHODS`] has the rows of this crate; [`all`] and [`find`] include the public methods too. A row's names,
//! streaming flags and rate-limit class are generated from the descriptors. The remaining facts are written by hand in
//! `DUTIES`. If a method lacks any of these, `cargo xtask codegen` reports it and generates no row for it.

use proconsul_proto_public::methods as public;
pub use proconsul_types::{AnsweredBy, Category, GrpcListener, GrpcMethod, GrpcRow, MethodRow, Operation};
use proconsul_types::{
    GrpcDuty, GrpcFacts,
    GrpcListener::{External, Internal, RaftForwarding},
};

include!("generated/methods.rs");

/// Number of gRPC methods in Consul, public ones included.
pub const METHOD_COUNT_ALL: usize = public::METHOD_COUNT + METHOD_COUNT;

/// For each method: the listeners that serve it, the server that must handle it, and its ACL checks. Source: Consul
/// 1.21.4.
const DUTIES: &[GrpcDuty] = &[
    GrpcDuty::new("hashicorp.consul.internal.configentry.ConfigEntryService.GetResolvedExportedServices", &[Internal])
        .leader(Operation::Read)
        .acl(&["MeshReadAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.operator.OperatorService.TransferLeader", &[Internal, External])
        .leader(Operation::Write)
        .acl(&["OperatorWriteAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.Establish", &[Internal])
        .leader(Operation::Write)
        .acl(&["PeeringWriteAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.GenerateToken", &[Internal])
        .leader(Operation::Write)
        .acl(&["PeeringWriteAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.PeeringDelete", &[Internal])
        .leader(Operation::Write)
        .acl(&["PeeringWriteAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.PeeringList", &[Internal])
        .leader(Operation::Read)
        .acl(&["PeeringReadAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.PeeringRead", &[Internal])
        .leader(Operation::Read)
        .acl(&["PeeringReadAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.PeeringWrite", &[Internal])
        .leader(Operation::Write)
        .acl(&["PeeringWriteAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.TrustBundleListByService", &[Internal])
        .leader(Operation::Read)
        .acl(&["ServiceWriteAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peering.PeeringService.TrustBundleRead", &[Internal])
        .leader(Operation::Read)
        .acl(&["ServiceWriteAnyAllowed"]),
    GrpcDuty::new("hashicorp.consul.internal.peerstream.PeerStreamService.ExchangeSecret", &[Internal, External])
        .leader(Operation::Write)
        .acl(&[]),
    GrpcDuty::new("hashicorp.consul.internal.peerstream.PeerStreamService.StreamResources", &[Internal, External])
        .leader_alone()
        .acl(&[]),
    GrpcDuty::new("hashicorp.consul.internal.storage.raft.ForwardingService.Delete", &[RaftForwarding])
        .leader_alone()
        .acl(&[]),
    GrpcDuty::new("hashicorp.consul.internal.storage.raft.ForwardingService.List", &[RaftForwarding])
        .leader_alone()
        .acl(&[]),
    GrpcDuty::new("hashicorp.consul.internal.storage.raft.ForwardingService.Read", &[RaftForwarding])
        .leader_alone()
        .acl(&[]),
    GrpcDuty::new("hashicorp.consul.internal.storage.raft.ForwardingService.Write", &[RaftForwarding])
        .leader_alone()
        .acl(&[]),
    GrpcDuty::new("subscribe.StateChangeSubscription.Subscribe", &[Internal]).datacenter().acl(&["filterACL"]),
];

/// Returns the rows of all gRPC methods, the public ones first. A row's position in this order is the method's index.
pub fn all() -> impl ExactSizeIterator<Item = &'static GrpcRow> + Clone {
    (0..METHOD_COUNT_ALL)
        .map(|at| at.checked_sub(public::METHOD_COUNT).map_or_else(|| &public::METHODS[at], |own| &METHODS[own]))
}

/// Returns the row of the public or private method with this path (`/package.Service/Method`).
pub fn find(path: &str) -> Option<&'static GrpcRow> {
    let own = METHODS.binary_search_by(|row| row.path.cmp(path)).ok().map(|at| &METHODS[at]);
    own.or_else(|| public::find(path))
}
