//! Refuses or resets the streams that hold too much memory, so that the others of the session go on.
//!
//! There is a bound for each direction. Unread answers count against [`BACKLOG_BYTES_STOP_SERVING`], incomplete requests against
//! [`HELD_BYTES_MAX`].
use std::{
    future::Future,
    task::Context,
    time::{Duration, Instant},
};

use proconsul_budget::{hold_reads, reads_are_waiting};
use proconsul_msgpack::GoStr;
use proconsul_yamux::StreamKey;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{BACKLOG_BYTES_STOP_SERVING, HELD_BYTES_MAX, SessionServer};
use crate::{
    Answer, Fault,
    server::{ResetCause, RpcService, StreamReset, calls::millis_since, turn::AnswerSink},
};

/// Interval at which unread streams are looked for while large answers wait for room.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Pause after a large answer while many are unread, as a multiple of the time that it took. Small calls are served in the pause.
const PAUSE_FACTOR: u32 = 3;

const UNFINISHED: &str =
    "rpc: request given up unfinished: its connection held 256 MiB of such requests (netrpc::server::HELD_BYTES_MAX)";

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Queues a stream whose next answer may be large.
    pub(super) fn queue_large(&mut self, key: StreamKey) {
        if let Some(entry) = self.session.get_mut(key)
            && !std::mem::replace(&mut entry.large_pending, true)
        {
            self.forget_closed_streams();
            self.large_pending.push_back(key);
        }
    }

    /// Serves postponed streams as far as this turn has room for large answers. It alternates between the newest, whose caller
    /// most likely still waits, and the oldest. With half of [`BACKLOG_BYTES_STOP_SERVING`] unread, a pause follows, because a
    /// large answer takes a core for milliseconds.
    pub(super) fn serve_large_pending(&mut self, now: Instant, cx: &mut Context<'_>) {
        while !self.large_pending.is_empty() && !self.is_behind() && self.large_paused_until <= now {
            self.reset_unread(now);
            if !self.session.takes_large(self.turn.large_answers.in_turn()) {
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
                    self.large_paused_until = Instant::now() + began.elapsed() * PAUSE_FACTOR;
                }
            }
        }
    }

    /// Holds back the reads that wait for the pool while [`BACKLOG_BYTES_STOP_SERVING`] are unread: their answers would be large too.
    pub(super) fn hold_reads_while_full(&mut self) {
        let is_full = self.session.backlog_bytes_total() >= BACKLOG_BYTES_STOP_SERVING;
        if std::mem::replace(&mut self.holds_reads, is_full) != is_full {
            hold_reads(is_full);
        }
    }

    /// Resets the streams whose unread answers hold back other reads, and releases those reads once there is room.
    pub(super) fn make_room_for_held_reads(&mut self, now: Instant) {
        if self.holds_reads {
            if reads_are_waiting() {
                self.reset_unread(now);
            }
            self.hold_reads_while_full();
        }
    }

    /// Returns the time to serve waiting streams again; `None` when there are none, or only the peer can make room.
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
        // There may be room: this turn's share was used up, or the peer read its answers in the meantime.
        let has_room = self.session.backlog_bytes_total() < BACKLOG_BYTES_STOP_SERVING;
        Some(if has_room { now.max(self.large_paused_until) } else { now + RECHECK_INTERVAL })
    }

    /// Resets streams whose answers are not read, the longest unread first, until the session holds less than
    /// [`BACKLOG_BYTES_STOP_SERVING`]. An answer counts as unread if the caller has half-closed the stream, as Consul's
    /// connection pool does after a timeout, or has read nothing for `write_timeout`.
    pub(super) fn reset_unread(&mut self, now: Instant) {
        if self.session.backlog_bytes_total() < BACKLOG_BYTES_STOP_SERVING {
            return;
        }
        // While the whole connection stalls, a stalled stream cannot be told from the others.
        let flows = self.unsent.len() == 0;
        let limit = self.turn.server.limits.write_timeout;
        let is_given_up = |ended: bool, moved: Instant| ended || (flows && moved + limit <= now);
        let mut unread: Vec<(Instant, StreamKey)> = self
            .session
            .iter()
            .filter_map(|(key, entry)| Some((self.session.backlog_moved(key)?, key, entry.ended)))
            .filter_map(|(moved, key, ended)| is_given_up(ended, moved).then_some((moved, key)))
            .collect();
        unread.sort_unstable_by_key(|(moved, _)| *moved);
        for (moved, key) in unread {
            if self.session.backlog_bytes_total() < BACKLOG_BYTES_STOP_SERVING {
                break;
            }
            let bytes = self.session.backlog_bytes(key);
            self.report_reset(key, ResetCause::Unread, bytes, now.saturating_duration_since(moved));
            self.reset(key);
        }
    }

    /// Refuses incomplete requests until the session holds at most [`HELD_BYTES_MAX`]. Of those that hold at least half the
    /// average, the one that has been silent for the longest goes first.
    pub(super) fn refuse_unfinished(&mut self, now: Instant) {
        while self.held > HELD_BYTES_MAX {
            let here = self.millis(now);
            let idle = |heard: u32| here.wrapping_sub(heard);
            let holding = || self.session.iter().filter(|(_, entry)| entry.stream.held() > 0);
            let share = self.held / holding().count().max(1) / 2;
            let large = holding().filter(|(_, entry)| entry.stream.held() >= share);
            let Some((key, entry)) = large.max_by_key(|(_, entry)| idle(entry.last_data_ms)) else { return };
            let (bytes, idle) = (entry.stream.held(), Duration::from_millis(idle(entry.last_data_ms).into()));
            self.report_reset(key, ResetCause::Unfinished, bytes, idle);
            self.refuse(key, GoStr::from(UNFINISHED));
        }
    }

    /// Answers the incomplete request with an error, and closes the stream.
    pub(super) fn refuse(&mut self, key: StreamKey, text: GoStr) {
        let Some(slot) = self.session.get_mut(key) else { return };
        let mut entry = std::mem::take(slot);
        self.held -= entry.stream.held();
        entry.stream.give_up(&mut self.turn, &mut self.session, key, text);
        if let Some(slot) = self.session.get_mut(key) {
            *slot = entry;
        }
        self.close(key);
    }

    pub(super) fn report_reset(&self, key: StreamKey, cause: ResetCause, bytes: usize, idle: Duration) {
        let stream = self.session.stream_id(key).map_or(0, |id| id.0);
        self.turn.server.resets.tell(&self.turn.connection, StreamReset { stream, cause, bytes, idle });
    }

    /// Returns the milliseconds since the connection began; wraps after 49 days.
    pub(super) fn millis(&self, now: Instant) -> u32 {
        millis_since(self.turn.connection.since(), now)
    }
}
