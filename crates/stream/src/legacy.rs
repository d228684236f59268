//! Superseded items, which stay for the programs that use them.
use crate::{CancelHandle, Subscription};

/// Former name of [`CancelHandle`].
#[deprecated(note = "renamed to `CancelHandle`")]
pub type Ender = CancelHandle;

impl<B: Send + Sync + 'static> Subscription<B> {
    /// Former name of [`cancel_handle`](Self::cancel_handle).
    #[deprecated(note = "renamed to `cancel_handle`")]
    pub fn ender(&self) -> CancelHandle {
        self.cancel_handle()
    }
}
