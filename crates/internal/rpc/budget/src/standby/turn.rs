//! Lets the task that ends a connection's only call poll that connection, and so write its own response.
//!
//! tokio runs three woken tasks in a row on one worker, and wakes a second worker for the fourth. A call whose handler awaits one other
//! task reaches that limit when it wakes its connection, and the second worker costs more than the rest of a short call.
//!
//! So a connection with one call [offers](offer_turn) its next turn. The call's task [holds back](HeldTurn::hold) the wake-up for its
//! response, and [takes](HeldTurn::take) the turn when it has run the last of the user's code. Any other wake-up, such as the socket's,
//! reaches the connection's task as usual. If the user's code blocks meanwhile, the standby thread delivers the held wake-up.
use std::{cell::Cell, sync::Arc};

use super::movable::Movable;
use crate::Scoped;

thread_local! {
    /// Set by the connection that this thread is polling.
    pub(super) static IS_OFFERED: Cell<bool> = const { Cell::new(false) };
    /// `Some` within [`HeldTurn::hold`].
    static HELD: Cell<Option<HeldTurn>> = const { Cell::new(None) };
}

/// Offers the next turn of the connection that is being polled to the task of a call. The offer lasts until the connection's next poll.
///
/// A connection with several calls makes no offer, because its own task gathers their responses into one write.
#[inline]
pub fn offer_turn() {
    IS_OFFERED.set(true);
}

/// The wake-up of a connection that a call's task has held back, if any. Dropping it delivers the wake-up.
#[derive(Default)]
pub struct HeldTurn(Option<Arc<Movable>>);

impl HeldTurn {
    /// Runs `wake`, which passes a response or a part of one to a connection. The wake-up is held back if the connection was
    /// [spawned](super::spawn) under the standby thread, and has offered its turn.
    ///
    /// The task must take or drop the turn before it yields.
    #[inline]
    pub fn hold(&mut self, wake: impl FnOnce()) {
        let _scope = Scoped::set(&HELD, std::mem::take(self));
        wake();
        *self = HELD.take().unwrap_or_default();
    }

    /// Polls the connection, unless another task does so or is about to. The caller must hold no lock, and must have left the span and the
    /// task-local values of its call, because the connection may begin other calls.
    #[inline]
    pub fn take(mut self) {
        if let Some(connection) = self.0.take() {
            connection.poll_as_guest();
        }
    }

    /// Returns true if this thread holds back the current wake-up of `connection`.
    pub(super) fn intercepts(connection: &Arc<Movable>) -> bool {
        // The destructor of another thread-local may wake a connection.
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
