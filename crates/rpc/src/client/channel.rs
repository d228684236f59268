//! The channel for tonic's generated clients.
#[cfg(feature = "tonic-channel")]
mod bridge; // wraps the channel in a `tonic::transport::Channel`

use std::{
    sync::{Arc, OnceLock, Weak},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue};
use proconsul_router::{
    grpc::{BalanceKey, Repeatable},
    internal::{GrpcChannelExt, HealthCall, HealthCaller, limit_time, may_have_run, with_outcome},
    key_of,
};
use proconsul_types::Secret;
use tokio::time::Instant;
use tonic::{Status, body::Body};
use tower_service::Service;

use super::{
    CallOptions, Client, DeadlineInheritance, Outgoing, Servers, Shared,
    outgoing::{NotRunPasses, Request},
    time_limits::CallLimits,
};
use crate::{
    BoxError, CallError, Response,
    error::{DeadlinePassed, reports_timeout},
    inherited::RESPONSE_TIMEOUT_KEY,
    layers::{FOREIGN_RESPONSE, Passes, Reply, Stopped},
    server::{TOKEN_KEY, status_of},
};

/// The metadata key with which a server marks a status that did not come from the handler, for example after a panic or a deadline. The
/// handler may have run.
const ABORTED_KEY: &str = "proconsul-aborted";

/// A replacement for tonic's `Channel`, as in `GreeterClient::new(client.channel())`. Requires the feature `grpc`.
///
/// The channel picks a server for each call, by the same [rules](crate::guide::calls) as for net/rpc. If a call's connection is lost, the
/// call fails with `UNAVAILABLE`, unless it is [repeatable](Self::repeatable) or has a retry policy. `CallError::from(status)` says whether
/// the handler of a failed call may have run.
///
/// Calls have no timeout by default. tonic's `Request::set_timeout` limits a whole call, and
/// [`ClientBuilder::timeout`](crate::ClientBuilder::timeout) or [`grpc_timeout`](crate::ClientBuilder::grpc_timeout) limits the wait for
/// the response's headers.
#[derive(Clone, Debug)]
pub struct Channel {
    pub(super) client: Client,
    is_repeatable: bool,
    key: Option<BalanceKey>,
}

impl Client {
    /// Returns a channel for the clients that tonic generates. It shares this client's servers, connections and settings.
    pub fn channel(&self) -> Channel {
        Channel { client: self.clone(), is_repeatable: false, key: None }
    }
}

impl Channel {
    /// Declares that every call on this channel is a read, or a write with an idempotency key. For single methods, use
    /// [`MethodConfig::repeatable`](crate::MethodConfig::repeatable).
    ///
    /// Such a call is retried if its connection is lost before the response begins, and hedged if its server
    /// [stops responding to pings](crate::guide::calls#slow-is-not-dead). A request of more than 16 MiB is neither retried nor hedged.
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

    /// Routes this channel's calls by consistent hashing of `key`. Clients with the same list of servers choose the same server.
    ///
    /// A key moves to another server if its server is removed or becomes unhealthy. Some keys also move when a server is added.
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
        let mut limits = client.limits();
        let is_health_watch = request.extensions().get::<HealthCall>().is_some();
        if let Some(config) = client.0.servers.methods.of(request.uri().path()).filter(|_| !is_health_watch) {
            is_repeatable |= config.is_repeatable;
            if !(client.0.servers.replaces_timeouts && request.headers().contains_key("grpc-timeout")) {
                config.limit(&mut limits, &client.0.servers);
            }
            if let Some(retry) = config.retry {
                request.extensions_mut().insert(retry);
            }
        }
        let Some(layers) = &client.0.layers else {
            limits.begin();
            return client.0.servers.send_grpc(request, is_repeatable, client.options(), &limits).await;
        };
        let not_run = NotRunPasses::default();
        let limit = client.0.servers.grpc_timeout_of(&request, &limits);
        let call = Outgoing {
            request: Request::Grpc(Box::new(request)),
            is_repeatable,
            options: client.options_for_layers(limits),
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
        // Allocate first, so that the large future is built in place. `Box::pin` would build it on the stack and then copy all of it.
        Box::into_pin(Box::write(Box::new_uninit(), self.clone().send(request)))
    }
}

/// A weak reference to the client, through which its gRPC connections make their health-check `Watch` calls.
///
/// It is filled in later, because the connection settings are built before the client. It is weak, so that the connections do not keep the
/// client alive.
#[derive(Default)]
pub(super) struct HealthClient(Arc<OnceLock<Weak<Shared>>>);

impl HealthClient {
    pub(super) fn set(&self, client: &Client) {
        self.0.get_or_init(|| Arc::downgrade(&client.0));
    }

