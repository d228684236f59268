//! The trace context, and the current context of each thread.
use std::{
    any::Any,
    cell::RefCell,
    fmt,
    marker::PhantomData,
    sync::{Arc, OnceLock, atomic::AtomicU32},
};

use crate::{
    TraceParent, Tracer,
    bridge::Bridge,
    hops::Hops,
    state::{BAGGAGE, STATE},
};

thread_local! {
    static CURRENT: RefCell<Option<Context>> = const { RefCell::new(None) };
}

/// The position in a trace under which new spans are created: a span of this process, or of a caller. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    pub(crate) parent: TraceParent,
    pub(crate) state: Option<Arc<str>>,
    pub(crate) baggage: Option<Baggage>,
    pub(crate) hops: Option<Arc<Hops>>,
    /// The state that the recorded spans of the current call share. It is `None` if this process records nothing, and
    /// only propagates the trace.
    pub(crate) call: Option<Arc<RecordedCall>>,
}

/// The value of the header `baggage`. It may hold users' data, so `Debug` leaves it out.
#[derive(Clone)]
pub(crate) struct Baggage(Arc<str>);

impl fmt::Debug for Baggage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

/// What the spans of one call share within a process.
#[derive(Debug)]
pub(crate) struct RecordedCall {
    /// Number of spans that the call may still record.
    pub(crate) spans_left: AtomicU32,
    /// True if the spans go to the tracer. Otherwise they are recorded only to be returned to the caller as [`Hops`].
    pub(crate) is_exported: bool,
    /// The call's final status code, and whether it is an error, as set by [`ContextExt::set_call_status`].
    pub(crate) status: OnceLock<(&'static str, bool)>,
}

impl Context {
    /// Creates the context of a remote caller. If `wants_hops`, the call's spans are collected so that they can be
    /// returned with the response.
    pub fn remote(parent: TraceParent, wants_hops: bool) -> Self {
        Self { parent, state: None, baggage: None, hops: wants_hops.then(Arc::default), call: None }
    }

    /// Adds the values of the caller's `tracestate` headers, up to [`STATE_BYTES_MAX`](crate::STATE_BYTES_MAX).
    #[must_use]
    pub fn with_state(self, values: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        Self { state: STATE.join(values), ..self }
    }

    /// Returns the `tracestate` for the next process, in printable ASCII.
    pub fn state(&self) -> Option<&str> {
        self.state.as_deref()
    }

    /// Adds the values of the caller's `baggage` headers, up to [`BAGGAGE_BYTES_MAX`](crate::BAGGAGE_BYTES_MAX).
    ///
    /// ```
    /// use proconsul_trace::{Context, TraceParent};
    ///
    /// let caller = Context::remote(TraceParent::new(1, 2, 0).unwrap(), false).with_baggage(["tenant=7", "plan=free"]);
    /// assert_eq!(caller.baggage(), Some("tenant=7,plan=free"));
    /// ```
    #[must_use]
    pub fn with_baggage(self, values: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        Self { baggage: BAGGAGE.join(values).map(Baggage), ..self }
    }

    /// Returns the `baggage`, in printable ASCII. Its values are still percent-encoded.
    pub fn baggage(&self) -> Option<&str> {
        self.baggage.as_ref().map(|baggage| &*baggage.0)
    }

    /// Returns the [`baggage`](Self::baggage) to send to the next process.
    ///
    /// It is `None` unless this process has installed a [`Tracer`] or is bridged to OpenTelemetry. Baggage may hold
    /// users' data, which a program without tracing does not expect to send.
    pub fn baggage_to_forward(&self) -> Option<&str> {
        self.baggage().filter(|_| Tracer::installed().is_some() || Bridge::installed().is_some())
    }

    /// Returns the context that this thread has entered last.
    #[inline]
    pub fn current() -> Option<Self> {
        let own = CURRENT.with_borrow(Clone::clone);
        match Bridge::installed() {
            Some(bridge) => bridge.innermost(own),
            None => own,
        }
    }

    /// Returns the current context if its spans are recorded.
    #[inline]
    pub fn recording() -> Option<Self> {
        let records = |context: &Self| context.call.is_some();
        if CURRENT.with_borrow(|own| own.as_ref().is_some_and(records)) {
            Self::current().filter(records)
        } else {
            None
        }
    }

    /// Returns the `traceparent` header to send to the next process.
    pub fn parent(&self) -> TraceParent {
        self.parent
    }

    /// Makes this the current context until the guard is dropped.
    pub fn enter(self) -> Entered {
        let _bridged = Bridge::installed().map(|bridge| (bridge.enter)(&self));
        Entered { outer: CURRENT.replace(Some(self)), _bridged, _thread: PhantomData }
    }
}

/// The methods of a [`Context`] for proconsul's own listeners and clients.
pub trait ContextExt: Sized {
    /// Begins a sampled trace at a client that asks servers to return their spans with each response (see [`Hops`]).
    fn collecting_hops() -> Self;

    /// Returns the [`Hops`] that collect the current call's spans for its response, or `None` if the caller has not
    /// asked to get those spans back.
    fn current_hops() -> Option<Arc<Hops>>;

    /// Returns the [`Hops`] that collect the spans of this context's call for its response, or `None` if the caller has
    /// not asked to get those spans back.
    fn hops(&self) -> Option<&Arc<Hops>>;

    /// Sets the status of this call's server span, as [`Span::set_status`](crate::Span::set_status) does. Only the
    /// first status counts. It lets the task of a streaming call report the final status without owning that span.
    fn set_call_status(&self, code: &'static str, is_error: bool);
}

impl ContextExt for Context {
    fn collecting_hops() -> Self {
        Self::remote(TraceParent { is_sampled: true, ..TraceParent::random() }, true)
    }

    #[inline]
    fn current_hops() -> Option<Arc<Hops>> {
        CURRENT.with_borrow(|current| current.as_ref()?.hops.clone())
    }

    fn hops(&self) -> Option<&Arc<Hops>> {
        self.hops.as_ref()
    }

    fn set_call_status(&self, code: &'static str, is_error: bool) {
        if let Some(call) = &self.call {
            call.status.get_or_init(|| (code, is_error));
        }
    }
}

/// A request that may be part of its caller's trace.
pub trait Carrier {
    /// Returns the caller's context, if the request has a valid one.
    fn trace_context(&self) -> Option<Context>;

    /// Returns the full name of the called method, if the server's static method table does not list that name.
    fn method_name(&self) -> Option<&str> {
        None
    }
}

/// Restores the outer context when it is dropped. It is not `Send`, so a task cannot hold it across an `await`.
#[derive(Debug)]
#[must_use]
pub struct Entered {
    outer: Option<Context>,
    _bridged: Option<Box<dyn Any>>,
    _thread: PhantomData<*const ()>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.outer.take());
    }
}
