//! The channel for tonic's generated clients.
#[cfg(feature = "tonic-channel")]
mod bridge; // the same channel as tonic's own type

use std::{
    sync::{Arc, OnceLock, Weak},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::HeaderValue;
use proconsul_router::{
    grpc::{BalanceKey, HealthCall, HealthCaller, Repeatable, limit_time, may_have_run, with_outcome},
    key_of,
};
use tokio::time::Instant;
use tonic::{Status, body::Body};
use tower_service::Service;

use super::{
    CallOptions, Client, DeadlineInheritance, Outgoing, Servers, Shared,
    outgoing::{NotRunPasses, Request},
};
use crate::{
    BoxError, CallError, Response,
    error::{DeadlinePassed, reports_timeout},
    inherited::RESPONSE_TIMEOUT_KEY,
    layers::{FOREIGN_RESPONSE, Passes, Reply, Stopped},
    server::{TOKEN_KEY, status_of},
};

/// Metadata key with which a server says that a status is not the handler's, although the handler has begun.
const ABORTED_KEY: &str = "proconsul-aborted";

/// A channel for a client that tonic has generated: `GreeterClient::new(client.channel())`. The feature `grpc`.
///
/// Its calls are balanced, held and retried one by one, like net/rpc calls. A call whose connection is lost fails with `UNAVAILABLE`, unless
/// the channel is [repeatable](Self::repeatable). `CallError::from(status)` tells whether a failed call may have run. A call's time limit
/// is `Request::set_timeout`. Beside it, [`grpc_timeout`](crate::ClientBuilder::grpc_timeout), if set, limits the wait for the headers
/// of the response.
#[derive(Clone, Debug)]
pub struct Channel {
    client: Client,
    is_repeatable: bool,
    key: Option<BalanceKey>,
}

impl Client {
    /// Returns a channel to the gRPC services on the servers' port.
    pub fn channel(&self) -> Channel {
        Channel { client: self.clone(), is_repeatable: false, key: None }
    }
}

impl Channel {
    /// Declares that every call on this channel may run twice. A call whose connection is lost before its response begins then goes to
    /// another server, if its request is no larger than 16 MiB. A call to a server that is
    /// [suspected](crate::guide::calls#slow-is-not-dead) is hedged too.
    ///
    /// ```
    /// # fn example(client: proconsul_rpc::Client) {
    /// let reads = client.channel().repeatable();
    /// # }
    /// ```
    #[must_use]
    pub fn repeatable(self) -> Self {
        Self { is_repeatable: true, ..self }
    }

    /// Sends every call of this channel to the server of a key. A key stays with its server for as long as that server is listed and healthy,
    /// and all clients with the same list agree on it.
    ///
    /// ```
    /// # fn example(client: proconsul_rpc::Client) {
    /// let channel = client.channel().with_key("customer-7");
    /// # }
    /// ```
    #[must_use]
    pub fn with_key(self, key: impl AsRef<[u8]>) -> Self {
        Self { key: Some(BalanceKey::from(key_of(key.as_ref()))), ..self }
    }

    async fn send(self, mut request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        let Self { client, mut is_repeatable, key } = self;
        if let Some(key) = key {
            request.extensions_mut().insert(key);
        }
        let mut options = client.options();
        let is_health_watch = request.extensions().get::<HealthCall>().is_some();
        if let Some(config) = client.0.servers.methods.of(request.uri().path()).filter(|_| !is_health_watch) {
            is_repeatable |= config.is_repeatable;
            if !(client.0.servers.replaces_timeouts && request.headers().contains_key("grpc-timeout")) {
                options = config.limit(options, &client.0.servers);
            }
            if let Some(retry) = config.retry {
                request.extensions_mut().insert(retry);
            }
        }
        let Some(layers) = client.0.layers.clone() else {
            return client.0.servers.send_grpc(request, is_repeatable, &options).await;
        };
        let not_run = NotRunPasses::default();
        let limit = client.0.servers.grpc_timeout_of(&request, &options);
        let call = Outgoing {
            request: Request::Grpc(Box::new(request)),
            is_repeatable,
            options,
            passes: Passes::default(),
            not_run: not_run.clone(),
        };
        match call.pass(layers, &client.0.servers, limit).await {
            Ok(Response(Reply::Grpc(response))) => Ok(*response),
            Ok(_) => Err(with_outcome(Status::internal(FOREIGN_RESPONSE), true)),
            Err(Stopped { error, passes }) => {
                Err(with_outcome(status_with_deadline(error, status_of), not_run.may_have_run(passes)))
            }
        }
    }
}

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

/// The client that makes the calls of health watches. Its connections exist before it, and must not keep it alive.
#[derive(Default)]
pub(super) struct HealthClient(Arc<OnceLock<Weak<Shared>>>);

impl HealthClient {
    pub(super) fn set(&self, client: &Client) {
        self.0.get_or_init(|| Arc::downgrade(&client.0));
    }

    /// Returns the function that sends a watch with the client's token. Only watches that the user has asked for pass the layers, which
    /// may count or limit calls.
    pub(super) fn caller(&self, passes_layers: bool) -> HealthCaller {
        let shared = Arc::clone(&self.0);
        Arc::new(move |request| {
            let client = shared.get().and_then(Weak::upgrade).map(|shared| Client(shared, None));
            Box::pin(async move {
                let client = client.ok_or_else(|| Status::cancelled("the client was dropped"))?;
                if passes_layers {
                    return client.channel().send(request).await;
                }
                client.0.servers.send_grpc(request, false, &CallOptions::new()).await
            })
        })
    }
}

/// Judges the status of a call on a [`Channel`], by the facts that the channel has attached to it.
impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        let is_aborted = status.metadata().contains_key(ABORTED_KEY) || reports_timeout(&status);
        match may_have_run(&status) {
            Some(false) => Self::NotRun(status.into()),
            None if !is_aborted => Self::Failed(status.message().to_owned()),
            _ => Self::MayHaveRun(status.into()),
        }
    }
}

