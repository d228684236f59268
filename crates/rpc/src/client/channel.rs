//! The channel for tonic's generated clients.
use std::{
    error::Error as _,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::future::BoxFuture;
use http::HeaderValue;
use proconsul_router::{
    CALL_BACKOFF, Router,
    grpc::{AnyServer, GrpcChannel, GrpcOptions, Repeatable, is_answer, is_unsent},
};
use proconsul_types::Secret;
use tonic::{Code, Status, body::Body};
use tower_service::Service;

use super::{Client, Outgoing, outgoing::Request};
use crate::{
    CallError, Response,
    layers::{FOREIGN_RESPONSE, Passes, Reply, Stopped},
    server::{NOT_RUN_KEY, TOKEN_KEY, status_of},
};

/// A channel for a client that tonic has generated: `GreeterClient::new(client.channel())`. The feature `grpc`.
///
/// It has one connection to one of the client's servers, and connects to another server when that connection is lost. Calls in progress
/// then fail with `UNAVAILABLE`, unless the channel is [repeatable](Self::repeatable). `CallError::from(status)` tells whether a failed
/// call may have run. Calls have no time limit but their own, `Request::set_timeout`.
#[derive(Clone, Debug)]
pub struct Channel {
    client: Client,
    is_repeatable: bool,
}

impl Client {
    /// Returns a channel to the gRPC services on the servers' port.
    pub fn channel(&self) -> Channel {
        Channel { client: self.clone(), is_repeatable: false }
    }
}

impl Channel {
    /// Declares that every call on this channel may run twice. A call whose connection is lost before its response begins then goes to
    /// another server, if its request is no larger than 256 KiB.
    #[must_use]
    pub fn repeatable(self) -> Self {
        Self { is_repeatable: true, ..self }
    }

    async fn send(self, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        let Self { client, is_repeatable } = self;
        let Some(layers) = client.0.layers.clone() else {
            return client.0.servers.grpc.send(request, is_repeatable).await;
        };
        let passes = Passes::default();
        let call = Outgoing { request: Request::Grpc(Box::new(request)), is_repeatable, passes: passes.clone() };
        match layers.run(call, passes).await {
            Ok(Response(Reply::Grpc(response))) => Ok(*response),
            Ok(_) => Err(Status::internal(FOREIGN_RESPONSE)),
            Err(Stopped { error, passes }) => {
                let mut status = status_of(error);
                if passes == 0 {
                    status.set_source(Arc::new(NotSent));
                }
                Err(status)
            }
        }
    }
}

/// The source of a status with which a layer of the client has refused a call.
#[derive(Debug, thiserror::Error)]
#[error("a layer has refused the call")]
struct NotSent;

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

/// Judges the status of a call on a [`Channel`] that is not repeatable. On a repeatable one, an earlier attempt may have run in any case.
impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        let is_refused =
            status.metadata().contains_key(NOT_RUN_KEY) || status.source().is_some_and(|source| source.is::<NotSent>());
        if is_refused || is_unsent(&status) {
            Self::NotRun(status.into())
        } else if !is_answer(&status) || status.code() == Code::DeadlineExceeded {
            Self::MayHaveRun(status.into())
        } else {
            Self::Failed(status.message().to_owned())
        }
    }
}

/// The connection of all channels of a client.
pub(super) struct Transport {
    channel: GrpcChannel,
    token: Option<HeaderValue>,
}

impl Transport {
    /// `token` has visible ASCII characters only, which the builder has checked.
    pub(super) fn new(router: &Router, datacenter: &str, token: Option<&Secret>) -> Self {
        // Consul's retry policy assumes that no handler returns `RESOURCE_EXHAUSTED` after it has done something.
        let options = GrpcOptions { retries: false, redial: CALL_BACKOFF, ..GrpcOptions::default() };
        let mut token = token.and_then(|token| HeaderValue::from_str(token.reveal()).ok());
        token.iter_mut().for_each(|token| token.set_sensitive(true));
        Self { channel: GrpcChannel::new(datacenter, AnyServer::new(router.clone()), options), token }
    }

    pub(super) async fn send(
        &self,
        mut request: http::Request<Body>,
        is_repeatable: bool,
    ) -> Result<http::Response<Body>, Status> {
        if let Some(token) = &self.token {
            request.headers_mut().entry(TOKEN_KEY).or_insert_with(|| token.clone());
        }
        if is_repeatable {
            request.extensions_mut().insert(Repeatable::default());
        }
        Ok(self.channel.clone().call(request).await?.map(Body::new))
    }
}
