//! Defines `Span`, which times one operation of a trace and is recorded when it is dropped, and the futures that run
//! within a span.
use std::{
    borrow::Cow,
    net::SocketAddr,
    ops::Range,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    task::{self, Poll},
    time::{Duration, Instant, SystemTime},
};

use crate::{
    Context, Entered, ErrorType, Kind, Record, TraceParent, Tracer, Value, context::RecordedCall, tracer::Decision,
};

/// Maximum number of child spans that one call records in one process. Without a limit, a streaming call could add
/// spans for days.
pub const SPANS_PER_CALL_MAX: u32 = 128;

/// A span, which ends when it is dropped. A span may also be *empty*, in which case all its methods do nothing. The
/// default is empty.
///
/// Put no secret and no user's data into its name or attributes.
#[derive(Debug, Default)]
#[must_use]
pub struct Span(Option<Box<Active>>);

#[derive(Debug)]
struct Active {
    context: Context,
    /// The unfinished record of the span, or `None` if the span records nothing and only propagates its trace context.
    open: Option<Box<Open>>,
}

#[derive(Debug)]
struct Open {
    record: Record,
    began: Instant,
}

impl Open {
    fn set_status(&mut self, code: &'static str, is_error: bool) {
        self.record.attributes.push(("rpc.response.status_code", code.into()));
        self.record.error_type = is_error.then_some(code);
    }
}

impl Span {
    /// Starts the span of a request, and decides whether it is recorded. `name` is called only if it is.
    ///
    /// A request that is not recorded still forwards its trace, so that the next process does not start another one. If
    /// there is neither a [`Tracer`] nor a `caller`, the span is empty.
    #[inline]
    pub fn server(name: impl FnOnce() -> Cow<'static, str>, caller: Option<Context>) -> Self {
        let tracer = Tracer::installed();
        if tracer.is_none() && caller.is_none() {
            return Self(None);
        }
        let is_remote = caller.is_some();
        let mut context = caller.unwrap_or_else(|| Context::remote(TraceParent::random(), false));
        // The request comes from a call that this process is already tracing, so it gets an internal child span, not a server span.
        if context.call.is_some() {
            return context.child(name(), Kind::Internal);
        }
        let decision = tracer.map(|tracer| tracer.decide(context.parent, is_remote, Instant::now));
        match decision {
            Some(Decision::Sampled) => context.parent.is_sampled = true,
            Some(Decision::NotSampled) => context.parent.is_sampled = false,
            // Leave the sampled flag of the incoming `traceparent` unchanged. The rate limit on traces protects only this process, and
            // clearing the flag would make every downstream service drop its spans too.
            Some(Decision::Limited) | None => {}
        }
        let is_exported = decision == Some(Decision::Sampled);
        if is_exported || context.hops.is_some() {
            context.begin_call(name(), is_remote, is_exported)
        } else {
            Self::carrying(context)
        }
    }

    /// Starts a span for a step of the current call. The span is empty unless that call is recorded.
    #[inline]
    pub fn child(name: &'static str) -> Self {
        Context::recording().map_or(Self(None), |context| context.child(name.into(), Kind::Internal))
    }

    /// As [`child`](Self::child), for a request to another process.
    #[inline]
    pub fn client(name: impl FnOnce() -> Cow<'static, str>) -> Self {
        Context::recording().map_or(Self(None), |context| context.child(name(), Kind::Client))
    }

    /// Returns a span that records nothing and carries the current context, for work that moves to another thread or task.
    #[inline]
    pub fn current() -> Self {
        Context::current().map_or(Self(None), Self::carrying)
    }

    /// Returns a span that records nothing and carries `context`.
    pub fn carrying(context: Context) -> Self {
        Self(Some(Box::new(Active { context, open: None })))
    }

