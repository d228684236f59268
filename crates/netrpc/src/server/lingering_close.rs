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

/// Number of reads in one turn, after which the task yields to other connections.
const READS_PER_TURN: usize = 16;

/// Shuts down writing, then reads and drops bytes until the peer closes its side. TCP resets a connection that is closed with
/// unread bytes, or that receives more after it, and the peer loses what it has not read yet.
#[derive(Debug, Default)]
pub(super) struct LingeringClose {
    until: Option<Instant>,
}

impl LingeringClose {
    /// Returns true once writing is shut down.
    pub(super) fn has_begun(&self) -> bool {
        self.until.is_some()
    }

    /// Closes the connection step by step; ready when it may be dropped.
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
