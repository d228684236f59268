//! Creates a single method-table entry that stands for all methods of a service whose methods are not known in advance.
use std::collections::BTreeMap;

use parking_lot::Mutex;
use proconsul_types::{
    GrpcListener::{External, Internal},
    GrpcRow,
};

/// Returns a single row that stands for all methods of the service `package.Service`.
///
/// With this row, a service that tonic has generated needs no method table. It may be registered on the internal and
/// the external surface.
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
