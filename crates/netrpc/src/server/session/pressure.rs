//! Back pressure in a yamux session: what the server does when a client reads responses too slowly, or leaves requests
//! incomplete.
//!
//! All streams of a session share one TCP connection and one task, so a single stream must neither exhaust the server's
//! memory nor stall the other streams. A *turn* is one poll of that task. A stream's *backlog* is the part of its
//! responses that does not fit into its yamux window or is [deferred](super::deferred), and stays in memory
//! until the client reads.
//!
//! | condition | reaction | until |
//! |---|---|---|
//! | a stream has a backlog | its next requests are buffered | the client opens that stream's window |
//! | 1 MiB waits for the socket | streams with requests join `blocked_on_peer` | the socket accepts the output |
//! | 2 MiB wait for the socket | the session stops reading | the socket accepts the output |
//! | 1 MiB of large responses in this turn | calls that may have one join `large_pending` | the next turn |
//! | backlogs reach [`BACKLOG_BYTES_STOP_SERVING`] | the same, and abandoned streams are reset | the backlogs shrink |
//! | the server's memory is full, and the backlogs are large | streams with requests join `blocked_on_peer`, and abandoned streams are reset | either shrinks |
//! | buffered requests exceed [`HELD_BYTES_MAX`], on a server without a limit on memory | stalled requests are rejected with an error | the rest fits |
//!
//! The bytes of a buffered request are not credited to the stream's window. The client therefore runs out of window and
//! has to stop sending, which is how the pressure reaches it.
//!
//! # Example
//!
//! An agent calls `KVS.List` on 100 streams but reads none. Each response has 4 MiB. The first response marks
//! `KVS.List` as a method with large responses on this connection, so the other calls join `large_pending` and are
//! served one per turn. Only 256 KiB of a response fit into its window, so the backlogs pass 64 MiB with the 18th
//! response, and the remaining 82 calls wait. A `Status.Ping` on another stream is still served at once. When the agent
//! times out and half-closes its streams, the server resets those with the oldest backlogs, which makes room for the
//! waiting calls.
use std::{
    future::Future,
    task::Context,
    time::{Duration, Instant},
};

use proconsul_budget::{hold_reads, reads_are_waiting};
use proconsul_msgpack::GoStr;
use proconsul_yamux::StreamKey;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{BACKLOG_BYTES_STOP_SERVING, HELD_BYTES_MAX, Input, SessionServer};
use crate::{
    Answer, Fault,
    server::{
        RpcService,
        calls::millis_since,
        processor::AnswerSink,
        reset::{ResetCause, StreamReset},
    },
};

/// Interval between two searches for streams that the client has abandoned, while calls are waiting for the unsent responses to shrink.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// While many response bytes are unsent, the server pauses after each large response for this multiple of the time that the response took
/// to produce. Small calls are served during the pause.
const PAUSE_FACTOR: u32 = 3;

