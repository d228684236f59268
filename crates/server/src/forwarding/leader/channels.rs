//! gRPC connections to the leader's server port: byte 8 for calls that are forwarded, byte 9 for the resource store.
use std::{net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions};
use proconsul_grpc::INTERNAL_STREAMS_MAX;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_router::{Backoff, Destination, Dialler, Io, Router};
use proconsul_types::GrpcListener;

/// Pauses between attempts to connect. They stay short, as no other server can answer.
const REDIAL: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(1) };

/// Channels to the present leader.
pub(super) struct LeaderChannels {
    router: Router,
    datacenter: String,
    internal: Mutex<Option<(SocketAddr, GrpcChannel)>>,
    raft_forwarding: Mutex<Option<(SocketAddr, GrpcChannel)>>,
}

impl LeaderChannels {
    pub(super) fn new(router: Router, datacenter: String) -> Self {
        Self { router, datacenter, internal: Mutex::default(), raft_forwarding: Mutex::default() }
    }

    /// Returns the channel to a surface of this leader. It retries nothing. A former leader's channel closes with its last call.
    pub(super) fn get(&self, surface: GrpcListener, address: SocketAddr) -> GrpcChannel {
        let (mut cached, route) = match surface {
            GrpcListener::RaftForwarding => (self.raft_forwarding.lock(), Route::RaftForwarding),
            GrpcListener::Internal | GrpcListener::External => (self.internal.lock(), Route::InternalGrpc),
        };
        cached.take_if(|(leader, _)| *leader != address);
        let (_, channel) = cached.get_or_insert_with(|| {
            let dialler = OneRoute { router: self.router.clone(), datacenter: self.datacenter.clone(), address, route };
            let calls_max = INTERNAL_STREAMS_MAX as usize;
            let options = GrpcOptions { retries: false, redial: REDIAL, calls_max, ..GrpcOptions::default() };
            (address, GrpcChannel::new(address.to_string(), dialler, options))
        });
        channel.clone()
    }
}

/// Dialler of one route of one server.
struct OneRoute {
    router: Router,
    datacenter: String,
    address: SocketAddr,
    route: Route,
}

impl Dialler for OneRoute {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let to = Destination::Server { datacenter: &self.datacenter, address: self.address };
            let opened =
                self.router.open(to, self.route).await.map_err(|error| error.into_dial_error(server.to_owned()))?;
            Ok(Box::new(opened) as Box<dyn Io>)
        })
    }
}
