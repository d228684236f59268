//! Reports every attempt and every call of a router, on net/rpc and gRPC alike, to the log and the metrics, with its method and final
//! status.
//!
//! Probes and plain connections do not count as calls, and are not reported here.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::Inner;
use crate::status::{Code, FinalStatus};

/// A call that is dropped at most this long before its deadline is reported as `DEADLINE_EXCEEDED`, and not as `CANCELLED`.
const DEADLINE_SLACK_MAX: Duration = Duration::from_millis(20);

/// A function that creates the observer of one call. Its argument is the method: `Service.Method`, or a gRPC path.
pub type Observe = Box<dyn Fn(&str) -> Arc<dyn CallObserver> + Send + Sync>;

/// Records the metrics of a call and of its attempts.
pub trait CallObserver: Send + Sync {
    /// An attempt has started, and its server has been chosen.
    fn attempt_started(&self);

    /// The first message of a response has arrived, and its status is still to come.
    fn response_began(&self);

    /// An attempt has finished. For a stream, this is the stream's end. An attempt that was dropped before its
    /// deadline is `CANCELLED`.
    fn attempt_finished(&self, code: Code, duration: Duration);

    /// The call has finished, after any number of attempts.
    fn call_finished(&self, code: Code, duration: Duration);
}

/// Returns the status of a call that is dropped `now`: `DEADLINE_EXCEEDED` at or just before its deadline, and otherwise `CANCELLED`.
///
/// The tolerance is for a call that a handler makes with its inherited deadline. The handler's caller cancels at the same deadline, and
/// that cancellation may travel faster than the request did. The handler and its call are then dropped just before the call's own timer
/// fires.
pub(super) fn code_of_drop(began: Instant, deadline: Option<Instant>, now: Instant) -> Code {
    let slack = DEADLINE_SLACK_MAX.min(now.saturating_duration_since(began) / 10);
    if deadline.is_some_and(|deadline| deadline <= now + slack) { Code::DeadlineExceeded } else { Code::Cancelled }
}

/// Reports the events of one call to the log and to its observer. Consul's routers have no observers.
#[derive(Clone)]
pub(crate) struct CallReporter(Option<Arc<dyn CallObserver>>);

impl CallReporter {
    pub(crate) fn new(router: &Inner, method: &str) -> Self {
        Self(router.observe.get().map(|observe| observe(method)))
    }

    pub(crate) fn attempt_started(&self, method: &str) {
        tracing::trace!(method, "an attempt has started");
        self.0.iter().for_each(|observer| observer.attempt_started());
    }

    pub(crate) fn response_began(&self) {
        self.0.iter().for_each(|observer| observer.response_began());
    }

    pub(crate) fn attempt_finished(&self, status: &FinalStatus<'_>, duration: Duration) {
        tracing::trace!(method = status.method, code = status.code.name(), ?duration, "an attempt has finished");
        self.0.iter().for_each(|observer| observer.attempt_finished(status.code, duration));
    }

    pub(crate) fn call_finished(&self, status: &FinalStatus<'_>, duration: Duration) {
        tracing::trace!(method = status.method, code = status.code.name(), ?duration, "a call has finished");
        self.0.iter().for_each(|observer| observer.call_finished(status.code, duration));
    }
}
