//! Joins the traces of calls with the spans of OpenTelemetry.
use std::any::Any;

use opentelemetry::{
    baggage::BaggageExt,
    trace::{SpanContext, TraceContextExt, TraceFlags},
};
use proconsul_trace::{Context, TraceParent, internal::Bridge};

/// Puts calls and your OpenTelemetry spans, such as spans from `tracing-opentelemetry`, into the same trace. Call it once, at the start of
/// `main`.
///
/// Requires the feature `opentelemetry`, and works with `opentelemetry` 0.33 and `tracing-opentelemetry` 0.34.
///
/// A span that a handler opens becomes a child of its call, and a call that is made inside a span becomes a child of that span. This works
/// for both net/rpc and gRPC, and needs neither an interceptor nor a propagator.
///
/// A caller's baggage is forwarded without being parsed, and [`Context::baggage`] returns it. If you put baggage into OpenTelemetry's
/// context, calls that you make inside a span carry both. Where both have an entry with the same name, your entry replaces the caller's.
///
/// ```
/// proconsul_rpc::join_opentelemetry();
/// ```
pub fn join_opentelemetry() {
    Bridge { enter, current }.install();
}

/// The caller's baggage. It is stored in OpenTelemetry's context, so that it follows a handler's spans into other tasks.
struct CallerBaggage(Option<String>);

fn enter(context: &Context) -> Box<dyn Any> {
    let parent = context.parent();
    let state = context.state().and_then(|state| state.parse().ok()).unwrap_or_default();
    let span =
        SpanContext::new(parent.trace_id.into(), parent.span_id.into(), TraceFlags::new(parent.flags()), true, state);
    let mut joined = opentelemetry::Context::current().with_remote_span_context(span);
    if joined.get::<CallerBaggage>().and_then(|outer| outer.0.as_deref()) != context.baggage() {
        joined = joined.with_value(CallerBaggage(context.baggage().map(String::from)));
    }
    Box::new(joined.attach())
}

fn current() -> Option<Context> {
    opentelemetry::Context::map_current(|current| {
        let span = current.span();
        let span = span.span_context();
        let trace_id = u128::from_be_bytes(span.trace_id().to_bytes());
        let parent =
            TraceParent::new(trace_id, u64::from_be_bytes(span.span_id().to_bytes()), span.trace_flags().to_u8())?;
        let own = Some(current.baggage()).filter(|own| !own.is_empty()).map(ToString::to_string);
        let inherited = current.get::<CallerBaggage>().and_then(|inherited| inherited.0.as_deref());
        let is_kept =
            |member: &&str| member.split_once('=').is_none_or(|(key, _)| current.baggage().get(key.trim()).is_none());
        let baggage =
            own.as_deref().into_iter().chain(inherited.into_iter().flat_map(|list| list.split(',')).filter(is_kept));
        Some(Context::remote(parent, false).with_state([span.trace_state().header()]).with_baggage(baggage))
    })
}
