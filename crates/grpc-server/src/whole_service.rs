//! Rows for services whose methods are not known in advance.
use std::collections::BTreeMap;

use parking_lot::Mutex;
use proconsul_types::{
    GrpcListener::{External, Internal},
    GrpcRow,
};

/// Returns one row that stands for all methods of the service `package.Service`, on the internal and the external surface. With it, a
/// service that tonic has generated needs no table.
///
/// `rpc.server.call` counts its calls as `package.Service.*`, so that no caller can create labels. As any method may stream, every call is treated as
/// a stream. The row is allocated once for each name, and never freed.
pub fn whole_service(name: &'static str) -> &'static GrpcRow {
    static ROWS: Mutex<BTreeMap<&str, &GrpcRow>> = Mutex::new(BTreeMap::new());
    ROWS.lock().entry(name).or_insert_with(|| {
        let row = GrpcRow::bare(format!("{name}.*").leak(), name, &[Internal, External]);
        Box::leak(Box::new(GrpcRow { client_streaming: true, server_streaming: true, ..row }))
    })
}
