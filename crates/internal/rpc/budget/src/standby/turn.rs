//! Lets the task that finishes a connection's only call poll the connection itself, and so write the call's response without waking another
//! task.
//!
//! tokio runs up to three tasks in a row from a worker's LIFO slot, and wakes a second worker for the fourth. A call whose handler awaits
//! one other task reaches that limit when it wakes its connection, and waking the second worker costs more than the rest of a short call.
//!
//! So a connection with one call [offers](offer_turn) its next poll, called a *turn*, to the call's task. That task
//! [suppresses](HeldTurn::hold) the wake-up that its response would cause, and [polls the connection](HeldTurn::take) once it has run the
//! last of the user's code. Any other wake-up, such as the socket's, reaches the connection's task as usual. If the user's code blocks in
//! between, the standby thread delivers the suppressed wake-up.
use std::{cell::Cell, sync::Arc};

use super::movable::Movable;
use crate::Scoped;

thread_local! {
    /// True if the connection that this thread is polling has called [`offer_turn`] during this poll.
    pub(super) static IS_OFFERED: Cell<bool> = const { Cell::new(false) };
    /// The connection whose wake-up is suppressed, so that a call's task can poll that connection itself. It is `Some` only while
    /// [`HeldTurn::hold`] runs.
    static HELD: Cell<Option<HeldTurn>> = const { Cell::new(None) };
}

/// Allows a call's task to perform the next poll of the connection that is being polled now. The offer lasts until that next poll.
///
/// A connection with several calls in flight should not call this, because the connection's task batches their responses into one write.
#[inline]
pub fn offer_turn() {
    IS_OFFERED.set(true);
}

/// A connection's wake-up that a call's task has suppressed in order to poll the connection itself. It may be empty. Dropping it delivers
/// the wake-up.
#[derive(Default)]
pub struct HeldTurn(Option<Arc<Movable>>);

impl HeldTurn {
    /// Runs `wake`, which hands a response or a part of a response to a connection, and suppresses the resulting wake-up of that connection
    /// if possible.
    ///
    /// That is possible if the connection was [spawned](super::spawn) while the standby thread was running, and has called [`offer_turn`].
    ///
    /// Before the calling task yields, it must call [`take`](Self::take) or drop this value.
    #[inline]
    pub fn hold(&mut self, wake: impl FnOnce()) {
        let _scope = Scoped::set(&HELD, std::mem::take(self));
        wake();
        *self = HELD.take().unwrap_or_default();
    }

    /// Polls the connection whose wake-up was suppressed, unless another task is polling it or is about to.
    ///
    /// The connection may start other calls during this poll. So the caller must hold no lock, and must have left its call's tracing span
    /// and task-local scopes.
    #[inline]
    pub fn take(mut self) {
        if let Some(connection) = self.0.take() {
            connection.poll_as_guest();
        }
    }

    /// Returns true if the current wake-up of `connection` is to be suppressed. That is so within [`hold`](Self::hold), for the first
    /// connection that is woken there.
    pub(super) fn intercepts(connection: &Arc<Movable>) -> bool {
        // `HELD` may already be destroyed, because the destructor of another thread-local can wake a connection.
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
