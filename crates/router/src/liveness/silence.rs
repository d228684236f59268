//! The state machine that decides when a quiet server is pinged, when it is suspected of being unresponsive, and when its connection counts
//! as dead. It does no I/O.
use std::time::{Duration, Instant};

use proconsul_types::internal::backoff::doubled;

use super::round_trip::RoundTrip;

/// How long a server may send nothing, while calls are waiting for it, before it is pinged.
pub const SILENCE: Duration = Duration::from_millis(250);

/// Minimum time that a server gets to send anything after a ping. After that it is suspected of being unresponsive, and new calls avoid it.
///
/// The time is longer if the measured round-trip time requires that.
pub const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// Minimum time after an unanswered ping before a connection gets no more calls.
///
/// It is long enough to tolerate a sudden round-trip time of 5 s, and the measured round-trip timeout is added to it.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_millis(5250);

/// Maximum time between two pings while calls are waiting. A blocking query may wait for minutes, so the interval grows towards this limit
/// until another call begins.
pub(crate) const PING_INTERVAL_MAX: Duration = Duration::from_secs(8);

/// Whether a connection's server is responsive, judged by how long the connection has received nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    #[default]
    Responsive,
    /// The reply to a ping is overdue, although the link may merely have become slow. The value is how long the server had sent nothing at
    /// that point.
    Suspected(Duration),
    /// The connection counts as dead. The value is how long the server had sent nothing at that point.
    ///
    /// A ping has gone unanswered for at least [`SILENCE_TIMEOUT`]. For just as long, there has been no sign that the server is reading,
    /// such as a full send buffer that accepts more bytes.
    Silent(Duration),
}

impl Standing {
    /// Returns how long the server had sent nothing when it became suspected or was declared dead. Returns `None` if it is responsive.
    pub(crate) fn silence(self) -> Option<Duration> {
        match self {
            Self::Responsive => None,
            Self::Suspected(silence) | Self::Silent(silence) => Some(silence),
        }
    }
}

/// The settings that decide when a connection's server is pinged, and how long it has to reply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// How long the server may send nothing after a new call has begun before it is pinged.
    pub(crate) first_ping: Duration,
    /// The interval before the next ping doubles after each answered ping while it is below this value. After that, it jumps to
    /// `interval_max`.
    pub(crate) doubles_up_to: Duration,
    pub(crate) interval_max: Duration,
    /// How long the server may send nothing before it is pinged although no call is waiting. With `None`, an idle connection is never
    /// pinged.
    pub(crate) idle_ping: Option<Duration>,
    pub(crate) ping_timeout: Duration,
    /// How long after an unanswered ping the connection is closed. With `None`, it is never closed for that reason.
    pub(crate) keepalive_timeout: Option<Duration>,
    /// If true, `keepalive_timeout` also includes the quiet time before the ping, so that the connection closes when Consul's gRPC
    /// keepalive would close it.
    pub(crate) counts_whole_silence: bool,
}

impl Timing {
    pub(crate) const DEFAULT: Self = Self {
        first_ping: SILENCE,
        doubles_up_to: Duration::MAX,
        interval_max: PING_INTERVAL_MAX,
        idle_ping: None,
        ping_timeout: PING_TIMEOUT,
        keepalive_timeout: None,
        counts_whole_silence: false,
    };
}

/// The state machine that tracks how long one server has sent nothing, and schedules the pings.
#[derive(Debug)]
pub(super) struct Silence {
    timing: Timing,
    pub(super) round_trip: RoundTrip,
    pub(super) standing: Standing,
    /// True if new calls need a new connection, because [`SILENCE_TIMEOUT`] has passed since an unanswered ping. That holds even if the
    /// server still reads from the socket.
    pub(super) needs_successor: bool,
    /// When the current period without input began.
    since: Instant,
    /// How long the server may send nothing before the next ping.
    allowed: Duration,
    /// The ping interval (`allowed`) as it was before a new call reset it to its minimum. It is restored once the new calls have been
    /// answered.
    allowed_before: Duration,
    /// When the unanswered ping was sent, if there is one.
    pinged: Option<Instant>,
    /// When the unanswered ping is next checked for a timeout.
    due: Option<Instant>,
}

/// What the monitor should do after a check of the server's responsiveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCheck {
    /// No timer is needed. Check again when a call begins, or when an unresponsive server sends something.
    Rest,
    /// No call is waiting. Check again when a call begins, or at this time.
    Idle(Instant),
    /// Check again at this time.
    At(Instant),
    /// Ping the server, and check again at this time.
    Ping(Instant),
    /// The keepalive has timed out.
    Close,
}

