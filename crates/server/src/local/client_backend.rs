//! The backend through which the agent and the HTTP API call their own server. It applies the same limits and metrics as a remote call
//! gets.
//!
//! Consul's agent calls its own server through the same net/rpc interceptors as a remote client, after a separate limiter
//! (`limits.rpc_rate`). HTTP callers therefore share the buckets of `limits.request_limits` with all other clients.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::Map};
use metrics::{Counter, NoopRecorder};
use parking_lot::Mutex;
use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply};
use proconsul_layers::{
    RequestLimits,
    internal::{RpcType, Stack, stack},
};
use proconsul_services::ServerBackend;
use proconsul_structs::METHODS;
use proconsul_trace::{ErrorType, Span, internal::error_type};
use proconsul_types::{
    Call, CallInfo, Outcome, Rejected, WireText,
    internal::{TokenBucket, metric},
};
use tower_service::Service;

/// Backend of the agent and the HTTP API. Clones share their limits.
#[derive(Clone)]
pub(crate) struct ClientBackend(Arc<Shared>);

struct Shared {
    backend: ServerBackend,
    layers: Stack<Run>,
    /// `bucket` is set. A call without a limit takes no lock.
    is_limited: AtomicBool,
    bucket: Mutex<Option<TokenBucket>>,
    calls: Counter,
    exceeded: Counter,
}

impl ClientBackend {
    pub(crate) fn new(backend: ServerBackend, limits: Arc<RequestLimits>) -> Self {
        // `rpc.request` counts requests from the network, so the counter that the layers create now must record nothing. Their list of
        // slow calls is not the server's: the layers cannot see here that a query is parked, and would list each one as slow.
        let layers = || stack(Run, METHODS.len(), RpcType::NetRpc, Arc::default(), limits);
        Self(Arc::new(Shared {
            backend,
            layers: metrics::with_local_recorder(&NoopRecorder, layers),
            is_limited: AtomicBool::new(false),
            bucket: Mutex::new(None),
            calls: metrics::counter!(metric::CLIENT_RPC.name),
            exceeded: metrics::counter!(metric::CLIENT_RPC_EXCEEDED.name),
        }))
    }

    /// Replaces the limit, with a full bucket. A negative rate is no limit.
    pub(crate) fn set_rate(&self, rate: f64, burst: u32) {
        let mut bucket = self.0.bucket.lock();
        *bucket = (rate >= 0.0 && rate.is_finite()).then(|| TokenBucket::full(rate, burst, Instant::now()));
        self.0.is_limited.store(bucket.is_some(), Relaxed);
    }
}

impl EncodedBackend for ClientBackend {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        let (shared, received) = (&*self.0, Instant::now());
        shared.calls.increment(1);
        if shared.is_limited.load(Relaxed) && shared.bucket.lock().as_mut().is_some_and(|it| !it.take(received)) {
            shared.exceeded.increment(1);
            let text = String::from(WireText::RPC_RATE_EXCEEDED);
            return Box::pin(std::future::ready(Err(CallError::Failed(text.into()))));
        }
        // The backend enforces the origin's deadline itself, and answers a blocking query when it passes.
        let (method, method_index, peer) = (call.method, call.method_index, call.origin.peer);
        let info = CallInfo { method, method_index, peer, received, deadline: None };
        let called = shared.layers.clone().call(LazyCall { info, reply: shared.backend.call_encoded(call) });
        let called = Span::child(method.name).instrument_fallible(called);
        let refused = move |Refused(error)| {
            if error.is_token_limit() {
                shared.bucket.lock().iter_mut().for_each(TokenBucket::give_back);
            }
            error
        };
        Box::pin(called.map(move |outcome| outcome.map(|Replied(reply)| reply).map_err(refused)))
    }
}

/// Call that does nothing until its reply is polled, so that a layer refuses it by dropping it.
struct LazyCall<'a> {
    info: CallInfo,
    reply: EncodedReply<'a>,
}

impl Call for LazyCall<'_> {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}

struct Replied(Bytes);

impl Outcome for Replied {
    fn is_done(&self) -> bool {
        true
    }

    fn when_done<F: FnOnce(bool) + Send + 'static>(self, finish: F) -> Self {
        finish(true);
        self
    }
}

struct Refused(CallError);

impl ErrorType for Refused {
    fn error_type(&self) -> &'static str {
        error_type(self.0.to_string().as_bytes())
    }
}

impl From<Rejected> for Refused {
    fn from(rejected: Rejected) -> Self {
        Self(CallError::Failed(rejected.to_string().into()))
    }
}

/// Innermost service: lets the call run.
#[derive(Clone, Copy)]
struct Run;

impl<'a> Service<LazyCall<'a>> for Run {
    type Response = Replied;
    type Error = Refused;
    type Future = Map<EncodedReply<'a>, fn(Result<Bytes, CallError>) -> Result<Replied, Refused>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Refused>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: LazyCall<'a>) -> Self::Future {
        call.reply.map(|outcome| outcome.map(Replied).map_err(Refused))
    }
}
