//! Signal that a server sheds load: calls and streams that end with `RESOURCE_EXHAUSTED`.
use std::sync::Arc;

use tokio::sync::watch::Sender;
use tonic::Code;

/// State of that signal since the server was connected to.
#[derive(Clone, Debug, Default)]
pub struct Overload(Arc<Sender<bool>>);

impl Overload {
    /// Takes the status that a call has ended with.
    pub(crate) fn ended_with(&self, code: Code) {
        if code == Code::ResourceExhausted {
            self.0.send_replace(true);
        }
    }

    /// Returns true once the server has shed load.
    pub fn is_shown(&self) -> bool {
        *self.0.borrow()
    }

    /// Returns when the server sheds load.
    pub async fn shown(&self) {
        // The sender is here.
        let _ = self.0.subscribe().wait_for(|is_shown| *is_shown).await;
    }
}
