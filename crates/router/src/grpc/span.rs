//! Starts the client's tracing span for a gRPC call, and updates the span when the response headers or an error arrive.
use http::{Response, request::Parts};
use proconsul_trace::{
    Context, Span,
    internal::{ContextExt as _, HOPS_KEY},
};
use tonic::Status;

use crate::{Cause, Code, http2::trace_headers::propagate_trace, router::OpenSpan};

/// Begins the client span of a call, and puts the trace into the request. The router ends it with the call's final status.
pub(super) fn begin(request: &mut Parts, is_forwarded: bool) -> OpenSpan {
    let method = request.uri.path().trim_start_matches('/');
    let mut span = Span::client(|| method.to_owned().into());
    if span.is_recording() {
        span.set("rpc.system.name", "grpc");
        span.set("rpc.method", method.to_owned());
        // Preset the status to `CANCELLED`, in case the call is dropped before it reaches the router. The final status overwrites it.
        span.set_error(Some(Code::Cancelled.name()));
    }
    if let Some(baggage) = propagate_trace(&span, &mut request.headers, is_forwarded) {
        request.extensions.insert(baggage);
    }
    OpenSpan::take_over(&mut span)
}

/// Finishes the tracing work when the response headers or an error arrive.
///
/// It collects the hops from the headers. Hops are the spans that downstream processes return to a caller that asks for them. After an
/// error it ends the span, in case the call failed before it reached the router.
///
/// The span of a forwarded call also ends here, because it must be included in the hops that this process returns in its own response
/// headers.
pub(super) fn responded<B>(span: &OpenSpan, result: &mut Result<Response<B>, Status>, is_forwarded: bool) {
    match result {
        Ok(response) => {
            if let Some(collector) = Context::current_hops()
                && let Some(hops) = response.headers_mut().remove(HOPS_KEY)
            {
                collector.receive(hops.as_bytes());
            }
            if is_forwarded {
                span.finish(Code::Ok);
            }
        }
        Err(status) => span.finish(Cause::code_of_status(status)),
    }
}
