//! gRPC calls through a router, which chooses a server for each call and decides on its attempts.
use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use http::Response;
use proconsul_http2::fields;
use tokio::{
    sync::watch::Receiver,
    time::{Instant, timeout_at},
};
use tonic::Status;

use super::{AnswerBody, Http2Settings, final_status};
use crate::{
    Cause, ErrorChain, NoRoute, Outgoing, Persistence, Policy, RetryPolicy, Router, SendError, SendOptions,
    cause::{
        Fact,
        origin::{status_of_cause, with_outcome},
    },
    http2::{
        answer::deadline_exceeded,
        overload::Overload,
        transport::{GrpcRequest, retryable_status},
    },
    policy::service_config::GrpcMethod,
    pool::AttemptCallbacks,
    request::{Content, RpcRequest, Target},
    router::{Attempt, CONNECT, Connector, Exchange, MethodName, OpenCall, OpenSpan, RoutedCall},
};

/// A request extension with the [hash](crate::key_of) of a key. Calls with the same key go to the same server while that server is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceKey(u64);

impl From<u64> for BalanceKey {
    fn from(hash: u64) -> Self {
        Self(hash)
    }
}

/// The router through which a channel sends its calls, with the channel's datacenter, settings and retry policy.
#[derive(Clone)]
pub(super) struct Routed {
    pub(super) router: Router,
    pub(super) datacenter: Arc<str>,
    pub(super) settings: Arc<Http2Settings>,
    pub(super) connector: Connector,
    pub(super) policy: Policy,
    pub(super) persistence: Persistence,
    pub(super) gate: Option<Gate>,
}

/// Delays a channel's attempts until a server is selected and is not shedding load. See
/// [`GrpcChannelExt::gated`](super::channel::GrpcChannelExt::gated).
#[derive(Clone)]
pub(super) struct Gate {
    pub(super) in_use: Receiver<Option<Overload>>,
    pub(super) wait_max: Duration,
}

impl Gate {
    async fn pass(&self, deadline: Option<Instant>) -> Result<(), Cause> {
        let given_up_at = Instant::now() + self.wait_max;
        let deadline = deadline.filter(|deadline| *deadline < given_up_at);
        let mut in_use = self.in_use.clone();
        // Also wait if the server is shedding load, because the code that selects the server, and publishes it in `in_use`, is about to
        // switch to another one.
        let is_open = in_use.wait_for(|server| server.as_ref().is_some_and(|overload| !overload.is_shown()));
        match timeout_at(deadline.unwrap_or(given_up_at), is_open).await {
            Ok(Ok(_)) => Ok(()),
            Err(_) if deadline.is_some() => Err(Cause::TimedOut(Duration::ZERO)),
            _ => Err(Cause::NoRoute(NoRoute::NoServer)),
        }
    }
}

impl Routed {
    /// Sends a request. `timeout` limits the wait for the response headers. It applies in addition to the request's own deadline.
    pub(super) async fn send(
        &self,
        request: &GrpcRequest,
        timeout: Option<Duration>,
        span: &OpenSpan,
    ) -> Result<Response<AnswerBody>, Status> {
        let GrpcRequest { parts, deadline, is_repeatable, .. } = request;
        let timeout = deadline
            .map(|deadline| deadline.saturating_duration_since(Instant::now()))
            .into_iter()
            .chain(timeout)
            .min();
        let path = parts.uri.path();
        let method = self.policy.grpc_method(path, *is_repeatable);
        let GrpcMethod { policy, is_repeatable: repeatable, is_subscription, .. } = method;
        let waits = is_subscription || method.may_block && timeout.is_none();
        let key = parts.extensions.get::<BalanceKey>().map(|key| key.0);
        let retry = parts.extensions.get::<RetryPolicy>().filter(|_| method.has_choice);
        let options = SendOptions { key, retry, is_sticky: is_subscription, ..self.persistence.into() };
        let call = Outgoing { method: path, repeatable, timeout, waits, ..Outgoing::default() };
        let record = RpcRequest {
            content: Content::Http(parts),
            ..RpcRequest::new(Target::Datacenter(&self.datacenter), call, options)
        };
        let GrpcMethod { has_choice, follows_leader, .. } = method;
        let exchange =
            GrpcCall { routed: self, request, may_move: repeatable && has_choice, is_subscription, follows_leader };
        let mut call = RoutedCall::new(&self.router.0, &policy, &record, Some(&self.connector));
        call.span = span.clone();
        call.run(&exchange).await.map_err(|error| status_of(error, policy))
    }

