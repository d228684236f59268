//! `proconsul rpc list`.
use proconsul_mux::internal::LAST_TYPE_BYTE;
use proconsul_types::{GrpcRow, MethodRow};
use serde_json::json;

use super::{
    arguments::ListArguments,
    method::{MethodInfo, all, honoured, served, streams},
};
use crate::print;

pub(super) fn run(arguments: &ListArguments, json: bool) {
    let pattern = arguments.pattern.as_deref().unwrap_or_default().to_lowercase();
    let served = served();
    let found: Vec<MethodInfo> = all()
        .filter(|found| found.row.name.to_lowercase().contains(&pattern))
        .filter(|found| !arguments.served || served.contains(&found.row.name))
        .collect();
    if json {
        let methods = found.iter().map(|found| found.row.name.to_owned());
        // With --served, the JSON also lists served routes, some of which have no methods.
        let routes = served_routes().filter(|route| arguments.served && route.contains(&pattern));
        print::value(&json!(methods.chain(routes).collect::<Vec<_>>()), true);
        return;
    }
    let row = |MethodInfo { row, meaning, grpc }: &MethodInfo| {
        let here = if served.contains(&row.name) { "yes" } else { "-" };
        let does = row.operation.as_str().to_owned();
        vec![row.name.to_owned(), does, options(row, *grpc), here.to_owned(), (*meaning).to_owned()]
    };
    if found.is_empty() {
        eprintln!("No method's name contains {pattern:?}; without it all are listed.");
        return;
    }
    print::table(&["METHOD", "DOES", "OPTIONS", "SERVED HERE", "WHAT IT IS FOR"], found.iter().map(row));
}

/// Options that a method honours; for gRPC, the ports that offer it, and whether it streams.
fn options(row: &'static MethodRow, grpc: Option<&GrpcRow>) -> String {
    let Some(grpc) = grpc else { return honoured(row).join(" ") };
    let places = grpc.listeners.iter().map(|listener| listener.as_str());
    let words = places.chain(streams(grpc).map(|_| "stream"));
    words.collect::<Vec<_>>().join(" ")
}

/// Type bytes of the routes that a proconsul server serves, each as `route:4`.
fn served_routes() -> impl Iterator<Item = String> {
    let bytes =
        proconsul_server::internal::served_routes().filter_map(|row| row.byte).filter(|byte| *byte <= LAST_TYPE_BYTE);
    bytes.map(|byte| format!("route:{byte}"))
}
