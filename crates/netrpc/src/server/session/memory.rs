//! Applies the [server's limit on memory](crate::server::memory) to a session.
//!
//! The limit never makes the session stop reading from its socket. A message is slowed down only through its stream's flow-control window,
//! so pings and cancellations always get through.
use std::{future::Future, task::Context, time::Instant};

use proconsul_yamux::{StreamKey, internal::GrowthExt as _};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Input, SessionServer, StreamEntry};
use crate::{
    Answer, Fault,
    server::{
        RpcService,
        memory::{Flow, HALF_WINDOW_BYTES},
    },
};

impl StreamEntry {
    /// Returns true if the sender certainly has flow-control credit left on this stream.
    pub(super) fn has_window(&self) -> bool {
        (self.uncredited as usize) < HALF_WINDOW_BYTES
    }
}

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Grants flow-control credit for the bytes that the stream has received.
    ///
    /// If the server has a memory limit and the request is incomplete, [`pace_request`](Self::pace_request) decides about the credit
    /// instead.
    #[inline]
    pub(super) fn credit(&mut self, key: StreamKey, entry: &mut StreamEntry) {
        if self.processor.memory.is_none() || entry.stream.since().is_none() {
            entry.charge.set(&self.input_bytes, Input::Promised, 0);
            self.session.consumed(key, std::mem::take(&mut entry.uncredited) as usize);
        }
    }

    /// Grants flow-control credit for a stream's incomplete request if the server's memory limit allows it, or rejects the request if its
    /// sender has stalled.
    pub(super) fn pace_request(&mut self, key: StreamKey, now: Instant) {
        self.use_promised_window(key);
        let (Some(account), Some(entry)) = (&mut self.processor.memory, self.session.get_mut(key)) else { return };
        let has_window = entry.has_window();
        let Some(request) = entry.stream.unfinished(has_window).filter(|_| !entry.is_put_off) else { return };
        match account.pace(Some(key), request) {
            Flow::GiveUp => {
                let text = account.stalled_text();
                self.refuse(key, text);
            }
            // The sender still has credit, and yamux would send no window update for less than half a window anyway.
            _ if has_window => {}
            // The server withholds flow-control credit because it is short of memory. That delay is not the client's fault, so restart the
            // request's read timeout.
            Flow::Hold => entry.stream.restart_timeout(now),
            Flow::Continue => {
                let bytes = std::mem::take(&mut entry.uncredited);
                self.session.consumed(key, bytes as usize);
                if self.promise_window(key) {
                    self.charge_memory();
                }
            }
        }
    }

    /// Rejects a new, incomplete request if the server has reached its memory limit and this connection uses more than its share.
    ///
    /// Flow control cannot slow such a request down, because every stream starts with a full window.
    pub(super) fn refuse_if_full(&mut self, key: StreamKey) {
        if let Some(text) = self.processor.memory.as_ref().and_then(|account| account.refusal()) {
            self.refuse(key, text);
        }
    }

    /// Returns true while the server is at its memory limit and the peer has left many responses unread. The peer's further requests then
    /// wait.
    #[inline]
    pub(super) fn has_excess_backlog(&self) -> bool {
        self.processor.memory.as_ref().is_some_and(|account| account.is_excess(self.session.backlog_bytes_total()))
    }

    /// Reports the session's buffered input and output to the server's memory account.
    #[inline]
    pub(super) fn charge_memory(&mut self) {
        self.charge_memory_except(0);
    }

    /// Tells the server-wide memory limiter how many bytes of input and output this session buffers, leaving out `bytes` of the input.
    #[inline]
    pub(super) fn charge_memory_except(&mut self, bytes: usize) {
        if let Some(account) = &mut self.processor.memory {
            account.set(self.input_bytes.sum() - bytes + self.session.backlog_bytes_total() + self.unsent.len());
            let growth = self.session.promised_bytes();
            if std::mem::replace(&mut self.has_growth, growth > 0) || growth > 0 {
                account.set_growth(growth);
            }
        }
    }

    /// Updates the session's memory charge, resumes the partially received messages that have been granted a memory reservation, and
    /// discards those whose senders have stalled.
    pub(super) fn settle_memory(&mut self, now: Instant, cx: &mut Context<'_>) {
        if self.processor.memory.is_none() {
            return;
        }
        if self.backlog_check.is_due(self.session.backlog_bytes_total() > HALF_WINDOW_BYTES, now) {
            self.reset_unread(now);
        }
        self.charge_memory();
        while let Some(due) =
            self.processor.memory.as_mut().map(|account| account.poll_due(cx)).filter(|due| !due.is_empty())
        {
            for key in due.into_iter().flatten() {
                if !self.pump(key, &[]) {
                    self.pace_request(key, now);
                }
            }
            self.charge_memory();
        }
    }

    /// Releases the memory that was reserved for the partially received message of a stream that has closed.
    pub(super) fn end_reservation(&mut self, key: StreamKey) {
        if let Some(account) = &mut self.processor.memory {
            account.end(Some(key), 0);
        }
    }
}