    /// Returns a function that sends a health `Watch` call with the client's token.
    ///
    /// The call passes through the client's layers only if `passes_layers` is true, which means that the user has enabled health checking
    /// explicitly. Otherwise a layer would count or limit calls that the user has not asked for.
    pub(super) fn caller(&self, passes_layers: bool) -> HealthCaller {
        let shared = Arc::clone(&self.0);
        Arc::new(move |request| {
            let client = shared.get().and_then(Weak::upgrade).map(|shared| Client(shared, None));
            Box::pin(async move {
                let client = client.ok_or_else(|| Status::cancelled("the client was dropped"))?;
                if passes_layers {
                    return client.channel().send(request).await;
                }
                client.0.servers.send_grpc(request, false, client.options(), &CallLimits::default()).await
            })
        })
    }
}

/// Determines whether a failed call on a [`Channel`] has run. Pass the status as the call returned it, because a status that you rebuild
/// from its code and message lacks that information.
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

/// Converts an error from a call's options or from a layer to a status. An expired deadline becomes `DEADLINE_EXCEEDED`, and `otherwise`
/// converts any other error.
fn status_with_deadline(error: BoxError, otherwise: fn(BoxError) -> Status) -> Status {
    if error.is::<DeadlinePassed>() { Status::deadline_exceeded(error.to_string()) } else { otherwise(error) }
}

impl Servers {
    /// Sends a gRPC call to a server, after any of the user's tower layers have run.
    ///
    /// The call's time limits come from `limits` rather than from `options`. Their timeout must already have been converted to a deadline
    /// by `CallLimits::begin`.
    pub(super) async fn send_grpc(
        &self,
        mut request: http::Request<Body>,
        is_repeatable: bool,
        options: &CallOptions,
        limits: &CallLimits,
    ) -> Result<http::Response<Body>, Status> {
        let invalid = |error: BoxError| Status::invalid_argument(error.to_string());
        let limit = self.grpc_timeout_of(&request, limits);
        let limit = self
            .apply(options, limits, limit, &mut request)
            .map_err(|error| with_outcome(status_with_deadline(error, invalid), false))?;
        if let Some(watch) = request.extensions_mut().remove::<HealthCall>() {
            return Box::pin(watch.send(request)).await;
        }
        if is_repeatable {
            request.extensions_mut().insert(Repeatable::default());
        }
        match self.grpc.send(request, limit).await {
            Ok(response) => Ok(response.map(Body::new)),
            // The router returns a handler's error status as `Err` after a retry or a hedged request. Convert it to a response, which is
            // how the same status arrives after a single attempt.
            Err(status) if may_have_run(&status).is_none() => Ok(status.into_http()),
            Err(status) => Err(status),
        }
    }

    fn grpc_timeout_of(&self, request: &http::Request<Body>, limits: &CallLimits) -> Option<Duration> {
        self.grpc_timeout
            .of(limits)
            .filter(|_| !(self.grpc_timeout.is_default && request.headers().contains_key("grpc-timeout")))
    }

    /// Applies the call's options to a gRPC request, and returns how long to wait for the response headers, which is at most `limit`.
    ///
    /// If the request already has a `grpc-timeout`, the earlier deadline applies. The client's token is added only if neither the options
    /// nor the request has a token.
    fn apply(
        &self,
        options: &CallOptions,
        limits: &CallLimits,
        limit: Option<Duration>,
        request: &mut http::Request<Body>,
    ) -> Result<Option<Duration>, BoxError> {
        let headers = request.headers_mut();
        options.replace_headers(headers)?;
        let limit = limits.time_left(limit)?;
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        if let Some(deadline) = limits.own_deadline() {
            limit_time(headers, left(deadline));
        }
        if let Some(deadline) = limits.inherited(DeadlineInheritance::UntilResponse) {
            headers.insert(RESPONSE_TIMEOUT_KEY, u64::try_from(left(deadline).as_millis()).unwrap_or(u64::MAX).into());
        }
        if options.token.is_none()
            && let Some(token) = self.token(options)
        {
            headers.entry(TOKEN_KEY).or_insert(token_value(&token)?).set_sensitive(true);
        }
        if let Some(key) = options.key {
            request.extensions_mut().get_or_insert(BalanceKey::from(key));
        }
        Ok(limit)
    }
}

impl CallOptions {
    /// Writes the token and the metadata of these options into `headers`. All existing values of those headers are replaced, because in a
    /// forwarded request they may come from an untrusted caller.
    pub(super) fn replace_headers(&self, headers: &mut HeaderMap) -> Result<(), BoxError> {
        self.check()?;
        if let Some(token) = &self.token {
            headers.try_insert(TOKEN_KEY, token_value(token)?)?;
        }
        for (key, value) in self.metadata.entries() {
            headers.try_insert(HeaderName::try_from(key)?, HeaderValue::from_str(value)?)?;
        }
        Ok(())
    }
}

fn token_value(token: &Secret) -> Result<HeaderValue, BoxError> {
    let mut value = HeaderValue::from_str(token.reveal())?;
    value.set_sensitive(true);
    Ok(value)
}