impl Silence {
    pub(super) fn new(timing: Timing, now: Instant) -> Self {
        Self {
            timing,
            round_trip: RoundTrip::default(),
            standing: Standing::Responsive,
            needs_successor: false,
            since: now,
            allowed: timing.first_ping,
            allowed_before: timing.first_ping,
            pinged: None,
            due: None,
        }
    }

    /// Restarts the ping timer with its shortest interval, because a call has begun for which the scheduled check would be too late. Does
    /// nothing while a ping is unanswered.
    pub(super) fn call_began(&mut self, now: Instant) {
        if self.pinged.is_none() {
            self.allowed_before = self.allowed;
            self.allowed = self.timing.first_ping;
            self.since = now;
        }
    }

    /// Restores the long ping interval that a new call had [reset to its minimum](Self::call_began), because all calls since then have been
    /// answered.
    ///
    /// Otherwise each short call during a blocking query would cause a series of pings.
    pub(super) fn new_calls_answered(&mut self) {
        self.allowed = self.allowed.max(self.allowed_before);
    }

    /// Updates whether the server counts as responsive, suspected or dead, and returns what the liveness monitor should do next. Any input
    /// counts as the reply to a ping.
    ///
    /// `is_owed` is true if the server owes a response to a call. `drained` is when the socket last accepted bytes into a full send buffer.
    pub(super) fn check(
        &mut self,
        now: Instant,
        last_input: Instant,
        is_owed: bool,
        drained: Option<Instant>,
    ) -> NextCheck {
        if let Some(pinged) = self.pinged {
            if last_input < pinged {
                return self.judge(pinged, now, drained);
            }
            self.pinged = None;
            self.standing = Standing::Responsive;
            self.needs_successor = false;
            let Timing { doubles_up_to, interval_max, .. } = self.timing;
            self.allowed =
                if self.allowed < doubles_up_to { doubled(self.allowed, interval_max) } else { interval_max };
        }
        if !is_owed {
            return self.check_idle(now, last_input);
        }
        self.since = self.since.max(last_input);
        let due = self.since + self.allowed;
        if now < due { NextCheck::At(due) } else { self.ping(now) }
    }

    fn check_idle(&mut self, now: Instant, last_input: Instant) -> NextCheck {
        match self.timing.idle_ping.and_then(|silence| last_input.checked_add(silence)) {
            None => NextCheck::Rest,
            Some(due) if now < due => NextCheck::Idle(due),
            Some(_) => {
                self.since = last_input;
                self.ping(now)
            }
        }
    }

    /// Returns true if the scheduled liveness check `next` would come after the first ping is due for a call that begins at `now`. Such a
    /// call must request an earlier check.
    pub(super) fn is_late(&self, next: NextCheck, now: Instant) -> bool {
        self.pinged.is_none() && !matches!(next, NextCheck::At(due) if due <= now + self.timing.first_ping)
    }

    fn judge(&mut self, pinged: Instant, now: Instant, drained: Option<Instant>) -> NextCheck {
        // This check is much later than scheduled, so this process was probably suspended, and may not have read the reply yet. Ping again
        // instead of blaming the server.
        if self.due.is_some_and(|due| due + PING_TIMEOUT <= now) {
            return self.ping(now);
        }
        let suspected_at = pinged + self.ping_timeout();
        // `successor_at` is when new calls get a new connection. That is harmless if this connection is merely busy, so it depends only on
        // the ping. `silent_at` is when this connection is declared dead. That is not harmless, so it is postponed while the server keeps
        // reading.
        let successor_at = suspected_at.max(pinged + self.round_trip.timeout() + SILENCE_TIMEOUT);
        let last_read = drained.map_or(pinged, |drained| drained.max(pinged));
        let silent_at = successor_at.max(last_read + self.round_trip.timeout() + SILENCE_TIMEOUT);
        let before_ping = if self.timing.counts_whole_silence { self.allowed } else { Duration::ZERO };
        let after_ping = self.timing.keepalive_timeout.map(|timeout| timeout.saturating_sub(before_ping));
        let closed_at = after_ping.map(|timeout| last_read + self.round_trip.timeout() + timeout);
        self.needs_successor |= successor_at <= now;
        if closed_at.is_some_and(|closed_at| closed_at <= now) {
            return NextCheck::Close;
        }
        self.standing = match self.standing {
            Standing::Responsive | Standing::Suspected(_) if silent_at <= now => Standing::Silent(now - self.since),
            Standing::Responsive if suspected_at <= now => Standing::Suspected(now - self.since),
            unchanged => unchanged,
        };
        self.due =
            [suspected_at, successor_at, silent_at].into_iter().chain(closed_at).filter(|time| now < *time).min();
        self.due.map_or(NextCheck::Rest, NextCheck::At)
    }