    pub(super) async fn connect(&self) -> Result<(), Status> {
        let connect = Outgoing { timeout: self.policy.connect_timeout(CONNECT.timeout), ..CONNECT };
        let request = RpcRequest::new(Target::Datacenter(&self.datacenter), connect, SendOptions::default());
        let call = RoutedCall::new(&self.router.0, &self.policy, &request, Some(&self.connector));
        call.run(self).await.map_err(|error| status_of(error, self.policy))
    }
}

/// Returns the status of a call that has failed in a router.
fn status_of(error: SendError, policy: Policy) -> Status {
    let may_have_run = error.may_have_run();
    let status = match error.cause {
        Cause::TimedOut(_) => return deadline_exceeded(!may_have_run),
        cause if error.is_timeout => {
            Status::deadline_exceeded(format!("context deadline exceeded: {}", ErrorChain(&cause)))
        }
        Cause::NoRoute(reason) => match policy.text_without_server(reason) {
            Some(text) => Status::unavailable(text),
            None => return status_of_cause(Cause::NoRoute(reason), may_have_run),
        },
        cause => return status_of_cause(cause, may_have_run),
    };
    with_outcome(status, may_have_run)
}

struct GrpcCall<'a> {
    routed: &'a Routed,
    request: &'a GrpcRequest,
    /// The call may be retried or hedged at another server: it is idempotent, and its channel can choose among servers.
    may_move: bool,
    is_subscription: bool,
    follows_leader: bool,
}

impl Exchange for GrpcCall<'_> {
    type Output = Response<AnswerBody>;

    fn can_send_again(&self) -> bool {
        self.request.body.is_whole()
    }

    fn withdrawn(&self) {
        self.request.count_unsent();
    }

    /// Subscriptions are never hedged. The hedged request would win with its response headers, before any event could show that its
    /// server's state is outdated.
    fn can_hedge(&self) -> bool {
        self.may_move && self.request.body.is_complete() && !self.is_subscription
    }

    fn is_unary(&self) -> bool {
        self.request.body.is_unary()
    }

    /// Finds the error of a Trailers-Only response. An error in the trailers of any other response arrives later, with the body.
    fn error_in(response: &Self::Output) -> Option<Cause> {
        fields::find(response.headers(), "grpc-status").filter(|code| *code != "0")?;
        retryable_status(response).map(|status| Cause::Grpc(Fact::Answered, status))
    }

    async fn ready(&self) -> Result<(), Cause> {
        match &self.routed.gate {
            Some(gate) => Box::pin(gate.pass(self.request.deadline)).await,
            None => Ok(()),
        }
    }

    fn follow(&self, response: &mut Self::Output, attempt: &Attempt<'_>) -> bool {
        let method = MethodName::Grpc(self.request.parts.uri.path_and_query().cloned());
        let call = OpenCall::new(&self.routed.router.0, attempt, method).with_deadline(self.request.deadline);
        final_status::follow(call, self.request.body.latency_starts(attempt.pick.began), response);
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let router = &self.routed.router.0;
        let connections = router.grpc.connections(attempt.server(), router, &self.routed.settings);
        let overload = self.routed.gate.as_ref().and_then(|gate| gate.in_use.borrow().clone());
        let mut response = self.request.attempt(&connections, attempt).await?;
        if let Some(overload) = overload {
            if let Some(Cause::Grpc(_, status)) = Self::error_in(&response) {
                overload.ended_with(status.code());
            }
            response.body_mut().overload = Some(overload);
        }
        if self.may_move {
            response.body_mut().complete_first_message().await?;
        }
        if self.follows_leader {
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
        self.router.0.grpc.connections(attempt.server(), &self.router.0, &self.settings).get(attempt).await?;
        // Nothing is sent, but marking the attempt as sent records the dial as successful, which clears the reconnect backoff.
        attempt.sending(None)
    }
}
