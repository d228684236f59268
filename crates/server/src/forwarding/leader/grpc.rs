//! The attempts of a gRPC call for the leader.
//!
//! Unlike a net/rpc call, a gRPC call keeps waiting for a leader even if gossip shows too few live voters for a quorum. Consul's gRPC
//! clients would retry the error of a lost leader for about as long.
use std::{net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use http::Request;
use proconsul_grpc::{CallKind, Forwarded, LeaderForwarding};
use proconsul_netrpc::Fault;
use proconsul_router::{
    Cause, Fact, Persistence, Router,
    grpc::{GrpcChannel, is_unsent},
    internal::{GrpcChannelExt, ReplayableRequest},
};
use proconsul_services::Failure;
use proconsul_types::{GrpcListener, WireText};
use tonic::{Status, body::Body};

use super::{CallProperties, Forwarder, LeaderTransport, UNSENT, channels::LeaderChannels};

/// Forwards the calls of the gRPC services.
pub(crate) struct GrpcToLeader {
    pub(crate) forwarder: Arc<Forwarder>,
    /// Returns the channel to a surface of the leader at an address.
    pub(crate) channel: Box<dyn Fn(GrpcListener, SocketAddr) -> GrpcChannel + Send + Sync>,
}

struct GrpcCall<'a> {
    to: &'a GrpcToLeader,
    surface: GrpcListener,
    is_read: bool,
    request: ReplayableRequest,
}

impl GrpcToLeader {
    pub(crate) fn new(forwarder: Arc<Forwarder>, router: Router) -> Self {
        let channels = LeaderChannels::new(router, forwarder.datacenter.to_string());
        Self { forwarder, channel: Box::new(move |surface, address| channels.get(surface, address)) }
    }
}

impl LeaderForwarding for GrpcToLeader {
    fn forward(&self, surface: GrpcListener, kind: CallKind, request: Request<Body>) -> BoxFuture<'_, Forwarded> {
        let is_read = matches!(kind, CallKind::Read | CallKind::BlockingQuery);
        let properties = CallProperties {
            is_repeatable: is_read,
            is_write: !is_read,
            waits: kind == CallKind::BlockingQuery,
            persistence: Persistence::Hold,
            // The gRPC server cancels a call at its deadline.
            timeout: None,
        };
        let call = GrpcCall { to: self, surface, is_read, request: ReplayableRequest::new(request) };
        Box::pin(async move { self.forwarder.call_leader(&call, properties).await })
    }
}

impl LeaderTransport for GrpcCall<'_> {
    type Outcome = Forwarded;

    fn without_leader(failure: Failure) -> Forwarded {
        Forwarded::Response(Status::unknown(Fault::from(failure).text.to_string()).into_http())
    }

    async fn handle_here(&self) -> Option<Forwarded> {
        Some(Forwarded::HandleHere(self.request.attempt()))
    }

    async fn send(&self, address: SocketAddr) -> (Forwarded, Option<Cause>) {
        let failed = |status: Status, cause| (Forwarded::Response(status.into_http()), Some(cause));
        let (channel, leader) = ((self.to.channel)(self.surface, address), Ok(address));
        // Until the request is sent, even a write can go to a successor.
        let connected = tokio::select! {
            biased;
            () = self.to.forwarder.leader_differs_from(&leader) => Err(Status::unknown(WireText::NO_LEADER.as_str())),
            connected = channel.connect() => connected,
        };
        if let Err(status) = connected {
            return failed(status, UNSENT);
        }
        match Box::pin(channel.send(self.request.attempt(), None)).await {
            Err(status) if is_unsent(&status) => failed(status, UNSENT),
            Err(status) => failed(status.clone(), Cause::Grpc(Fact::Lost, status)),
            Ok(response) => match Status::from_header_map(response.headers()).and_then(|it| self.rejection(&it)) {
                Some(text) => (Forwarded::Response(response.map(|_| Body::empty())), Some(text.into())),
                None => (Forwarded::Response(response.map(Body::new)), None),
            },
        }
    }

    fn can_send_again(&self) -> bool {
        self.request.can_send_again()
    }

    fn can_hedge(&self) -> bool {
        self.request.can_hedge()
    }
}

impl GrpcCall<'_> {
    /// Returns the net/rpc error for a status with which the leader has rejected the call without applying it.
    ///
    /// Only a whole text counts. Other errors may quote it from a name, or come from a later step of a write.
    fn rejection(&self, status: &Status) -> Option<WireText> {
        // Consul's follower retries a limited read too. A write gets this text only from a server that no longer leads,
        // and its caller's retry finds the successor.
        if self.is_read && status.message() == WireText::RATE_LIMITED.as_str() {
            return Some(WireText::RATE_LIMITED_AT_LEADER);
        }
        [WireText::NO_LEADER, WireText::RATE_LIMITED_AT_LEADER]
            .into_iter()
            .find(|text| text.as_str() == status.message())
    }
}