    /// Returns true if the span is empty: it neither records nor carries a context.
    #[inline]
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// Returns true if the span is recorded, so that attributes are worth computing.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.0.as_ref().is_some_and(|active| active.open.is_some())
    }

    /// Adds an attribute.
    #[inline]
    pub fn set(&mut self, key: &'static str, value: impl Into<Value>) {
        if let Some(open) = self.open() {
            open.record.attributes.push((key, value.into()));
        }
    }

    /// Adds the attributes `client.address` and `client.port`.
    pub fn set_client(&mut self, address: SocketAddr) {
        self.set_address(["client.address", "client.port"], address);
    }

    /// Adds the attributes `server.address` and `server.port`.
    pub fn set_server(&mut self, address: SocketAddr) {
        self.set_address(["server.address", "server.port"], address);
    }

    fn set_address(&mut self, [host, port]: [&'static str; 2], address: SocketAddr) {
        if self.is_recording() {
            self.set(host, address.ip().to_canonical().to_string());
            self.set(port, i64::from(address.port()));
        }
    }

    /// Sets the class of the span's error, or success.
    #[inline]
    pub fn set_error(&mut self, error_type: Option<&'static str>) {
        if let Some(open) = self.open() {
            open.record.error_type = error_type;
        }
    }

    /// Sets the final status of an RPC, such as `NOT_FOUND`: the attribute `rpc.response.status_code`, and the class of
    /// the span's error if `is_error`.
    #[inline]
    pub fn set_status(&mut self, code: &'static str, is_error: bool) {
        if let Some(open) = self.open() {
            open.set_status(code, is_error);
        }
    }

    /// Replaces the span's name, for example once the route of an HTTP request is known.
    pub fn rename(&mut self, name: impl Into<Cow<'static, str>>) {
        if let Some(open) = self.open() {
            open.record.name = name.into();
        }
    }

    /// Returns the span's context, or `None` if the span is empty.
    #[inline]
    pub fn context(&self) -> Option<&Context> {
        self.0.as_ref().map(|active| &active.context)
    }

    /// Makes the span current until the guard is dropped.
    #[inline]
    pub fn enter(&self) -> Option<Entered> {
        self.0.as_ref().map(|active| active.context.clone().enter())
    }

    /// Makes the span current whenever `future` is polled, and ends it with that future.
    #[inline]
    pub fn instrument<F: Future>(self, future: F) -> Instrumented<F> {
        Instrumented { future, span: self }
    }

    /// Makes the span current whenever `future` is polled, and sets the span's `error.type` if the future returns an error. If the future
    /// is dropped before it completes, `error.type` is `cancelled`.
    #[inline]
    pub fn instrument_fallible<F: Future>(mut self, future: F) -> Fallible<F> {
        self.set_error(Some("cancelled"));
        Fallible { future, span: self }
    }

    #[inline]
    fn open(&mut self) -> Option<&mut Open> {
        self.0.as_mut()?.open.as_deref_mut()
    }
}

/// The methods of a [`Span`] for proconsul's own listeners.
pub trait SpanExt {
    /// Renames the span of a call whose method the server does not know, so that callers cannot invent span names. As
    /// OpenTelemetry's conventions require, the caller's text moves to the attribute `rpc.method_original`.
    fn set_unknown_method(&mut self);
}

impl SpanExt for Span {
    fn set_unknown_method(&mut self) {
        let Some(Open { record, .. }) = self.open() else { return };
        if let Some((key, _)) = record.attributes.iter_mut().find(|(key, _)| *key == "rpc.method") {
            *key = "rpc.method_original";
        }
        record.attributes.push(("rpc.method", "_OTHER".into()));
        record.name = "_OTHER".into();
    }
}

impl Context {
    /// Records a child span for work that has already finished, such as work that another thread has timed.
    pub fn record(&self, name: &'static str, time: Range<Instant>) {
        if let Some(Open { mut record, began }) = self.clone().child(name.into(), Kind::Internal).take() {
            record.start -= began.saturating_duration_since(time.start);
            record.duration = time.end.saturating_duration_since(time.start);
            self.finish(record);
        }
    }

    #[inline(never)]
    fn begin_call(mut self, name: Cow<'static, str>, is_remote: bool, is_exported: bool) -> Span {
        let spans_left = AtomicU32::new(SPANS_PER_CALL_MAX);
        self.call = Some(Arc::new(RecordedCall { spans_left, is_exported, status: OnceLock::new() }));
        let parent_id = if is_remote { self.parent.span_id } else { 0 };
        self.begin(name, Kind::Server, parent_id, is_remote)
    }

