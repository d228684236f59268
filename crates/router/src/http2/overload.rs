//! A signal that a server is shedding load, which is raised when a call or a stream ends with `RESOURCE_EXHAUSTED`.
use std::sync::Arc;

use tokio::sync::watch::Sender;
use tonic::Code;

/// Whether a server has shed load since the client connected to it. Clones share the signal, and once raised it is never lowered.
#[derive(Clone, Debug, Default)]
pub struct Overload(Arc<Sender<bool>>);

impl Overload {
    /// Records the status with which a call has ended. `RESOURCE_EXHAUSTED` marks the server as overloaded, and wakes the tasks that wait
    /// for that.
    pub(crate) fn ended_with(&self, code: Code) {
        if code == Code::ResourceExhausted {
            self.0.send_replace(true);
        }
    }

    /// Returns true once the server has shed load.
    pub fn is_shown(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until the server has shown that it is overloaded, by ending a call with `RESOURCE_EXHAUSTED`. Returns at once if it already
    /// has.
    pub async fn shown(&self) {
        // The wait cannot fail, because `self` keeps the sender alive.
        let _ = self.0.subscribe().wait_for(|is_shown| *is_shown).await;
    }
}
