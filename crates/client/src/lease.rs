//! A lease: a fact, such as holding a lock, that may be relied on only for a limited time after a server has confirmed
//! it.
use std::{future::Future, time::Duration};

use tokio::time::{Instant, sleep_until};

use crate::CallError;

/// After a request that checks whether a lock or session is still held has failed, the next check starts this long after the failed one
/// began, or when the lease expires if that is sooner.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// The upper limit on the timeout of one request that asks a server whether a lock or session is still held.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// A request that checks whether a lock or session is still held times out after at most the lease's duration divided by this number. An
/// unresponsive server thus leaves time to try another.
const ANSWER_PART: u32 = 4;

/// Tracks how long the client may assume that it still holds a lock or session. That is `span`, counted from when it sent the last request
/// to which a server replied that it does.
///
/// Counting from the request, and not from the reply, errs on the safe side when a reply is delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    span: Duration,
    every: Duration,
    until: Instant,
    /// The time at which to ask a server again whether the lock or session is still held.
    next: Instant,
}

/// The reason why the client can no longer assume that it holds a lock or session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// A server replied that the client has lost the lock, or that the session does not exist.
    Denied,
    /// No server confirmed in time that the lock or session is still held.
    Unconfirmed,
}

impl Lease {
    /// Creates the lease on a lock or session that a server has confirmed in reply to a request sent at `asked`. The lease lasts for `span`
    /// from then, and the next check is due after `every`.
    pub(crate) fn new(span: Duration, every: Duration, asked: Instant) -> Self {
        Self { span, every, until: asked + span, next: asked + every }
    }

    fn confirmed(&mut self, asked: Instant) {
        *self = Self::new(self.span, self.every, asked);
    }

    fn failed(&mut self, asked: Instant) {
        self.next = (asked + ASK_AGAIN).min(self.until);
    }

    /// Returns the timeout for a check of the lock or session that is sent now, or `None` if the last confirmation has expired.
    fn answer_within(&self, now: Instant) -> Option<Duration> {
        let left = self.until.saturating_duration_since(now);
        Some(left.min(self.span / ANSWER_PART).min(ANSWER_MAX)).filter(|limit| !limit.is_zero())
    }

    /// Periodically checks a lock or session, until a server says that it is lost or the last confirmation expires. `ask` sends one request
    /// with the given timeout, and returns whether it is still held.
    pub(crate) async fn keep<F>(mut self, ask: impl Fn(Duration) -> F) -> End
    where
        F: Future<Output = Result<bool, CallError>>,
    {
        loop {
            sleep_until(self.next).await;
            let asked = Instant::now();
            let Some(limit) = self.answer_within(asked) else { return End::Unconfirmed };
            match ask(limit).await {
                Ok(true) => self.confirmed(asked),
                Ok(false) => return End::Denied,
                Err(error) => {
                    tracing::debug!(error = %error.in_full(), "a lease could not be confirmed; trying again");
                    self.failed(asked);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_counts_from_the_question_and_is_asked_for_until_its_end() {
        let asked = Instant::now();
        let at = |seconds: f64| asked + Duration::from_secs_f64(seconds);
        let limit = |seconds: f64| Some(Duration::from_secs_f64(seconds));
        let mut lease = Lease::new(Duration::from_secs(10), Duration::from_secs(5), asked);
        assert_eq!((lease.next, lease.answer_within(at(5.0))), (at(5.0), limit(2.5)));
        // The reply to the request of second 5 came late.
        lease.confirmed(at(5.0));
        assert_eq!((lease.next, lease.until), (at(10.0), at(15.0)));
        lease.failed(at(13.5));
        assert_eq!((lease.next, lease.answer_within(at(14.5))), (at(14.5), limit(0.5)));
        lease.failed(at(14.5));
        assert_eq!(lease.next, at(15.0));
        assert_eq!((lease.next, lease.answer_within(at(15.0))), (at(15.0), None));
    }

    #[test]
    fn no_answer_is_waited_for_longer_than_another_server_would_take() {
        let (day, now) = (Duration::from_secs(86_400), Instant::now());
        assert_eq!(Lease::new(day, day / 2, now).answer_within(now + day / 2), Some(ANSWER_MAX));
    }
}
