//! Lists the methods and routes that a server of this version serves, for the commands that print them.
use std::sync::Arc;

use proconsul_grpc::{Deps, Surfaces};
use proconsul_msgpack::GoStr;
use proconsul_mux::{ROUTES, Row, Then, TlsPolicy};
use proconsul_services::{
    Context, Features, Services,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::Store;
use proconsul_types::MethodRow;

use crate::{CONSUL_VERSION, methods, rpc_port::RpcPort, sole_log::SoleLog};

/// Methods that a server of this version answers, including the methods of type byte 7 and of gRPC.
pub fn served_methods() -> Vec<&'static MethodRow> {
    let store = Arc::new(Store::new());
    let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
    let log = Arc::new(SoleLog::new(Arc::clone(&store), GoStr::default()));
    let context = Context::new(GoStr::EMPTY, store, parked_queries, Arc::clone(&log) as _, log);
    let services = Services::new(context, Features::default());
    let netrpc = methods::served(&Arc::new(methods::table(&services, "", None, None)));
    let grpc = Surfaces::new(&Deps {
        context: Arc::clone(&services.context),
        node_id: "".into(),
        version: CONSUL_VERSION,
        dns: Arc::default(),
        slow: Arc::default(),
        limits: Arc::default(),
    });
    let grpc: Vec<_> = grpc.iter().flat_map(Surfaces::served).map(|row| &row.row).collect();
    netrpc.into_iter().chain(grpc).collect()
}

/// Routes of the server port that a server of this version serves. Type byte 3 is included: it is answered with a TLS handshake.
pub fn served_routes() -> impl Iterator<Item = &'static Row> {
    ROUTES.iter().filter(|row| match row.then {
        Then::StartTls(TlsPolicy::Verify) => true,
        then => then.route().is_some_and(RpcPort::is_served),
    })
}
