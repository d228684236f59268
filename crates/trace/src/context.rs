//! The trace that the current thread works for.
use std::{
    cell::RefCell,
    marker::PhantomData,
    sync::{Arc, atomic::AtomicU32},
};

use crate::{Hops, TraceParent};

thread_local! {
    static CURRENT: RefCell<Option<Context>> = const { RefCell::new(None) };
}

/// A place in a trace: a span of this process, or the span of a caller. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    pub(crate) parent: TraceParent,
    pub(crate) hops: Option<Arc<Hops>>,
    /// Number of spans that the call may still record in this process. `None`: this process only passes the trace on.
    pub(crate) spans_left: Option<Arc<AtomicU32>>,
}

impl Context {
    /// Creates the context of a caller. With `wants_hops`, the spans of its call are collected for the response.
    pub fn remote(parent: TraceParent, wants_hops: bool) -> Self {
        Self { parent, hops: wants_hops.then(Arc::default), spans_left: None }
    }

    /// Begins a trace at a client that wants the [`Hops`] of its calls.
    pub fn collecting_hops() -> Self {
        Self::remote(TraceParent { is_sampled: true, ..TraceParent::random() }, true)
    }

    /// Returns the context that this thread has entered last.
    #[inline]
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns the current context if its spans are recorded.
    #[inline]
    pub fn recording() -> Option<Self> {
        CURRENT.with_borrow(|current| current.as_ref().filter(|context| context.spans_left.is_some()).cloned())
    }

    /// Returns the collector of the current call, if its caller wants the hops.
    #[inline]
    pub fn current_hops() -> Option<Arc<Hops>> {
        CURRENT.with_borrow(|current| current.as_ref()?.hops.clone())
    }

    /// Returns the header for the next process.
    pub fn parent(&self) -> TraceParent {
        self.parent
    }

    /// Returns the collector, if the caller wants the hops.
    pub fn hops(&self) -> Option<&Arc<Hops>> {
        self.hops.as_ref()
    }

    /// Makes this the current context until the guard is dropped.
    pub fn enter(self) -> Entered {
        Entered { outer: CURRENT.replace(Some(self)), _thread: PhantomData }
    }
}

/// Restores the outer context when it is dropped. It is not `Send`, so a task cannot hold it across an `await`.
#[derive(Debug)]
#[must_use]
pub struct Entered {
    outer: Option<Context>,
    _thread: PhantomData<*const ()>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.outer.take());
    }
}
