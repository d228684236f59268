//! Decides when a quiet server is pinged, when it is suspected, and when its connection is given up. Pure.
use std::time::{Duration, Instant};

use proconsul_types::internal::backoff::doubled;

use super::round_trip::RoundTrip;

/// Silence of a server that owes responses after which it is pinged.
pub const SILENCE: Duration = Duration::from_millis(250);

/// Least time in which a server has to send anything after a ping, or it is suspected. The time grows with the measured round trip.
pub const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// Least time after a ping from which a silent connection gets no more calls. It outlasts a sudden round trip of 5 s, and grows with the
/// measured round trip.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_millis(5250);

/// Longest time between two pings. A query may wait for minutes, so the pings become rarer until another call begins.
pub(crate) const PING_INTERVAL_MAX: Duration = Duration::from_secs(8);

/// What the silence of a connection says about its server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    #[default]
    Responsive,
    /// A pong is overdue, after a silence of this length. The link may merely have become slow.
    Suspected(Duration),
    /// [`SILENCE_TIMEOUT`] has passed since the ping, and since a full socket last took bytes, after a silence of this length.
    Silent(Duration),
}

impl Standing {
    /// Returns the length of the silence, unless the server is responsive.
    pub(crate) fn silence(self) -> Option<Duration> {
        match self {
            Self::Responsive => None,
            Self::Suspected(silence) | Self::Silent(silence) => Some(silence),
        }
    }
}

/// Times of the pings on one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Silence after a new call that leads to a ping.
    pub(crate) first_ping: Duration,
    /// That silence doubles with each pong until it reaches this length, and then becomes `interval_max`.
    pub(crate) doubles_up_to: Duration,
    pub(crate) interval_max: Duration,
    /// Silence without calls that leads to a ping. `None`: only a server that owes responses is pinged.
    pub(crate) idle_ping: Option<Duration>,
    pub(crate) ping_timeout: Duration,
    /// Time after a ping at which the connection is closed. `None`: silence does not close it.
    pub(crate) keepalive_timeout: Option<Duration>,
    /// That time includes the silence before the ping, so the connection is closed when Consul's gRPC keepalive would close it.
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

/// Silence of one server, as long as calls wait for it.
#[derive(Debug)]
pub(super) struct Silence {
    timing: Timing,
    pub(super) round_trip: RoundTrip,
    pub(super) standing: Standing,
    /// [`SILENCE_TIMEOUT`] has passed since the ping, even if the server takes bytes.
    pub(super) needs_successor: bool,
    /// Begin of the silence.
    since: Instant,
    /// Length of the silence that leads to the next ping.
    allowed: Duration,
    /// The value of `allowed` before new calls shortened it.
    allowed_before: Duration,
    /// Time of the ping that is not answered yet.
    pinged: Option<Instant>,
    /// Time of the next check of that ping.
    due: Option<Instant>,
}

/// What follows a check of a server's silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCheck {
    /// Check again when a call begins, or when a silent server sends something.
    Rest,
    /// No call waits. Check again when one begins, or at this time.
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

    /// Begins anew: a call has begun, for which the next check would be too late.
    pub(super) fn call_began(&mut self, now: Instant) {
        if self.pinged.is_none() {
            self.allowed_before = self.allowed;
            self.allowed = self.timing.first_ping;
            self.since = now;
        }
    }

    /// Returns to the earlier interval, because only the calls from before [`call_began`](Self::call_began) still wait. Otherwise each
    /// short call beside a blocking query would cost a series of pings.
    pub(super) fn new_calls_answered(&mut self) {
        self.allowed = self.allowed.max(self.allowed_before);
    }

    /// Decides at `now`. Any input counts as the response to a ping. A full socket last took bytes at `drained`.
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

    /// Returns whether a call that begins now has to ask for an earlier check.
    pub(super) fn is_late(&self, next: NextCheck, now: Instant) -> bool {
        self.pinged.is_none() && !matches!(next, NextCheck::At(due) if due <= now + self.timing.first_ping)
    }

    fn judge(&mut self, pinged: Instant, now: Instant, drained: Option<Instant>) -> NextCheck {
        // This process was suspended, and may have read nothing for that reason.
        if self.due.is_some_and(|due| due + PING_TIMEOUT <= now) {
            return self.ping(now);
        }
        let suspected_at = pinged + self.ping_timeout();
        // A successor does no harm to a connection that is merely busy. A verdict on the server does, so it waits while the server reads.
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

    /// Returns the milliseconds of all checks of a server that sends nothing, after these samples of its round trip: the ping, the
    /// suspicion, the silence, and the keepalive's timeout.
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
