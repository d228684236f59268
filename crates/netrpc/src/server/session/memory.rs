//! Applies the [server's limit on memory](crate::server::memory) to a session.
//!
//! The session never stops reading for it. A message is slowed by its stream's window alone, so pings and cancellations always pass.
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
    /// Returns true if the sender certainly has window left.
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
    /// Credits the bytes of a stream that were served to its window. Under a limit on memory, an unfinished request is
    /// [paced](Self::pace_request) instead.
    #[inline]
    pub(super) fn credit(&mut self, key: StreamKey, entry: &mut StreamEntry) {
        if self.processor.memory.is_none() || entry.stream.since().is_none() {
            entry.charge.set(&self.input_bytes, Input::Promised, 0);
            self.session.consumed(key, std::mem::take(&mut entry.uncredited) as usize);
        }
    }

    /// Opens the window of a stream's unfinished request as far as the server's memory allows, or gives the request up.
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
            // Less than half a window would not be announced anyway.
            _ if has_window => {}
            // The time for which the server holds a request back is not its sender's.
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

    /// Refuses a request that has just begun and is unfinished, if the server is full and this connection holds much. A sender needs no
    /// permission for a stream's first window, so it cannot be slowed there.
    pub(super) fn refuse_if_full(&mut self, key: StreamKey) {
        if let Some(text) = self.processor.memory.as_ref().and_then(|account| account.refusal()) {
            self.refuse(key, text);
        }
    }

    /// Returns true while the server is full and the peer has left many responses unread. Its further requests then wait.
    #[inline]
    pub(super) fn has_excess_backlog(&self) -> bool {
        self.processor.memory.as_ref().is_some_and(|account| account.is_excess(self.session.backlog_bytes_total()))
    }

    /// Charges what the session holds.
    #[inline]
    pub(super) fn charge_memory(&mut self) {
        self.charge_memory_except(0);
    }

    /// Charges what the session holds, except for so many bytes of its input.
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

    /// Lets the messages go on that have got their reservations, and gives up stalled ones.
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

    /// Returns the memory that is reserved for the message of a stream that has ended.
    pub(super) fn end_reservation(&mut self, key: StreamKey) {
        if let Some(account) = &mut self.processor.memory {
            account.end(Some(key), 0);
        }
    }
}
