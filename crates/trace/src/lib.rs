//! Traces of calls across processes: the W3C trace context, sampling, and spans.
//!
//! A server starts a [`Span::server`] for each call, and runs the handler inside it. The current span is thread-local,
//! so any code in the handler can add a [`Span::child`] without an extra argument. A client sends [`Context::current`]
//! to the next process. Finished spans go to the process's [`Tracer`].
//!
//! ```
//! use proconsul_trace::Span;
//!
//! # async fn query_the_database() {}
//! async fn handler() {
//!     Span::child("query").instrument(query_the_database()).await;
//! }
//! ```
//!
//! Outside a recorded call, a span is a null pointer, and creating one only reads a thread-local. `proconsul-otlp`
//! exports the spans, and each protocol's crate puts the context on the wire.
mod bridge; // the current span of another tracing library
mod context; // the trace context, and the current context of each thread
mod hops; // spans that return to the caller with the response
mod parent; // the `traceparent` header
mod record; // finished spans
mod span; // spans in progress
mod state; // the headers `tracestate` and `baggage`
mod tracer; // sampling, and the destination of spans

#[doc(hidden)]
pub mod internal;

pub use context::{Context, Entered};
pub use parent::TraceParent;
pub use record::{Kind, Record, Value};
pub use span::{Fallible, Instrumented, SPANS_PER_CALL_MAX, Span};
pub use state::{BAGGAGE_BYTES_MAX, STATE_BYTES_MAX};
pub use tracer::{Sampler, Sink, TRACES_PER_SECOND_DEFAULT, Tracer};

/// An error that can be recorded on a span.
pub trait ErrorType {
    /// Returns the class of the error, for the attribute `error.type`. It is never the error's text, which may repeat the request.
    fn error_type(&self) -> &'static str;
}
