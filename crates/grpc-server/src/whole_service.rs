//! Describes a gRPC service with one wildcard method, `package.Service.*`, so that it can be served without a list of its methods.
use std::collections::BTreeMap;

use parking_lot::Mutex;
use proconsul_types::{
    GrpcListener::{External, Internal},
    GrpcRow,
};

/// Returns a wildcard method description that stands for all methods of the gRPC service `name`, such as `package.Service`.
///
/// With it, a service that tonic has generated can be served without listing its methods, both on Consul's server RPC port and on the
/// external gRPC ports.
///
/// The metric `rpc.server.call` counts all of its calls as `package.Service.*`, so that a caller cannot create new
/// labels. Any of its methods may stream, so every call is treated as a stream. The row is allocated once for each
/// name, and never freed.
pub fn whole_service(name: &'static str) -> &'static GrpcRow {
    static ROWS: Mutex<BTreeMap<&str, &GrpcRow>> = Mutex::new(BTreeMap::new());
    ROWS.lock().entry(name).or_insert_with(|| {
        let row = GrpcRow::bare(format!("{name}.*").leak(), name, &[Internal, External]);
        Box::leak(Box::new(GrpcRow { client_streaming: true, server_streaming: true, ..row }))
    })
}
