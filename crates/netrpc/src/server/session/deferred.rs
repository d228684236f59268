//! Defers large responses while the socket is full.
//!
//! A client on a long link grants each call megabytes of window. If a thousand blocking queries return at once, their
//! responses must not all be copied into the output. In the backlogs they can share their bytes, and count towards the
//! [limits on unread responses](super::pressure).
use std::{future::Future, task::Context, time::Instant};

use tokio::io::{AsyncRead, AsyncWrite};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{OUTPUT_BYTES_STOP_READING, OUTPUT_BYTES_STOP_SERVING, RpcService},
};

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Is called before the response of a pending call is written.
    #[inline]
    pub(super) fn defer_if_congested(&mut self) {
        if self.unsent.len() + self.session.output_len() >= OUTPUT_BYTES_STOP_READING {
            self.session.set_congested(true);
            self.has_deferred = true;
        }
    }

    pub(super) fn can_send_deferred(&self) -> bool {
        self.has_deferred && self.unsent.len() + self.session.output_len() < OUTPUT_BYTES_STOP_SERVING
    }

    /// Sends deferred responses until the output is full again.
    #[inline]
    pub(super) fn send_deferred(&mut self, now: Instant, cx: &mut Context<'_>) {
        while self.can_send_deferred() {
            match self.session.send_deferred() {
                Some(key) => self.writable(key, now, cx),
                None => self.has_deferred = false,
            }
        }
    }
}
