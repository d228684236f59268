//! Flow control of one stream: the bytes that each side may still send.
//!
//! Only payload of data frames counts. Both directions start at 256 KiB; a window update adds to that.

/// Bytes that each end may send on a new stream before any window update.
pub const INITIAL_WINDOW_BYTES: u32 = 256 * 1024;

/// Error: the peer sent more data than its window allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowExceeded {
    /// Bytes that the window allowed.
    pub(crate) granted: u32,
}

/// Bytes that this side may still send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SendWindow(u32);

impl SendWindow {
    /// Creates the window of a new stream.
    pub(crate) fn new() -> Self {
        Self(INITIAL_WINDOW_BYTES)
    }

    /// Returns the bytes that may be sent now.
    pub(crate) fn available(self) -> u32 {
        self.0
    }

    /// Adds `delta` bytes that the peer grants. Saturates at 4 GiB.
    pub(crate) fn grant(&mut self, delta: u32) {
        self.0 = self.0.saturating_add(delta);
    }

    /// Reserves up to `wanted` bytes of the window, and returns their number.
    pub(crate) fn take(&mut self, wanted: usize) -> usize {
        let taken = u32::try_from(wanted).unwrap_or(u32::MAX).min(self.0);
        self.0 -= taken;
        taken as usize
    }
}

impl Default for SendWindow {
    fn default() -> Self {
        Self::new()
    }
}

/// Bytes that the peer may still send, and received bytes that the reader still holds.
///
/// `granted + held` is at most the stream's full window, plus any advance grant that the peer has not used yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecvWindow {
    granted: u32,
    held: u32,
}

impl RecvWindow {
    /// Creates the window of a new stream, whose first frame announces the full window.
    pub(crate) fn new(full: u32) -> Self {
        Self { granted: full, held: 0 }
    }

    /// Takes a new data frame of `length` bytes out of the window.
    ///
    /// # Errors
    /// The frame is longer than the window; nothing is taken then.
    pub(crate) fn take(&mut self, length: u32) -> Result<(), WindowExceeded> {
        self.granted = self.granted.checked_sub(length).ok_or(WindowExceeded { granted: self.granted })?;
        self.held += length;
        Ok(())
    }

    /// Records that the reader has used up `bytes` received bytes.
    pub(crate) fn consumed(&mut self, bytes: usize) {
        self.held = self.held.saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// Returns the received bytes that the reader has not used up.
    pub(crate) fn held(self) -> u32 {
        self.held
    }

    /// Returns the bytes that the peer may still send.
    #[cfg(feature = "tokio")]
    pub(crate) fn granted(self) -> u32 {
        self.granted
    }

    /// Returns true if the peer may send nothing more.
    pub(crate) fn is_used_up(self) -> bool {
        self.granted == 0
    }

    /// Returns the sum of the received bytes that are still unread and the bytes that the peer may still send.
    pub(crate) fn outstanding(self) -> u32 {
        self.granted + self.held
    }

    /// Adds `bytes` to the window once. Returns false, and adds nothing, if the window would exceed 4 GiB.
    pub(crate) fn grant_ahead(&mut self, bytes: u32) -> bool {
        let fits = self.outstanding().checked_add(bytes).is_some();
        if fits {
            self.granted += bytes;
        }
        fits
    }

    /// Returns the window update to send, if it is at least half of the `full` window. Smaller updates are not worth a frame.
    pub(crate) fn update_due(&mut self, full: u32) -> Option<u32> {
        let delta = full.saturating_sub(self.held).saturating_sub(self.granted);
        if delta < full / 2 {
            return None;
        }
        self.granted += delta;
        Some(delta)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_due_from_half_the_window_on_and_grants_all_that_was_consumed() {
        let mut window = RecvWindow::new(1000);
        window.take(800).expect("granted");
        window.consumed(499);
        assert_eq!(window.update_due(1000), None);
        window.consumed(101);
        assert_eq!(window.update_due(1000), Some(600));
        assert_eq!(window.update_due(1000), None);
        assert_eq!(window.take(801), Err(WindowExceeded { granted: 800 }));
        window.take(800).expect("what was left and what was granted");
    }

    #[test]
    fn consuming_more_than_came_grants_no_more_than_the_full_window() {
        let mut window = RecvWindow::new(1000);
        window.take(600).expect("granted");
        window.consumed(usize::MAX);
        assert_eq!(window.update_due(1000), Some(600));
        assert_eq!(window.take(1001), Err(WindowExceeded { granted: 1000 }));
    }

    #[test]
    fn what_is_granted_ahead_is_not_granted_again() {
        let mut window = RecvWindow::new(1000);
        assert!(window.grant_ahead(5000) && !window.grant_ahead(u32::MAX));
        window.take(5800).expect("granted");
        window.consumed(5800);
        assert_eq!(window.update_due(1000), Some(800));
    }

    #[test]
    fn a_send_window_gives_what_it_has_and_saturates() {
        let mut window = SendWindow::new();
        assert_eq!(window.take(300_000), 262_144);
        assert_eq!(window.take(1), 0);
        window.grant(u32::MAX);
        window.grant(u32::MAX);
        assert_eq!(window.take(usize::MAX), u32::MAX as usize);
    }
}
