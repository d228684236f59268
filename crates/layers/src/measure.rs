//! The layer that counts calls and records their durations, under Consul's metric names.
use std::{
    future::Future,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use metrics::{Counter, Histogram};
use proconsul_types::{Call, MethodRow, Operation, Outcome, internal::metric};
use tower_layer::Layer;
use tower_service::Service;

use crate::{RequestLimits, SlowCalls};

/// RPC system that a call came by: the label `rpc_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcType {
    /// net/rpc from a client.
    NetRpc,
    /// gRPC, on any of its ports.
    Grpc,
    /// A call that the server makes itself.
    Internal,
}

impl RpcType {
    const fn as_str(self) -> &'static str {
        match self {
            Self::NetRpc => "net/rpc",
            Self::Grpc => "grpc",
            Self::Internal => "internal",
        }
    }
}

/// Records [`metric::RPC_SERVER_CALL`] for every call that gets a response, and also [`metric::RPC_REQUEST`] for
/// net/rpc calls. Keeps a list of the slowest calls.
#[derive(Clone)]
pub(crate) struct MeasureLayer {
    handles: Arc<Handles>,
}

impl MeasureLayer {
    /// Creates the metrics layer for a server that has `methods` RPC methods, so every `method_index` must be below that number.
    ///
    /// Metrics go to the recorder that is installed now, and the slowest calls to `slow`. The rate limits in `role` are not applied here:
    /// they only report whether this server is the Raft leader, for the label `leader`.
    pub(crate) fn new(methods: usize, rpc_type: RpcType, slow: Arc<SlowCalls>, role: Arc<RequestLimits>) -> Self {
        let requests = match rpc_type {
            RpcType::NetRpc => metrics::counter!(metric::RPC_REQUEST.name),
            RpcType::Grpc | RpcType::Internal => Counter::noop(),
        };
        let handles = (0..methods).map(|_| Default::default()).collect();
        Self { handles: Arc::new(Handles { rpc_type, requests, handles, slow, role }) }
    }
}

impl<S> Layer<S> for MeasureLayer {
    type Service = Measure<S>;

    fn layer(&self, inner: S) -> Measure<S> {
        Measure { inner, handles: Arc::clone(&self.handles) }
    }
}

/// Cached metric handles, so that each is looked up by name only once. `handles` is indexed by method, then by whether
/// the server is the leader, then by whether the call failed.
struct Handles {
    rpc_type: RpcType,
    requests: Counter,
    handles: Vec<[OnceLock<[Histogram; 2]>; 2]>,
    role: Arc<RequestLimits>,
    slow: Arc<SlowCalls>,
}

impl Handles {
    fn record(&self, index: u16, method: &'static MethodRow, took: Duration, ok: bool) {
        self.requests.increment(1);
        let Some(slot) = self.handles.get(usize::from(index)) else { return };
        let leads = self.role.leads();
        let pair = slot[usize::from(leads)]
            .get_or_init(|| ["false", "true"].map(|errored| self.handle(method, errored, leads)));
        pair[usize::from(!ok)].record(took.as_secs_f64() * 1e3);
    }

    fn handle(&self, method: &'static MethodRow, errored: &'static str, leads: bool) -> Histogram {
        let request_type = match method.operation {
            Operation::Read => "read",
            Operation::Write | Operation::Exempt => "write",
        };
        metrics::histogram!(metric::RPC_SERVER_CALL.name, "method" => method.name, "errored" => errored,
            "request_type" => request_type, "rpc_type" => self.rpc_type.as_str(), "leader" => leads.to_string())
    }
}

/// The service that `MeasureLayer` makes.
#[derive(Clone)]
pub struct Measure<S> {
    inner: S,
    handles: Arc<Handles>,
}

impl<S, R> Service<R> for Measure<S>
where
    R: Call,
    S: Service<R>,
    S::Response: Outcome,
    S::Future: Unpin,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = MeasureFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    #[inline]
    fn call(&mut self, request: R) -> Self::Future {
        let info = request.info();
        let peer = info.peer;
        let sample = Sample {
            handles: Arc::clone(&self.handles),
            index: info.method_index,
            method: info.method,
            since: info.received,
        };
        MeasureFuture { sample: Some(sample), peer, inner: self.inner.call(request) }
    }
}

struct Sample {
    handles: Arc<Handles>,
    index: u16,
    method: &'static MethodRow,
    since: Instant,
}

impl Sample {
    /// Records the duration and the result of a finished call, including any time that it spent waiting as a blocking
    /// query or a stream.
    fn record(self, ok: bool) {
        self.handles.record(self.index, self.method, self.since.elapsed(), ok);
    }

    /// Records the duration and result of a call that was complete when its handler returned. It also adds the call to the list of the
    /// slowest calls, if it is slow enough.
    fn record_and_note(self, peer: SocketAddr, ok: bool) {
        let took = self.since.elapsed();
        self.handles.slow.note(self.method, peer, self.since, took, !ok);
        self.handles.record(self.index, self.method, took, ok);
    }

    /// Offers a call to the list of slow calls when its handler has returned but its response is still pending. Only
    /// the time so far counts, because a blocking query is meant to wait.
    fn note(&self, peer: SocketAddr) {
        self.handles.slow.note(self.method, peer, self.since, self.since.elapsed(), false);
    }
}

/// The future of [`Measure`].
pub struct MeasureFuture<F> {
    sample: Option<Sample>,
    /// The caller's address. It is kept outside `Sample` to keep that small, because a blocking query holds its sample
    /// for as long as it waits.
    peer: SocketAddr,
    inner: F,
}

impl<F, T, E> Future for MeasureFuture<F>
where
    F: Future<Output = Result<T, E>> + Unpin,
    T: Outcome,
{
    type Output = Result<T, E>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Poll::Ready(result) = Pin::new(&mut self.inner).poll(cx) else { return Poll::Pending };
        let Some(sample) = self.sample.take() else { return Poll::Ready(result) };
        Poll::Ready(match result {
            Ok(response) if !response.is_done() => {
                sample.note(self.peer);
                Ok(response.when_done(move |ok| sample.record(ok)))
            }
            result => {
                sample.record_and_note(self.peer, result.is_ok());
                result
            }
        })
    }
}
