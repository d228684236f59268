//! Sends large responses in frames of 256 KiB, as fast as the socket takes them.
//!
//! A client on a long link grants each call megabytes of window. If such a response went into the output whole, every
//! other call would wait behind it when the link narrows. So its rest is *deferred* to the stream's backlog. There, the
//! responses of blocking queries also share their bytes, and count towards the [limits](super::pressure).
use std::{future::Future, task::Context, time::Instant};

use tokio::io::{AsyncRead, AsyncWrite};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{End, RpcService},
};

/// Number of deferred frames in one turn, after which the task reads requests and yields to other connections.
const FRAMES_PER_TURN: usize = 4;

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// A frame waits until the socket has taken the one before it. It does not wait for an empty output, which a busy
    /// connection may never have.
    #[inline]
    pub(super) fn can_send_deferred(&self) -> bool {
        self.session.has_deferred() && self.unsent.has_passed_mark()
    }

    /// Sends deferred frames until the socket is full or the turn is over.
    #[inline]
    pub(super) fn send_deferred(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<(), End> {
        let mut frames = 0;
        while frames < FRAMES_PER_TURN
            && self.can_send_deferred()
            && let Some(key) = self.session.send_deferred()
        {
            frames += 1;
            self.writable(key, now, cx);
            self.flush(now, cx)?;
            self.unsent.mark();
        }
        Ok(())
    }
}