/// Returns the status for an error of a call's options or of a layer.
fn status_with_deadline(error: BoxError, otherwise: fn(BoxError) -> Status) -> Status {
    if error.is::<DeadlinePassed>() { Status::deadline_exceeded(error.to_string()) } else { otherwise(error) }
}

impl Servers {
    pub(super) async fn send_grpc(
        &self,
        mut request: http::Request<Body>,
        is_repeatable: bool,
        options: &CallOptions,
    ) -> Result<http::Response<Body>, Status> {
        let invalid = |error: BoxError| Status::invalid_argument(error.to_string());
        let limit = self.grpc_timeout_of(&request, options);
        let limit = self
            .apply(options, limit, &mut request)
            .map_err(|error| with_outcome(status_with_deadline(error, invalid), false))?;
        if let Some(watch) = request.extensions_mut().remove::<HealthCall>() {
            return Box::pin(watch.send(request)).await;
        }
        if is_repeatable {
            request.extensions_mut().insert(Repeatable::default());
        }
        match self.grpc.send(request, limit).await {
            Ok(response) => Ok(response.map(Body::new)),
            // A handler's status that has ended a hedged or retried call is a response, as it is after a single attempt.
            Err(status) if may_have_run(&status).is_none() => Ok(status.into_http()),
            Err(status) => Err(status),
        }
    }

    fn grpc_timeout_of(&self, request: &http::Request<Body>, options: &CallOptions) -> Option<Duration> {
        self.grpc_timeout
            .of(options)
            .filter(|_| !(self.grpc_timeout.is_default && request.headers().contains_key("grpc-timeout")))
    }

    /// Puts the options into a request. What the request has already stays, except a later deadline. Returns the time that is left for the
    /// head of the response, within the client's `limit`.
    fn apply(
        &self,
        options: &CallOptions,
        limit: Option<Duration>,
        request: &mut http::Request<Body>,
    ) -> Result<Option<Duration>, BoxError> {
        let headers = request.headers_mut();
        let limit = options.check(limit)?;
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        if let Some(deadline) = options.own_deadline() {
            limit_time(headers, left(deadline));
        }
        if let Some(deadline) = options.inherited(DeadlineInheritance::UntilResponse) {
            headers.insert(RESPONSE_TIMEOUT_KEY, u64::try_from(left(deadline).as_millis()).unwrap_or(u64::MAX).into());
        }
        if let Some(token) = self.token(options) {
            headers.entry(TOKEN_KEY).or_insert(HeaderValue::from_str(token.reveal())?).set_sensitive(true);
        }
        for (key, value) in &options.metadata {
            headers.try_entry(key)?.or_insert(HeaderValue::from_str(value)?);
        }
        if let Some(key) = options.key {
            request.extensions_mut().get_or_insert(BalanceKey::from(key));
        }
        Ok(limit)
    }
}