    fn ping_timeout(&self) -> Duration {
        self.timing.ping_timeout.max(self.round_trip.timeout())
    }

    fn ping(&mut self, now: Instant) -> NextCheck {
        self.pinged = Some(now);
        NextCheck::Ping(*self.due.insert(now + self.ping_timeout()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns the times, in milliseconds, at which a server that sends nothing is pinged, is suspected, counts as silent, and has its
    /// connection closed.
    ///
    /// `samples` are the round-trip times that were measured before.
    fn stages(samples: &[u32]) -> Vec<u128> {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing { keepalive_timeout: Some(MS * 30_000), ..Timing::DEFAULT }, begin);
        samples.iter().for_each(|sample| silence.round_trip.measured(MS * *sample, begin));
        let mut now = begin;
        let mut times = Vec::new();
        while let NextCheck::At(next) | NextCheck::Ping(next) = silence.check(now, begin, true, None) {
            assert_eq!(silence.standing == Standing::Responsive, times.len() < 2);
            now = next;
            times.push((now - begin).as_millis());
        }
        times
    }

    #[test]
    fn the_stages_of_a_silence_follow_the_round_trip() {
        assert_eq!(stages(&[]), [250, 750, 5500, 30_250]);
        assert_eq!(stages(&[0, 2000]), [250, 6250, 11_500, 36_250]);
        assert_eq!(stages(&[0, 4000, 0]), stages(&[]), "one pause of the server is forgotten");
    }

    #[test]
    fn the_keepalive_of_consuls_grpc_counts_from_the_last_input() {
        let timing = Timing { keepalive_timeout: Some(MS * 40_000), counts_whole_silence: true, ..Timing::DEFAULT };
        for allowed in [SILENCE, PING_INTERVAL_MAX] {
            let begin = Instant::now();
            let (mut silence, mut now) = (Silence { allowed, ..Silence::new(timing, begin) }, begin);
            while let NextCheck::At(next) | NextCheck::Ping(next) = silence.check(now, begin, true, None) {
                now = next;
            }
            assert_eq!(now - begin, MS * 40_000);
        }
    }

    #[test]
    fn a_connection_stays_open_while_its_full_socket_drains() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing { keepalive_timeout: Some(MS * 30_000), ..Timing::DEFAULT }, begin);
        let drained = |now: Instant| Some(now.min(begin + MS * 100_000));
        let mut now = begin;
        while let NextCheck::At(next) | NextCheck::Ping(next) = silence.check(now, begin, true, drained(now)) {
            assert!(!matches!(silence.standing, Standing::Silent(_)) || now > begin + MS * 100_000);
            now = next;
        }
        assert_eq!(now - begin, MS * 130_000);
    }

    #[test]
    fn a_server_that_answers_pings_is_waited_for_and_pinged_ever_more_rarely() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing::DEFAULT, begin);
        let mut last_input = begin;
        for expected in [250, 750, 1750, 3750, 7750, 15_750, 23_750] {
            let due = begin + MS * expected;
            assert_eq!(silence.check(last_input, last_input, true, None), NextCheck::At(due));
            assert_eq!(silence.check(due, last_input, true, None), NextCheck::Ping(due + PING_TIMEOUT));
            last_input = due;
        }
        assert_eq!(silence.check(last_input, last_input, false, None), NextCheck::Rest, "it owes nothing");
    }

    #[test]
    fn a_short_call_beside_a_blocking_query_is_watched_at_once_and_causes_no_pings() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing::DEFAULT, begin);
        silence.allowed = PING_INTERVAL_MAX;
        let next = silence.check(begin, begin, true, None);
        assert!(silence.is_late(next, begin));
        silence.call_began(begin);
        assert_eq!(silence.check(begin, begin, true, None), NextCheck::At(begin + SILENCE));
        silence.new_calls_answered();
        assert_eq!(
            silence.check(begin + SILENCE, begin + MS, true, None),
            NextCheck::At(begin + MS + PING_INTERVAL_MAX)
        );
    }

    #[test]
    fn a_check_that_comes_much_too_late_suspects_nobody() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing::DEFAULT, begin);
        silence.check(begin + SILENCE, begin, true, None);
        let late = begin + MS * 60_000;
        assert_eq!(silence.check(late, begin, true, None), NextCheck::Ping(late + PING_TIMEOUT));
        assert_eq!(silence.standing, Standing::Responsive);
        silence.check(late + PING_TIMEOUT, begin, true, None);
        assert!(matches!(silence.standing, Standing::Suspected(_)));
    }
}
