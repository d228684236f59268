//! A server layer that rate-limits each caller separately.
use std::{
    future::{Ready, ready},
    sync::Arc,
    task::{self, Poll},
};

use futures_util::future::Either;
use proconsul_layers::{CallerRates, LimitMode, internal::CallerLimits};
use proconsul_types::{Operation, internal::metric};
use tower_layer::Layer;
use tower_service::Service;

use crate::{BoxError, Context, Incoming, Next, Response};

/// The error with which [`LimitCallers`] rejects a call. The client gets [`CallError::NotRun`](crate::CallError::NotRun), or
/// `RESOURCE_EXHAUSTED` on gRPC.
#[derive(Clone, Copy, Debug, Default, thiserror::Error)]
#[error("the caller's rate limit is exceeded: try again later")]
#[non_exhaustive]
pub struct RateLimited;

/// A [server layer](crate::ServerBuilder::layer) that rate-limits each caller separately. Clones share their rates and their state.
///
/// Each caller has two rates, in calls per second. The read rate applies to [repeatable](Context::is_repeatable) net/rpc methods and to
/// watches. The write rate applies to all other methods, including gRPC and plain HTTP. A caller can use ten seconds' worth of its rate
/// in one burst.
///
/// ```
/// use proconsul_rpc::{CallerRates, LimitCallers, Server};
///
/// let limits = LimitCallers::by(CallerRates::enforcing(100.0, 10.0), |call| call.address().ip().to_string());
/// let builder = Server::builder().layer(limits.clone());
/// // Later, while the server runs:
/// limits.set_rates(CallerRates::enforcing(100.0, 10.0).with_override("10.0.0.7", 5.0, 0.0));
/// ```
#[derive(Clone)]
pub struct LimitCallers(Arc<Shared>);

struct Shared {
    limits: CallerLimits,
    name_of: Box<dyn Fn(&Context) -> String + Send + Sync>,
}

impl LimitCallers {
    /// Creates a layer that identifies each caller by the result of `name_of`.
    ///
    /// Use something that a caller cannot choose freely, such as its IP address, its certificate, or a token that an earlier layer has
    /// verified.
    pub fn by(rates: CallerRates, name_of: impl Fn(&Context) -> String + Send + Sync + 'static) -> Self {
        Self(Arc::new(Shared { limits: CallerLimits::new(rates), name_of: Box::new(name_of) }))
    }

    /// Changes the rates of a running server.
    pub fn set_rates(&self, rates: CallerRates) {
        self.0.limits.set(rates);
    }

    fn refuses(&self, call: &Context) -> bool {
        let Shared { limits, name_of } = &*self.0;
        if !limits.is_enabled() {
            return false;
        }
        let (operation, limit_type) =
            if call.is_repeatable() { (Operation::Read, "caller/read") } else { (Operation::Write, "caller/write") };
        let Err(mode) = limits.take(&name_of(call), operation) else { return false };
        // A gRPC caller can send any method name, so using that name as a label would allow unbounded cardinality.
        let op = if call.method().starts_with('/') { "grpc" } else { call.method() }.to_owned();
        metrics::counter!(metric::RPC_RATE_LIMIT_EXCEEDED.name, "limit_type" => limit_type, "op" => op, "mode" => mode.as_str())
            .increment(1);
        mode == LimitMode::Enforcing
    }
}

impl std::fmt::Debug for LimitCallers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.limits.fmt(f)
    }
}

impl Layer<Next<Incoming>> for LimitCallers {
    type Service = LimitedCallers;

    fn layer(&self, next: Next<Incoming>) -> LimitedCallers {
        LimitedCallers { limits: self.clone(), next }
    }
}

/// The tower service that the layer [`LimitCallers`] creates.
#[derive(Clone, Debug)]
pub struct LimitedCallers {
    limits: LimitCallers,
    next: Next<Incoming>,
}

impl Service<Incoming> for LimitedCallers {
    type Response = Response;
    type Error = BoxError;
    type Future = Either<Ready<Result<Response, BoxError>>, <Next<Incoming> as Service<Incoming>>::Future>;

    fn poll_ready(&mut self, cx: &mut task::Context<'_>) -> Poll<Result<(), BoxError>> {
        self.next.poll_ready(cx)
    }

    fn call(&mut self, call: Incoming) -> Self::Future {
        if self.limits.refuses(call.context()) {
            return Either::Left(ready(Err(RateLimited.into())));
        }
        Either::Right(self.next.call(call))
    }
}