const UNFINISHED: &str =
    "rpc: request given up unfinished: its connection held 256 MiB of such requests (netrpc::server::HELD_BYTES_MAX)";

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Queues a stream whose next call has to wait because it may have a large response. Does nothing if the stream is queued already.
    pub(super) fn queue_large(&mut self, key: StreamKey) {
        if let Some(entry) = self.session.get_mut(key)
            && !std::mem::replace(&mut entry.large_pending, true)
        {
            self.forget_closed_streams();
            self.large_pending.push_back(key);
        }
    }

    /// Serves the streams of `large_pending`, whose calls may have large responses, until this poll has produced its quota of large
    /// responses or too many response bytes are buffered.
    ///
    /// It takes the newest and the oldest stream alternately. Under overload the oldest callers have often timed out,
    /// so serving in order of arrival would satisfy nobody; serving only the newest would starve the oldest.
    ///
    /// A large response occupies a core for milliseconds. Once the backlogs reach half of
    /// [`BACKLOG_BYTES_STOP_SERVING`], each large response is therefore followed by a pause.
    pub(super) fn serve_large_pending(&mut self, now: Instant, cx: &mut Context<'_>) {
        while !self.large_pending.is_empty() && !self.is_behind() && self.large_paused_until <= now {
            self.reset_unread(now);
            if !self.session.takes_large(self.processor.large_answers.in_turn()) {
                return;
            }
            self.served_newest = !self.served_newest;
            let next = if self.served_newest { self.large_pending.pop_back() } else { self.large_pending.pop_front() };
            if let Some(key) = next
                && let Some(entry) = self.session.get_mut(key)
            {
                entry.large_pending = false;
                let began = Instant::now();
                self.serve(key, &[], now, cx);
                if self.session.backlog_bytes_total() >= BACKLOG_BYTES_STOP_SERVING / 2 {
                    self.large_paused_until = crate::server::now() + began.elapsed() * PAUSE_FACTOR;
                }
            }
        }
    }

    /// Pauses or resumes this connection's expensive read-only calls, which run on the worker pool.
    ///
    /// They do not start while the session has at least [`BACKLOG_BYTES_STOP_SERVING`] of unsent responses, because their responses would
    /// probably be large too.
    pub(super) fn hold_reads_while_full(&mut self) {
        let is_full = self.session.backlog_bytes_total() >= BACKLOG_BYTES_STOP_SERVING;
        if std::mem::replace(&mut self.holds_reads, is_full) != is_full {
            hold_reads(is_full);
        }
    }

    /// If expensive read-only calls are paused because too many response bytes are unsent, frees memory by resetting streams that the
    /// client has stopped reading.
    ///
    /// The calls are resumed once the unsent bytes are below the limit.
    pub(super) fn make_room_for_held_reads(&mut self, now: Instant) {
        if self.holds_reads {
            if reads_are_waiting() {
                self.reset_unread(now);
            }
            self.hold_reads_while_full();
        }
    }

    /// Returns the time at which the task must wake to serve the queued streams.
    ///
    /// Returns `None` if nothing is queued, or if too much output is waiting for the peer. In the second case, the socket or the periodic
    /// memory check wakes the task.
    pub(super) fn waiting_until(&self, now: Instant) -> Option<Instant> {
        if self.is_behind() {
            return None;
        }
        if !self.blocked_on_peer.is_empty() {
            return Some(now);
        }
        if self.large_pending.is_empty() {
            return (self.holds_reads && reads_are_waiting()).then(|| now + RECHECK_INTERVAL);
        }
        // There may be room already: the stream may have been queued only because this poll's quota of large responses was used up, or the
        // peer may have read since.
        let has_room = self.session.backlog_bytes_total() < BACKLOG_BYTES_STOP_SERVING;
        Some(if has_room { now.max(self.large_paused_until) } else { now + RECHECK_INTERVAL })
    }

    /// Resets abandoned streams until the backlogs (unsent response bytes) are within their limits, beginning with the stream whose backlog
    /// has not moved for the longest time.
    ///
    /// A stream with a backlog counts as abandoned if the client has half-closed it, as Consul's connection pool does
    /// after a timeout, or has read nothing from it for `write_timeout`.
    pub(super) fn reset_unread(&mut self, now: Instant) {
        if !self.needs_room() {
            return;
        }
        // While the socket itself is full, every stream stalls, so a stall is no evidence against a single stream.
        let flows = self.unsent.len() == 0;
        // Skip the scan for abandoned streams if none can be half-closed or timed out yet. This function is called after every response, so
        // scanning all streams each time would be quadratic.
        if !(self.has_ended_backlog || flows && self.next_stall <= now) {
            return;
        }
        let limit = self.processor.server.limits.write_timeout;
        let is_given_up = |ended: bool, moved: Instant| ended || (flows && moved + limit <= now);
        let mut unread: Vec<(Instant, StreamKey)> = self
            .session
            .iter()
            .filter_map(|(key, entry)| Some((self.session.backlog_moved(key)?, key, entry.ended)))
            .filter_map(|(moved, key, ended)| is_given_up(ended, moved).then_some((moved, key)))
            .collect();
        unread.sort_unstable_by_key(|(moved, _)| *moved);
        for (moved, key) in unread {
            if !self.needs_room() {
                break;
            }
            let bytes = self.session.backlog_bytes(key);
            self.report_reset(key, ResetCause::Unread, bytes, now.saturating_duration_since(moved));
            self.reset(key);
        }
        (self.next_stall, self.has_ended_backlog) = (now + limit, false);
        for (key, entry) in self.session.iter() {
            if let Some(moved) = self.session.backlog_moved(key) {
                self.next_stall = self.next_stall.min(moved + limit);
                self.has_ended_backlog |= entry.ended;
            }
        }
    }

    /// If the client has half-closed this stream while response bytes are unsent, sets a flag that makes
    /// [`reset_unread`](Self::reset_unread) look for such streams when memory is needed.
    #[inline]
    pub(super) fn note_ended_backlog(&mut self, key: StreamKey) {
        self.has_ended_backlog |=
            self.session.backlog_bytes(key) > 0 && self.session.get(key).is_some_and(|entry| entry.ended);
    }

    fn needs_room(&self) -> bool {
        self.session.backlog_bytes_total() >= BACKLOG_BYTES_STOP_SERVING || self.has_excess_backlog()
    }

    /// Rejects incomplete requests until the session buffers at most [`HELD_BYTES_MAX`].
    ///
    /// The stream that has been silent for the longest time is rejected first. Streams that buffer less than half the
    /// average are spared: rejecting them would free little memory, and would fail small calls that did not cause the
    /// shortage.
    pub(super) fn refuse_unfinished(&mut self, now: Instant) {
        while self.input_bytes.get(Input::Held) > HELD_BYTES_MAX && self.processor.memory.is_none() {
            let here = self.millis(now);
            let idle = |heard: u32| here.wrapping_sub(heard);
            let holding = || self.session.iter().filter(|(_, entry)| entry.stream.held() > 0);
            let share = self.input_bytes.get(Input::Held) / holding().count().max(1) / 2;
            let large = holding().filter(|(_, entry)| entry.stream.held() >= share);
            let Some((key, entry)) = large.max_by_key(|(_, entry)| idle(entry.last_data_ms)) else { return };
            let (bytes, idle) = (entry.stream.held(), Duration::from_millis(idle(entry.last_data_ms).into()));
            self.report_reset(key, ResetCause::Unfinished, bytes, idle);
            self.refuse(key, GoStr::from(UNFINISHED));
        }
    }

    /// Rejects requests that are still incomplete `limit` after their first byte. Returns the next deadline.
    pub(super) fn refuse_slow(&mut self, limit: Duration, now: Instant) -> Option<Instant> {
        while let Some((since, key)) = self.slow.front().copied() {
            if since + limit > now {
                return Some(since + limit);
            }
            self.slow.pop_front();
            let Some(entry) = self.session.get_mut(key) else { continue };
            entry.in_slow = false;
            match entry.stream.since() {
                None => {}
                Some(began) if began + limit > now => {
                    entry.in_slow = true;
                    self.slow.push_back((began, key));
                }
                Some(_) => {
                    self.refuse(key, GoStr::from(format!("rpc: request was not whole {limit:?} after its first byte")));
                }
            }
        }
        None
    }

    /// Responds to the stream's incomplete request with the error `text`, and closes the stream.
    pub(super) fn refuse(&mut self, key: StreamKey, text: GoStr) {
        let Some(slot) = self.session.get_mut(key) else { return };
        let mut entry = std::mem::take(slot);
        entry.stream.give_up(&mut self.processor, &mut self.session, key, text);
        if let Some(slot) = self.session.get_mut(key) {
            *slot = entry;
        }
        self.close(key);
    }

    pub(super) fn report_reset(&self, key: StreamKey, cause: ResetCause, bytes: usize, idle: Duration) {
        let stream = self.session.stream_id(key).map_or(0, |id| id.0);
        self.processor.server.resets.tell(&self.processor.connection, StreamReset { stream, cause, bytes, idle });
    }

    /// Returns the milliseconds since the connection began; wraps after 49 days.
    pub(super) fn millis(&self, now: Instant) -> u32 {
        millis_since(self.processor.connection.since(), now)
    }
}
