//! Lingering close: ends a connection so that the peer can read all that was written to it.
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{End, timer::Timer};

/// Time that a peer has to close its side after the server has closed the server's side.
pub const LINGERING_CLOSE_MAX: Duration = Duration::from_secs(1);

/// Number of socket reads in one poll, after which the task yields to other connections.
const READS_PER_TURN: usize = 16;

/// Shuts down the writing side, and then reads and discards input until the peer closes its side.
///
/// If a socket is closed while it has unread input, or receives input after it was closed, TCP resets the connection. The peer would then
/// lose the responses that it has not read yet.
#[derive(Debug, Default)]
pub(super) struct LingeringClose {
    until: Option<Instant>,
}

impl LingeringClose {
    /// Returns true once writing is shut down.
    pub(super) fn has_begun(&self) -> bool {
        self.until.is_some()
    }

    /// Advances the lingering close. Returns `Ready` when the connection can be dropped.
    pub(super) fn poll<IO: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        io: &mut IO,
        input: &mut [u8],
        timer: &mut Timer,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), End>> {
        let until = match self.until {
            Some(until) => until,
            None => {
                ready!(Pin::new(&mut *io).poll_shutdown(cx))?;
                *self.until.insert(now + LINGERING_CLOSE_MAX)
            }
        };
        for _ in 0..READS_PER_TURN {
            let mut buffer = ReadBuf::new(input);
            match Pin::new(&mut *io).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {}
                // The peer has closed its side or reset the connection, so it needs nothing more.
                Poll::Ready(_) => return Poll::Ready(Ok(())),
                Poll::Pending if timer.poll(Some(until), cx) => return Poll::Ready(Ok(())),
                Poll::Pending => return Poll::Pending,
            }
        }
        if now >= until {
            return Poll::Ready(Ok(()));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
