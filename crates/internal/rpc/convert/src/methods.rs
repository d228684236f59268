//! Every method of Consul's two RPC systems in one list.
//!
//! A method's index is its position in the list: net/rpc first, in the order of `structs::METHODS`, then gRPC. The rows are in the
//! crates of their types: `proconsul-structs` for net/rpc, `proconsul-proto` and `proconsul-proto-public` for gRPC.

use proconsul_proto::methods as grpc;
use proconsul_structs::{METHOD_COUNT as NETRPC_COUNT, METHODS as NETRPC, methods as netrpc};
use proconsul_types::{GrpcRow, MethodRow};

/// Number of methods of net/rpc and gRPC together.
pub const METHOD_COUNT: usize = NETRPC_COUNT + grpc::METHOD_COUNT_ALL;

/// A method of either RPC system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnyMethod {
    /// A net/rpc method.
    NetRpc(&'static MethodRow),
    /// A gRPC method.
    Grpc(&'static GrpcRow),
}

impl AnyMethod {
    /// Returns the properties that both net/rpc and gRPC methods have, such as the name.
    pub const fn row(self) -> &'static MethodRow {
        match self {
            Self::NetRpc(row) => row,
            Self::Grpc(row) => &row.row,
        }
    }

    /// The full name: `KVS.Get`, `hashicorp.consul.acl.ACLService.Login`.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the method's entry in the table of gRPC methods, which has the gRPC-only properties. It is `None` for a net/rpc method.
    pub const fn grpc(self) -> Option<&'static GrpcRow> {
        match self {
            Self::NetRpc(_) => None,
            Self::Grpc(row) => Some(row),
        }
    }
}

/// Returns all of Consul's methods: first net/rpc, sorted by name, then the public gRPC API and then the private one, sorted by path.
pub fn all() -> impl Iterator<Item = AnyMethod> + Clone {
    NETRPC.iter().map(AnyMethod::NetRpc).chain(grpc::all().map(AnyMethod::Grpc))
}

/// The method with this name. For gRPC, `package.Service.Method` or the path `/package.Service/Method`.
pub fn find(name: &str) -> Option<AnyMethod> {
    if let Some(at) = netrpc::find(name) {
        return Some(AnyMethod::NetRpc(&NETRPC[usize::from(at)]));
    }
    if name.starts_with('/') {
        return grpc::find(name).map(AnyMethod::Grpc);
    }
    grpc::all().find(|row| row.row.name == name).map(AnyMethod::Grpc)
}
