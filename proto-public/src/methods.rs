//! The method table for this crate's gRPC methods.
//!
//! Each method has a row, which describes it, and a marker type, which ties that row to the method's request and
//! response types.
//!
//! A row's names, streaming flags and rate-limit class are generated from the descriptors. The remaining facts are
//! written by hand in `DUTIES`. If a method lacks any of these, `cargo xtask codegen` reports it and generates no row
//! for it.

pub use proconsul_types::{AnsweredBy, Category, GrpcListener, GrpcMethod, GrpcRow, MethodRow, Operation};
use proconsul_types::{
    GrpcDuty, GrpcFacts,
    GrpcListener::{External, Internal},
};

include!("generated/methods.rs");

/// For each method: the listeners that serve it, the server that must handle it, and its ACL checks. Source: Consul
/// 1.21.4.
const DUTIES: &[GrpcDuty] = &[
    GrpcDuty::new("hashicorp.consul.acl.ACLService.Login", &[Internal, External]).leader(Operation::Write).acl(&[]),
    GrpcDuty::new("hashicorp.consul.acl.ACLService.Logout", &[Internal, External]).leader(Operation::Write).acl(&[]),
    GrpcDuty::new("hashicorp.consul.connectca.ConnectCAService.Sign", &[Internal, External])
        .leader(Operation::Write)
        .acl(&["AuthorizeAndSignCertificate"]),
    GrpcDuty::new("hashicorp.consul.connectca.ConnectCAService.WatchRoots", &[Internal, External])
        .acl(&["RequireAnyValidACLToken"]),
    GrpcDuty::new("hashicorp.consul.dataplane.DataplaneService.GetEnvoyBootstrapParams", &[External])
        .acl(&["ServiceReadAllowed"]),
    GrpcDuty::new("hashicorp.consul.dataplane.DataplaneService.GetSupportedDataplaneFeatures", &[External])
        .acl(&["RequireAnyValidACLToken"]),
    GrpcDuty::new("hashicorp.consul.dns.DNSService.Query", &[External]).acl(&[]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.Delete", &[Internal, External]).acl(&["ACLs.Write"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.List", &[Internal, External])
        .acl(&["ACLs.List", "ACLs.Read"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.ListByOwner", &[Internal, External])
        .acl(&["ACLs.List", "ACLs.Read"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.MutateAndValidate", &[Internal, External])
        .acl(&["ACLs.Write"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.Read", &[Internal, External]).acl(&["ACLs.Read"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.WatchList", &[Internal, External])
        .acl(&["ACLs.List", "ACLs.Read"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.Write", &[Internal, External]).acl(&["ACLs.Write"]),
    GrpcDuty::new("hashicorp.consul.resource.ResourceService.WriteStatus", &[Internal, External]).acl(&["ACLs.Write"]),
    GrpcDuty::new("hashicorp.consul.serverdiscovery.ServerDiscoveryService.WatchServers", &[External])
        .acl(&["RequireAnyValidACLToken"]),
];

/// Returns the row of the method with this path (`/package.Service/Method`), if this crate defines it.
pub fn find(path: &str) -> Option<&'static GrpcRow> {
    METHODS.binary_search_by(|row| row.path.cmp(path)).ok().map(|at| &METHODS[at])
}
