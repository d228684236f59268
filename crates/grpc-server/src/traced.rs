//! The tracing of a call.
//!
//! The request's `traceparent` names the trace that the call continues. If the caller asks for it, the response's
//! metadata returns the spans that the call has produced, which are called its hops.
use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use http::{HeaderMap, HeaderName, HeaderValue};
use proconsul_http2::fields;
use proconsul_trace::{
    ErrorType, TraceParent,
    internal::{BAGGAGE_KEY, Carrier, ContextExt as _, HOPS_KEY, Hops, STATE_KEY},
};
use tonic::{Code, Status};
use tower_service::Service;

use crate::{
    answer::{Answer, Refusal},
    call::GrpcCall,
};

/// The longest method name that is put into a span. A service without a method table accepts any name from a client.
const METHOD_BYTES_MAX: usize = 256;

/// Returns the trace context in a request's headers. A request without exactly one `traceparent`, such as a call from
/// within this process, continues the current trace.
pub(crate) fn caller(headers: &HeaderMap) -> Option<proconsul_trace::Context> {
    if fields::find(headers, TraceParent::KEY).is_none() {
        return proconsul_trace::Context::current();
    }
    let mut values = headers.get_all(const { HeaderName::from_static(TraceParent::KEY) }).into_iter();
    match (values.next(), values.next()) {
        (Some(only), None) => {
            let context =
                proconsul_trace::Context::remote(TraceParent::parse(only.as_bytes())?, headers.contains_key(HOPS_KEY));
            Some(context.with_state(headers.get_all(STATE_KEY)).with_baggage(headers.get_all(BAGGAGE_KEY)))
        }
        _ => proconsul_trace::Context::current(),
    }
}

impl Carrier for GrpcCall {
    fn trace_context(&self) -> Option<proconsul_trace::Context> {
        self.trace.clone()
    }

    fn method_name(&self) -> Option<&str> {
        Some(self.request.uri().path().trim_start_matches('/')).filter(|name| name.len() <= METHOD_BYTES_MAX)
    }
}

impl ErrorType for Refusal {
    fn error_type(&self) -> &'static str {
        code_name(
            self.0.headers().get(Status::GRPC_STATUS).map_or(Code::Unknown, |code| Code::from_bytes(code.as_bytes())),
        )
    }
}

/// Returns the name of a status code in gRPC's specification, such as `PERMISSION_DENIED`.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// A layer that adds the spans of a call to the head of its response, if the caller has asked for them. It wraps the
/// trace layer, so that the call's own span has ended and is included.
#[derive(Clone)]
pub(crate) struct ReturnHops<S>(pub(crate) S);

impl<S: Service<GrpcCall, Response = Answer, Error = Refusal, Future: Unpin>> Service<GrpcCall> for ReturnHops<S> {
    type Response = Answer;
    type Error = Refusal;
    type Future = WithHops<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Refusal>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, call: GrpcCall) -> Self::Future {
        let hops = call.trace.as_ref().and_then(|trace| trace.hops().cloned());
        WithHops { hops, inner: self.0.call(call) }
    }
}

pub(crate) struct WithHops<F> {
    inner: F,
    hops: Option<Arc<Hops>>,
}

impl<F: Future<Output = Result<Answer, Refusal>> + Unpin> Future for WithHops<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut result = ready!(Pin::new(&mut self.inner).poll(cx));
        if let Some(Ok(hops)) = self.hops.take().map(|hops| HeaderValue::try_from(hops.encode())) {
            match &mut result {
                Ok(answer) => answer.response.headers_mut().insert(HOPS_KEY, hops),
                Err(refusal) => refusal.0.headers_mut().insert(HOPS_KEY, hops),
            };
        }
        Poll::Ready(result)
    }
}