    #[inline(never)]
    fn child(self, name: Cow<'static, str>, kind: Kind) -> Span {
        let take_one =
            |call: &Arc<RecordedCall>| call.spans_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok();
        if !self.call.as_ref().is_some_and(take_one) {
            // The call has reached its limit on recorded spans, so only propagate the trace. The next process attaches
            // its spans to the innermost span that was recorded.
            return Span::carrying(Self { hops: None, call: None, ..self });
        }
        let parent_id = self.parent.span_id;
        self.begin(name, kind, parent_id, false)
    }

    fn begin(mut self, name: Cow<'static, str>, kind: Kind, parent_id: u64, has_remote_parent: bool) -> Span {
        self.parent = self.parent.child();
        let record = Record {
            id: self.parent,
            state: self.state.clone(),
            parent_id,
            has_remote_parent,
            name,
            kind,
            start: SystemTime::now(),
            duration: Duration::ZERO,
            attributes: Vec::new(),
            error_type: None,
        };
        Span(Some(Box::new(Active { context: self, open: Some(Box::new(Open { record, began: Instant::now() })) })))
    }

    fn finish(&self, record: Record) {
        if let Some(hops) = &self.hops {
            hops.add(record.clone());
        }
        let is_exported = record.id.is_sampled && self.call.as_ref().is_some_and(|call| call.is_exported);
        if let Some(tracer) = Tracer::installed().filter(|_| is_exported) {
            tracer.sink.record(record);
        }
    }
}

impl Span {
    /// Takes the unfinished record out of the span, so that dropping the span does not finish it.
    fn take(self) -> Option<Open> {
        self.0?.open.take().map(|open| *open)
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        if let Some(mut open) = self.open.take() {
            let of_call = self.context.call.as_ref().and_then(|call| call.status.get());
            if let (Kind::Server, Some(&(code, is_error))) = (open.record.kind, of_call) {
                open.set_status(code, is_error);
            }
            self.context.finish(Record { duration: open.began.elapsed(), ..open.record });
        }
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Span::instrument`].
    #[derive(Debug)]
    #[must_use]
    pub struct Instrumented<F> {
        #[pin]
        future: F,
        span: Span,
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Span::instrument_fallible`].
    #[derive(Debug)]
    #[must_use]
    pub struct Fallible<F> {
        #[pin]
        future: F,
        span: Span,
    }
}

impl<T, E: ErrorType, F: Future<Output = Result<T, E>>> Future for Fallible<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = this.span.enter();
        let polled = this.future.poll(cx);
        if let Poll::Ready(result) = &polled
            && this.span.is_recording()
        {
            std::mem::take(this.span).set_error(result.as_ref().err().map(ErrorType::error_type));
        }
        polled
    }
}

impl<F: Future> Future for Instrumented<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = this.span.enter();
        this.future.poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, task::Waker};

    use super::*;

    #[test]
    fn without_a_tracer_and_a_caller_there_is_no_span() {
        let span = Span::server(|| unreachable!("no name is needed"), None);
        assert!(span.is_none() && Span::child("step").is_none() && Span::current().is_none());
        assert_eq!(size_of::<Span>(), size_of::<usize>());
    }

    #[test]
    fn a_process_that_records_nothing_passes_the_callers_header_on_unchanged() {
        let caller = TraceParent { is_sampled: true, ..TraceParent::random() };
        let span = Span::server(|| unreachable!("no name is needed"), Some(Context::remote(caller, false)));
        let call =
            span.instrument(async { Span::client(|| "call".into()).instrument(async { Context::current() }).await });
        let Poll::Ready(sent) = pin!(call).poll(&mut task::Context::from_waker(Waker::noop())) else { unreachable!() };
        assert_eq!(sent.unwrap().parent(), caller);
        assert!(Context::current().is_none(), "the context lasts for the poll only");
    }
}
