//! The span of each call, by OpenTelemetry's conventions for RPC.
use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use proconsul_trace::{
    ErrorType, Span,
    internal::{Carrier, ContextExt as _},
};
use proconsul_types::{Call, Category, MethodRow, Outcome, internal::status::is_server_fault};
use tower_layer::Layer;
use tower_service::Service;

use crate::{call_metrics::status_name, measure::RpcType};

/// Runs each call inside a [`Span::server`] that continues the caller's trace.
///
/// Put it in front of the [`stack`](crate::stack::stack), so that rejected calls have spans too. If the process has no
/// tracer, a call without a `traceparent` costs only two loads from memory.
#[derive(Clone, Copy, Debug)]
pub struct TraceLayer(Option<RpcType>);

impl TraceLayer {
    /// Makes a layer for the calls of one RPC system.
    pub fn new(rpc_type: RpcType) -> Self {
        Self(Some(rpc_type))
    }

    /// Makes a layer that only enters a call's context, for a server that begins and ends the [span](server_span) itself.
    pub fn without_spans() -> Self {
        Self(None)
    }
}

impl<S> Layer<S> for TraceLayer {
    type Service = Trace<S>;

    fn layer(&self, inner: S) -> Trace<S> {
        Trace { inner, rpc_type: self.0 }
    }
}

/// See [`TraceLayer`].
#[derive(Clone, Debug)]
pub struct Trace<S> {
    inner: S,
    /// The RPC system that the spans name, or `None` if the layer only enters each call's trace context and begins no
    /// spans.
    rpc_type: Option<RpcType>,
}

impl<S, R> Service<R> for Trace<S>
where
    R: Call + Carrier,
    S: Service<R, Response: Outcome, Error: ErrorType, Future: Unpin>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = TraceFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    #[inline]
    fn call(&mut self, request: R) -> Self::Future {
        let span = match self.rpc_type {
            Some(rpc_type) => server_span(rpc_type, &request),
            None => request.trace_context().map_or_else(Span::default, Span::carrying),
        };
        let _entered = span.enter();
        TraceFuture { inner: self.inner.call(request), span }
    }
}

/// Begins the span of a call, which continues its caller's trace.
#[inline]
pub fn server_span(rpc_type: RpcType, request: &(impl Call + Carrier)) -> Span {
    let info = request.info();
    let caller = request.trace_context();
    let name = || request.method_name().unwrap_or(info.method.name).to_owned();
    let mut span = match caller {
        None if is_probe(info.method) => Span::default(),
        _ => Span::server(|| name().into(), caller),
    };
    if span.is_recording() {
        span.set("rpc.system.name", if rpc_type == RpcType::Grpc { "grpc" } else { "netrpc" });
        span.set("rpc.method", name());
        span.set_client(info.peer);
        // Preset the error for a call that is dropped. A call that completes overwrites it with its result.
        span.set_error(Some("cancelled"));
    }
    span
}

/// Sets the numeric gRPC `status` on a call's [`server_span`]. The span is marked as an error only if the status is the
/// server's fault.
#[inline]
pub fn set_server_status(call: Option<&proconsul_trace::Context>, status: usize, is_refusal: bool) {
    if let Some(call) = call {
        call.set_call_status(status_name(status), is_server_fault(status, is_refusal));
    }
}

/// Returns true for the pings and health checks that peers make all the time. They begin no trace.
#[inline]
fn is_probe(method: &MethodRow) -> bool {
    method.category == Category::Status || method.name == "Status.Ping" || method.name.starts_with("grpc.health.")
}

/// The future of [`Trace`].
#[derive(Debug)]
pub struct TraceFuture<F> {
    inner: F,
    span: Span,
}

impl<F, T, E> Future for TraceFuture<F>
where
    F: Future<Output = Result<T, E>> + Unpin,
    T: Outcome,
    E: ErrorType,
{
    type Output = Result<T, E>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.span.is_none() {
            return Pin::new(&mut self.inner).poll(cx);
        }
        let _entered = self.span.enter();
        let result = ready!(Pin::new(&mut self.inner).poll(cx));
        let mut span = std::mem::take(&mut self.span);
        Poll::Ready(match result {
            Ok(response) if span.is_recording() => {
                Ok(response.when_done(move |ok| span.set_error((!ok).then_some("_OTHER"))))
            }
            Ok(response) => Ok(response),
            Err(error) => {
                span.set_error(Some(error.error_type()));
                Err(error)
            }
        })
    }
}
