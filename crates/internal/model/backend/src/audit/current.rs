//! A thread-local that holds the audit record of the call which the thread is polling.
//!
//! A listener sets the record while it polls its call. The token resolver and the log find it there, so no handler has to pass it along,
//! and none can forget to. Without an audit log there is no record, and each lookup costs one check of a null pointer.
use std::{cell::RefCell, future::poll_fn, pin::Pin};

use crate::audit::CallRecord;

thread_local! {
    static CURRENT: RefCell<Option<CallRecord>> = const { RefCell::new(None) };
}

/// Makes the outer record current again, also when a costly call is interrupted by unwinding.
struct Outer(Option<CallRecord>);

impl Drop for Outer {
    fn drop(&mut self) {
        drop(CURRENT.replace(self.0.take()));
    }
}

impl CallRecord {
    /// Returns the record of the call that this thread works for; `None`: that call is not audited.
    #[inline]
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Makes this record current while `step` runs.
    pub fn enter<T>(&self, step: impl FnOnce() -> T) -> T {
        let _outer = Outer(CURRENT.replace(Some(self.clone())));
        step()
    }

    /// Makes this record current whenever `future` is polled.
    pub fn around<F: Future + Unpin>(&self, future: F) -> impl Future<Output = F::Output> + Unpin + use<F> {
        within(Some(self.clone()), future)
    }
}

/// Keeps the current record, if there is one, for a future that moves to another task or to the pool.
#[inline]
pub fn in_current_call<F: Future + Unpin>(future: F) -> impl Future<Output = F::Output> + Unpin {
    within(CallRecord::current(), future)
}

#[inline]
fn within<F: Future + Unpin>(record: Option<CallRecord>, mut future: F) -> impl Future<Output = F::Output> + Unpin {
    poll_fn(move |cx| match &record {
        None => Pin::new(&mut future).poll(cx),
        Some(record) => record.enter(|| Pin::new(&mut future).poll(cx)),
    })
}
