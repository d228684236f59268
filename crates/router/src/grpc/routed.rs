//! gRPC calls through a router, which chooses a server for each call and decides on its attempts.
use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use http::{Response, request::Parts};
use proconsul_http2::fields;
use tokio::time::Instant;
use tonic::Status;

use super::{AnswerBody, Http2Settings, final_status};
use crate::{
    Cause, Destination, ErrorChain, Outgoing, Persistence, Policy, RetryPolicy, Router, SendError, SendOptions,
    cause::Fact,
    http2::{
        answer::{deadline_exceeded, status_of_cause, with_outcome},
        transport::{GrpcRequest, retryable_status},
    },
    policy::{
        Protocol,
        service_config::{is_subscription, only_reads},
    },
    router::{Attempt, CONNECT, Exchange, MethodName, OpenCall, RoutedCall},
};

/// Extension of a request: the [hash](crate::key_of) of the key by which its server is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceKey(u64);

impl From<u64> for BalanceKey {
    fn from(hash: u64) -> Self {
        Self(hash)
    }
}

/// The servers of a channel.
pub(super) struct Routed {
    pub(super) router: Router,
    pub(super) settings: Arc<Http2Settings>,
    pub(super) policy: Policy,
    pub(super) persistence: Persistence,
}

impl Routed {
    /// Sends a request. `timeout` limits the wait for the head of the response, beside the request's own deadline.
    pub(super) async fn send(
        &self,
        datacenter: &str,
        request: &GrpcRequest,
        timeout: Option<Duration>,
    ) -> Result<Response<AnswerBody>, Status> {
        let GrpcRequest { parts, deadline, is_repeatable, .. } = request;
        let timeout = deadline
            .map(|deadline| deadline.saturating_duration_since(Instant::now()))
            .into_iter()
            .chain(timeout)
            .min();
        let is_consul = self.policy.protocol() == Protocol::Consul;
        let repeatable = *is_repeatable || is_consul && only_reads(parts.uri.path());
        let is_subscription = is_consul && is_subscription(parts.uri.path());
        // Consul's gRPC calls are subscriptions and blocking queries above all, whose time says nothing about their server.
        let waits = is_subscription || is_consul && timeout.is_none();
        let call = Outgoing { repeatable, timeout, waits, ..Outgoing::default() };
        let key = parts.extensions.get::<BalanceKey>().map(|key| key.0);
        let retry = parts.extensions.get::<RetryPolicy>();
        let options = SendOptions { key, retry, is_sticky: is_subscription, ..self.persistence.into() };
        let exchange = GrpcCall { routed: self, request, repeatable, is_subscription };
        self.run(datacenter, Some(parts), &call, &options, &exchange).await
    }

    pub(super) async fn connect(&self, datacenter: &str) -> Result<(), Status> {
        self.run(datacenter, None, &CONNECT, &SendOptions::default(), self).await
    }

    async fn run<E: Exchange>(
        &self,
        datacenter: &str,
        head: Option<&Parts>,
        call: &Outgoing<'_>,
        options: &SendOptions<'_>,
        exchange: &E,
    ) -> Result<E::Output, Status> {
        let mut call =
            RoutedCall::new(&self.router.0, &self.policy, Destination::Datacenter(datacenter), call, options);
        if let Some(head) = head {
            call.method = head.uri.path();
            call.route_by(head);
        }
        call.run(exchange).await.map_err(|error| status_of(error, self.policy))
    }
}

/// Returns the status of a call that has failed in a router.
pub(super) fn status_of(error: SendError, policy: Policy) -> Status {
    let may_have_run = error.may_have_run();
    let status = match error.cause {
        Cause::TimedOut(_) => return deadline_exceeded(!may_have_run),
        cause if error.is_timeout => {
            Status::deadline_exceeded(format!("context deadline exceeded: {}", ErrorChain(&cause)))
        }
        Cause::NoRoute(reason) => match policy.rules().text_without_server(reason) {
            Some(text) => Status::unavailable(text),
            None => return status_of_cause(Cause::NoRoute(reason), may_have_run),
        },
        cause => return status_of_cause(cause, may_have_run),
    };
    with_outcome(status, may_have_run)
}

/// Returns the error of a response that ends with its headers.
pub(super) fn error_in(response: &Response<AnswerBody>) -> Option<Cause> {
    fields::find(response.headers(), "grpc-status").filter(|code| *code != "0")?;
    retryable_status(response).map(|status| Cause::Grpc(Fact::Answered, status))
}

struct GrpcCall<'a> {
    routed: &'a Routed,
    request: &'a GrpcRequest,
    repeatable: bool,
    is_subscription: bool,
}

impl Exchange for GrpcCall<'_> {
    type Output = Response<AnswerBody>;

    fn can_send_again(&self) -> bool {
        self.request.body.is_whole()
    }

    /// A hedged request of a subscription would win before its first event could show whether its server lags.
    fn can_hedge(&self) -> bool {
        self.request.body.is_complete() && !self.is_subscription
    }

    fn is_unary(&self) -> bool {
        self.request.body.is_unary()
    }

    fn error_in(response: &Self::Output) -> Option<Cause> {
        error_in(response)
    }

    fn follow(&self, response: &mut Self::Output, attempt: &Attempt<'_>) -> bool {
        let method = MethodName::Grpc(self.request.parts.uri.path_and_query().cloned());
        let call = OpenCall::new(&self.routed.router.0, attempt, method).with_deadline(self.request.deadline);
        final_status::follow(call, self.request.body.latency_starts(attempt.pick.began), response);
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let router = &self.routed.router.0;
        let connections = router.grpc.connections(attempt, router, &self.routed.settings);
        let mut response = self.request.attempt(&connections, attempt).await?;
        if self.repeatable {
            response.body_mut().complete_first_message().await?;
        }
        // The reader of a subscription starts it again on another server.
        if self.repeatable && self.routed.policy.protocol() == Protocol::Consul {
            let (router, server) = (Arc::clone(router), Arc::clone(attempt.server()));
            let connection = attempt.liveness();
            let moves = async move { router.until_stream_moves(&server, connection.as_deref()).await };
            response.body_mut().fail_with(moves.boxed());
        }
        Ok(response)
    }
}

/// Connects to the server that the next call would go to.
impl Exchange for Routed {
    type Output = ();

    async fn run(&self, attempt: &Attempt<'_>) -> Result<(), Cause> {
        self.router.0.grpc.connections(attempt, &self.router.0, &self.settings).get(attempt).await.map(drop)
    }
}
