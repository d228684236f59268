//! Lets the task that finishes a connection's only call poll the connection itself, and so write the call's response without waking another
//! task.
//!
//! tokio runs up to three tasks in a row from a worker's LIFO slot, and wakes a second worker for the fourth. A call whose handler awaits
//! one other task reaches that limit when it wakes its connection, and waking the second worker costs more than the rest of a short call.
//!
//! So a connection with one call [offers](offer_turn) its next poll, called a *turn*, to the call's task. That task
//! [suppresses](HeldTurn::hold) the wake-up that its response would cause, and [polls the connection](HeldTurn::take) once it has run the
//! last of the user's code. Any other wake-up, such as the socket's, reaches the connection's task as usual. If the user's code blocks in
//! between, a watchdog thread delivers the suppressed wake-up.
use std::{cell::Cell, sync::Arc};

use super::movable::Movable;
use crate::Scoped;

thread_local! {
    /// True if the connection that this thread is polling has allowed a handler's task to perform its next poll ([`offer_turn`]).
    pub(super) static IS_OFFERED: Cell<bool> = const { Cell::new(false) };
    /// While a handler's task hands over its response in [`HeldTurn::hold`], this captures the connection that would be woken, so that the
    /// task can poll it directly instead. It is `None` at any other time.
    static HELD: Cell<Option<HeldTurn>> = const { Cell::new(None) };
}

/// Called by a connection while it is polled. It lets the task of a handler poll this connection next, and so write its response without a
/// task switch. The permission lasts for one poll.
///
/// A connection with several calls in flight should not call this, because the connection's task batches their responses into one write.
#[inline]
pub fn offer_turn() {
    IS_OFFERED.set(true);
}

/// Lets a handler's task poll its connection directly, which saves a task switch. It holds the connection whose wake-up it has intercepted,
/// if any. Dropping it delivers that wake-up after all.
#[derive(Default)]
pub struct HeldTurn(Option<Arc<Movable>>);

impl HeldTurn {
    /// Runs `wake`, which hands (part of) a response to a connection. If possible, it intercepts the wake-up of the connection's task, so
    /// that the calling task can poll the connection itself.
    ///
    /// That is possible if the connection was [spawned](super::spawn) while the watchdog thread was running, and has opted in with
    /// [`offer_turn`].
    ///
    /// Before the calling task yields, it must either poll the connection with [`take`](Self::take), or drop this value to wake it.
    #[inline]
    pub fn hold(&mut self, wake: impl FnOnce()) {
        let _scope = Scoped::set(&HELD, std::mem::take(self));
        wake();
        *self = HELD.take().unwrap_or_default();
    }

    /// Polls the connection whose wake-up [`hold`](Self::hold) has intercepted, so that it writes the response from the current task.
    ///
    /// It does nothing if another task is polling the connection or is about to.
    ///
    /// The connection may start other calls during this poll. So the caller must hold no lock, and must have left its call's tracing span
    /// and task-local scopes.
    #[inline]
    pub fn take(mut self) {
        if let Some(connection) = self.0.take() {
            connection.poll_as_guest();
        }
    }

    /// Returns true while this thread hands over a response in [`hold`](Self::hold).
    pub(super) fn is_holding() -> bool {
        let held = HELD.take();
        let is_holding = held.is_some();
        HELD.set(held);
        is_holding
    }

    /// Returns true if this thread will poll `connection` itself, so that its task need not be woken.
    ///
    /// That is so for the first connection that is woken while a handler's response is handed over in [`hold`](Self::hold).
    pub(super) fn intercepts(connection: &Arc<Movable>) -> bool {
        // Use `try_with`, because this can run during thread exit: another thread-local's destructor may call a waker after `HELD` is gone.
        let Ok(Some(mut turn)) = HELD.try_with(Cell::take) else { return false };
        let is_held = Arc::ptr_eq(turn.0.get_or_insert_with(|| Arc::clone(connection)), connection);
        HELD.set(Some(turn));
        is_held
    }
}

impl Drop for HeldTurn {
    #[inline]
    fn drop(&mut self) {
        if let Some(connection) = &self.0 {
            connection.wake_runner_if_due();
        }
    }
}

impl std::fmt::Debug for HeldTurn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("HeldTurn").field(&self.0.is_some()).finish()
    }
}
