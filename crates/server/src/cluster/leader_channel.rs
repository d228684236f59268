//! gRPC connections to the leader's server port: byte 8 for calls that are forwarded, byte 9 for the resource store.
use std::{convert::Infallible, io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use parking_lot::Mutex;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions};
use proconsul_grpc::{Handler, INTERNAL_STREAMS_MAX, LeaderChannel};
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use proconsul_raft::Raft;
use proconsul_router::{Backoff, Destination, Dialler, ErrorChain, Io, Router, grpc::ForwardedToLeader};
use proconsul_types::{GrpcListener, WireText};
use tonic::{Status, body::Body};
use tower_service::Service;

use super::LeaderPresence;

/// Pauses between attempts to connect. They stay short, as no other server can answer.
const REDIAL: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(1) };

/// Channels to the present leader.
pub(crate) struct LeaderChannels {
    raft: Raft,
    presence: Arc<LeaderPresence>,
    router: Router,
    datacenter: String,
    hold: Duration,
    internal: Mutex<Option<GrpcChannel>>,
    raft_forwarding: Mutex<Option<GrpcChannel>>,
}

impl LeaderChannels {
    pub(crate) fn new(
        raft: Raft,
        presence: Arc<LeaderPresence>,
        router: Router,
        datacenter: String,
        hold: Duration,
    ) -> Self {
        Self { raft, presence, router, datacenter, hold, internal: Mutex::default(), raft_forwarding: Mutex::default() }
    }

    fn leader(&self, surface: GrpcListener) -> Result<Leader, WireText> {
        // The call is held even without a quorum, because Consul's gRPC clients retry the error of a lost leader for about as long.
        if self.presence.loss().is_some() {
            return Err(WireText::NO_LEADER);
        }
        let leader = self.raft.view().leader.filter(|leader| leader.id != self.raft.id()).ok_or(WireText::NO_LEADER)?;
        let address = leader.address.parse().map_err(|_| WireText::LEADER_NOT_TRACKED)?;
        let (mut held, route) = match surface {
            GrpcListener::RaftForwarding => (self.raft_forwarding.lock(), Route::RaftForwarding),
            GrpcListener::Internal | GrpcListener::External => (self.internal.lock(), Route::InternalGrpc),
        };
        held.take_if(|channel| **channel.server() != *leader.address);
        let channel = held.get_or_insert_with(|| {
            let dialler = OneRoute { router: self.router.clone(), datacenter: self.datacenter.clone(), address, route };
            let calls_max = INTERNAL_STREAMS_MAX as usize;
            let options = GrpcOptions { retries: false, redial: REDIAL, calls_max, ..GrpcOptions::default() };
            GrpcChannel::new(leader.address, dialler, options)
        });
        Ok(Leader { channel: channel.clone(), raft: self.raft.clone(), hold: self.hold })
    }
}

impl LeaderChannel for LeaderChannels {
    fn connect(&self, surface: GrpcListener) -> BoxFuture<'static, Result<Box<dyn Handler>, Status>> {
        let leader = self.leader(surface);
        Box::pin(async move {
            let leader = leader.map_err(|text| Status::unknown(text.to_string()))?;
            tokio::select! {
                connected = leader.channel.connect() => connected?,
                () = leader.deposed() => return Err(Status::unknown(WireText::NO_LEADER.to_string())),
            }
            Ok(Box::new(leader) as Box<dyn Handler>)
        })
    }
}

/// One surface of one leader.
#[derive(Clone)]
struct Leader {
    channel: GrpcChannel,
    raft: Raft,
    hold: Duration,
}

impl Leader {
    /// Ends once this server no longer follows that leader.
    async fn deposed(&self) {
        let (mut views, address) = (self.raft.watch(), &**self.channel.server());
        let _stopped = views.wait_for(|view| view.leader.as_ref().is_none_or(|leader| leader.address != address)).await;
    }
}

impl Handler for Leader {
    fn call(&self, mut request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let is_read =
            proconsul_proto::methods::find(request.uri().path()).is_some_and(|method| method.row.changes_nothing());
        request.extensions_mut().insert(ForwardedToLeader::new(self.hold, is_read));
        // A call is not given up when its leader is deposed: a leader that has only paused would still forward it.
        let answer = Service::call(&mut self.channel.clone(), request);
        Box::pin(async move { Ok(answer.await.map_or_else(Status::into_http, |response| response.map(Body::new))) })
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
            let opened = self.router.open(to, self.route).await.map_err(|error| {
                let cause = Cause::Io(io::Error::other(ErrorChain(&error).to_string()));
                DialError { server: server.to_owned(), step: Step::Connect, cause }
            })?;
            Ok(Box::new(opened) as Box<dyn Io>)
        })
    }
}
