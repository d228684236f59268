//! Applies the [server's bound on memory](crate::server::memory) to a session.
use std::{future::Future, task::Context, time::Instant};

use proconsul_msgpack::GoStr;
use proconsul_yamux::StreamKey;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{SessionServer, StreamEntry};
use crate::{
    Answer, Fault,
    server::{RpcService, memory::HALF_WINDOW_BYTES},
};

impl StreamEntry {
    /// Returns true if the stream has an unfinished request, whose sender may be waiting for its window.
    fn may_lack_window(&self) -> bool {
        self.stream.since().is_some() && self.uncredited as usize >= HALF_WINDOW_BYTES
    }
}

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Credits the bytes of a stream that were served to its window, unless its unfinished request has to wait for memory.
    #[inline]
    pub(super) fn credit(&mut self, key: StreamKey, entry: &mut StreamEntry) {
        if let Some(gate) = self.turn.memory.as_mut().filter(|_| entry.stream.since().is_some()) {
            // Less than half a window would not be announced anyway.
            if !entry.may_lack_window() || gate.holds_back(key) {
                return;
            }
        }
        self.session.consumed(key, std::mem::take(&mut entry.uncredited) as usize);
    }

    /// Refuses a request that has just begun and is unfinished, if the server is full and this connection holds much. A sender needs no
    /// permission for a stream's first window, so it cannot be slowed there.
    pub(super) fn refuse_if_full(&mut self, key: StreamKey) {
        if let Some(gate) = self.turn.memory.as_ref().filter(|gate| gate.is_excess(self.held) && !gate.is_admitted(key))
        {
            self.refuse(key, GoStr::from(gate.bound.full_text.as_str()));
        }
    }

    /// Returns true while the server is full and handlers have not read much of what this connection has sent on their streams. Those
    /// windows are open already, so only the socket can slow the sender.
    #[inline]
    pub(super) fn pauses_reading(&self) -> bool {
        self.turn.memory.as_ref().is_some_and(|gate| gate.is_excess(self.piped))
    }

    /// Returns true while the server is full and the peer has left many responses unread. Its further requests then wait.
    #[inline]
    pub(super) fn has_excess_backlog(&self) -> bool {
        self.turn.memory.as_ref().is_some_and(|gate| gate.is_excess(self.session.backlog_bytes_total()))
    }

    /// Charges what the session holds, lets admitted requests go on, and refuses stalled ones.
    pub(super) fn settle_memory(&mut self, now: Instant, cx: &mut Context<'_>) {
        let is_concerned = self.held > 0 || self.piped + self.session.backlog_bytes_total() > HALF_WINDOW_BYTES;
        let Some(gate) = &mut self.turn.memory else { return };
        if gate.is_check_due(is_concerned, now) {
            // The time for which the server holds a request back is not its sender's.
            for (_, entry) in
                self.session.iter_mut().filter(|(key, entry)| entry.may_lack_window() && gate.is_waiting(*key))
            {
                entry.stream.restart_timeout(now);
            }
            let sending = self.session.iter().filter_map(|(key, entry)| Some((key, entry.stream.unfinished()?)));
            // A restarted timeout counts as progress.
            let stalled = gate.stalled(sending, now);
            let text = GoStr::from(gate.bound.stalled_text.as_str());
            stalled.into_iter().for_each(|key| self.refuse(key, text.clone()));
            self.reset_unread(now);
        }
        let Some(gate) = &mut self.turn.memory else { return };
        gate.charge(self.held + self.piped + self.session.backlog_bytes_total() + self.unsent.len());
        while let Some(key) = gate.admit(cx) {
            let bytes = self.session.get_mut(key).map_or(0, |entry| std::mem::take(&mut entry.uncredited));
            self.session.consumed(key, bytes as usize);
        }
    }

    /// Stops counting the input of a stream that has ended.
    pub(super) fn release_memory(&mut self, key: StreamKey, piped: u32) {
        self.piped -= piped as usize;
        if let Some(gate) = &mut self.turn.memory {
            gate.leave(key);
        }
    }
}
