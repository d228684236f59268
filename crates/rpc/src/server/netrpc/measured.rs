//! A layer that records metrics for each net/rpc call by method and status, with the metric names of gRFC A66. It also creates the call's
//! span, and sets the span's status.
//!
//! This is the outermost layer, so it sees panics and expired deadlines as errors. It records a call when the response is ready. A
//! streaming call continues after its initial response, so the [call's task](super::streams) records it instead.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use proconsul_layers::internal::{CallTimer, MethodMetrics, RpcType, server_span, set_server_status};
use proconsul_netrpc::{Answer, Call, Fault, internal::FaultExt};
use proconsul_router::{Code, internal::code_of_error};
use proconsul_trace::Span;
use proconsul_types::Outcome;

use crate::{Method, method::HandlerFailure};

/// The metrics of each method of a server.
pub(super) struct Series {
    /// Indexed like the server's method table. The built-in ping has no entry, and so is not measured.
    methods: Vec<MethodSeries>,
    unknown: Arc<MethodMetrics>,
}

struct MethodSeries {
    metrics: Arc<MethodMetrics>,
    has_streams: bool,
}

impl Series {
    pub(super) fn new(methods: &[Method]) -> Arc<Self> {
        let of_method = |method: &Method| MethodSeries {
            metrics: MethodMetrics::of_server(Some(method.name())),
            has_streams: method.signature.streams() != 0,
        };
        Arc::new(Self { methods: methods.iter().map(of_method).collect(), unknown: MethodMetrics::of_server(None) })
    }

    pub(super) fn of(&self, index: u16) -> Option<&Arc<MethodMetrics>> {
        self.methods.get(usize::from(index)).map(|method| &method.metrics)
    }

    /// Records a request that the connection has rejected before it reached any layer. `index` is the method's index, or `None` for an
    /// unknown method.
    pub(super) fn record_refusal(&self, index: Option<u16>, text: &[u8]) {
        let Some(metrics) = index.map_or(Some(&self.unknown), |index| self.of(index)) else { return };
        metrics.count_start();
        metrics.record_call(
            code_of_error(&String::from_utf8_lossy(text), true, false) as usize,
            std::time::Duration::ZERO,
        );
    }
}

/// Returns the status of a call that has failed.
pub(super) fn status_of(failure: &HandlerFailure) -> Code {
    if failure.value.is_some() { Code::FailedPrecondition } else { status_of_fault(&failure.fault) }
}

pub(super) fn status_of_fault(fault: &Fault) -> Code {
    code_of_error(&String::from_utf8_lossy(fault.text.as_bytes()), fault.is_refusal(), false)
}

#[derive(Clone)]
pub(in crate::server) struct Measured<S> {
    pub(super) inner: S,
    pub(super) series: Arc<Series>,
}

impl<'b, S> tower_service::Service<Call<'b>> for Measured<S>
where
    S: tower_service::Service<Call<'b>, Response = Answer, Error = Fault, Future: Unpin>,
{
    type Response = Answer;
    type Error = Fault;
    type Future = MeasuredFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        self.inner.poll_ready(cx)
    }

    #[inline]
    fn call(&mut self, call: Call<'b>) -> Self::Future {
        let method = self.series.methods.get(usize::from(call.info.method_index));
        let timer = method.map(|method| {
            method.metrics.count_start();
            CallTimer::new(Arc::clone(&method.metrics), call.info.received)
        });
        let span = server_span(RpcType::NetRpc, &call);
        let _entered = span.enter();
        MeasuredFuture {
            timer,
            span,
            has_streams: method.is_some_and(|method| method.has_streams),
            inner: self.inner.call(call),
        }
    }
}

pub(in crate::server) struct MeasuredFuture<F> {
    inner: F,
    timer: Option<CallTimer>,
    span: Span,
    has_streams: bool,
}

impl<F: Future<Output = Result<Answer, Fault>> + Unpin> Future for MeasuredFuture<F> {
    type Output = F::Output;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let _entered = self.span.enter();
        let result = ready!(Pin::new(&mut self.inner).poll(cx));
        let (timer, span) = (self.timer.take(), std::mem::take(&mut self.span));
        let (code, is_refusal) = match &result {
            Ok(Answer::Now(_)) => (Code::Ok, false),
            Ok(Answer::Later(_)) if self.has_streams => {
                if let Some(mut timer) = timer {
                    timer.discard();
                }
                // The streaming call records its own status. Keep its span open until the stream has ended.
                return Poll::Ready(if span.is_recording() {
                    result.map(|it| it.when_done(|_| drop(span)))
                } else {
                    result
                });
            }
            // For a unary call, `Answer::Later` always means that the handler has returned an error with an encoded value, because only a
            // deferred response can carry that value.
            Ok(Answer::Later(_)) => (Code::FailedPrecondition, false),
            Err(fault) => (status_of_fault(fault), fault.is_refusal()),
        };
        if let Some(mut timer) = timer {
            timer.finish(code as usize);
        }
        set_server_status(span.context(), code as usize, is_refusal);
        Poll::Ready(result)
    }
}

impl<F> Drop for MeasuredFuture<F> {
    fn drop(&mut self) {
        set_server_status(self.span.context(), Code::Cancelled as usize, false);
    }
}
