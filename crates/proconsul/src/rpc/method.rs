//! Look-up of methods by name.
use anyhow::{Result, bail};
use proconsul_convert::methods::AnyMethod;
use proconsul_structs::{METHODS, methods};
use proconsul_types::{GrpcRow, MethodRow, Options, nearest::nearest};

/// Method with its purpose.
#[derive(Clone, Copy, Debug)]
pub(super) struct MethodInfo {
    pub(super) row: &'static MethodRow,
    pub(super) meaning: &'static str,
    /// Additional facts of a gRPC method.
    pub(super) grpc: Option<&'static GrpcRow>,
}

/// Lists every method: the net/rpc methods by name, then the gRPC methods.
pub(super) fn all() -> impl Iterator<Item = MethodInfo> {
    let netrpc =
        METHODS.iter().zip(0..).map(|(row, index)| MethodInfo { row, meaning: methods::meaning(index), grpc: None });
    let grpc = proconsul_convert::methods::all().filter_map(AnyMethod::grpc);
    netrpc.chain(grpc.map(|grpc| MethodInfo { row: &grpc.row, meaning: grpc.meaning, grpc: Some(grpc) }))
}

/// Finds the method with this name; a gRPC method also by its path.
///
/// # Errors
/// Consul has no such method. The error names the nearest one, if it is near enough to be meant.
pub(super) fn find(name: &str) -> Result<MethodInfo> {
    let is_path = |path: &str| path == name || path.strip_prefix('/') == Some(name);
    if let Some(found) = all().find(|found| found.row.name == name || found.grpc.is_some_and(|grpc| is_path(grpc.path)))
    {
        return Ok(found);
    }
    let near = nearest(name, all().map(|found| found.row.name));
    let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
    let reflect = if is_grpc(name) { "; --reflect asks the server for what is not Consul's" } else { "" };
    bail!("there is no method {name}{near} (`proconsul rpc list` shows all{reflect})")
}

/// Tells whether a name has the form of a gRPC method, with a package or a slash.
pub(super) fn is_grpc(name: &str) -> bool {
    name.contains('/') || name.matches('.').count() > 1
}

/// Names of the methods that a server of this version answers.
pub(super) fn served() -> Vec<&'static str> {
    proconsul_server::internal::served_methods().iter().map(|row| row.name).collect()
}

/// Streaming sides of a gRPC method; `None` if it has one request and one reply.
pub(super) fn streams(row: &GrpcRow) -> Option<&'static str> {
    match (row.client_streaming, row.server_streaming) {
        (false, false) => None,
        (true, false) => Some("requests"),
        (false, true) => Some("replies"),
        (true, true) => Some("requests and replies"),
    }
}

/// Common options of reads that a method honours.
pub(super) fn honoured(row: &MethodRow) -> Vec<&'static str> {
    if row.options != Options::Query {
        return Vec::new();
    }
    let honoured = [(row.blocking, "blocking"), (row.stale, "stale"), (row.consistent, "consistent")];
    honoured.into_iter().filter_map(|(yes, word)| yes.then_some(word)).collect()
}
