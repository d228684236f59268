//! Decides when a quiet server is pinged, when it is suspected, and when its connection is given up. Pure.
use std::time::{Duration, Instant};

use super::round_trip::RoundTrip;

/// Silence of a server that owes responses after which it is pinged.
pub const SILENCE: Duration = Duration::from_millis(250);

/// Least time in which a server has to send anything after a ping, or it is suspected. The time grows with the measured round trip.
pub const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// Least time after a ping from which a silent connection gets no more calls. It outlasts a sudden round trip of 5 s, and grows with the
/// measured round trip and with the size of the requests in flight.
pub const SILENCE_TIMEOUT: Duration = Duration::from_millis(5250);

/// Longest time between two pings. A query may wait for minutes, so the pings become rarer until another call begins.
pub const PING_INTERVAL_MAX: Duration = Duration::from_secs(8);

/// What the silence of a connection says about its server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    #[default]
    Responsive,
    /// A pong is overdue, after a silence of this length. The link may merely have become slow.
    Suspected(Duration),
    /// [`SILENCE_TIMEOUT`] has passed, after a silence of this length.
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
    pub(crate) interval_max: Duration,
    pub(crate) ping_timeout: Duration,
    /// Time after a ping at which the connection is closed. `None`: its protocol has a keepalive.
    pub(crate) keepalive_timeout: Option<Duration>,
}

impl Timing {
    pub(crate) const DEFAULT: Self = Self {
        first_ping: SILENCE,
        interval_max: PING_INTERVAL_MAX,
        ping_timeout: PING_TIMEOUT,
        keepalive_timeout: None,
    };
}

/// Silence of one server, as long as calls wait for it.
#[derive(Debug)]
pub(super) struct Silence {
    timing: Timing,
    pub(super) round_trip: RoundTrip,
    pub(super) standing: Standing,
    /// Begin of the silence.
    since: Instant,
    /// Length of the silence that leads to the next ping.
    allowed: Duration,
    /// The value of `allowed` before new calls shortened it.
    allowed_before: Duration,
    /// Time of the ping that is not answered yet.
    pinged: Option<Instant>,
    /// Time of the next look at that ping.
    due: Option<Instant>,
}

/// Next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// Look again when a call begins, or when a silent server sends something.
    Rest,
    /// Look again at this time.
    At(Instant),
    /// Ping the server, and look again at this time.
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
            since: now,
            allowed: timing.first_ping,
            allowed_before: timing.first_ping,
            pinged: None,
            due: None,
        }
    }

    /// Begins anew: a call has begun, for which the next look would be too late.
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

    /// Decides at `now`. Any input counts as the response to a ping. `uploaded`: the time until which a ping may be stuck behind uploads.
    pub(super) fn look(&mut self, now: Instant, last_input: Instant, is_owed: bool, uploaded: Option<Instant>) -> Look {
        if let Some(pinged) = self.pinged {
            if last_input < pinged {
                return self.judge(pinged, now, uploaded);
            }
            self.pinged = None;
            self.standing = Standing::Responsive;
            self.allowed = proconsul_types::backoff::doubled(self.allowed, self.timing.interval_max);
        }
        if !is_owed {
            return Look::Rest;
        }
        self.since = self.since.max(last_input);
        let due = self.since + self.allowed;
        if now < due { Look::At(due) } else { self.ping(now) }
    }

    /// Returns whether a call that begins now has to ask for an earlier look.
    pub(super) fn is_late(&self, look: Look, now: Instant) -> bool {
        self.pinged.is_none() && !matches!(look, Look::At(next) if next <= now + self.timing.first_ping)
    }

    fn judge(&mut self, pinged: Instant, now: Instant, uploaded: Option<Instant>) -> Look {
        // This process was suspended, and may have read nothing for that reason.
        if self.due.is_some_and(|due| due + PING_TIMEOUT <= now) {
            return self.ping(now);
        }
        let suspected_at = pinged + self.ping_timeout();
        let start = uploaded.map_or(pinged, |uploaded| uploaded.max(pinged)) + self.round_trip.timeout();
        let silent_at = suspected_at.max(start + SILENCE_TIMEOUT);
        let closed_at = self.timing.keepalive_timeout.map(|timeout| start + timeout);
        if closed_at.is_some_and(|closed_at| closed_at <= now) {
            return Look::Close;
        }
        self.standing = match self.standing {
            Standing::Responsive | Standing::Suspected(_) if silent_at <= now => Standing::Silent(now - self.since),
            Standing::Responsive if suspected_at <= now => Standing::Suspected(now - self.since),
            unchanged => unchanged,
        };
        self.due = [suspected_at, silent_at].into_iter().chain(closed_at).filter(|time| now < *time).min();
        self.due.map_or(Look::Rest, Look::At)
    }

    fn ping_timeout(&self) -> Duration {
        self.timing.ping_timeout.max(self.round_trip.timeout())
    }

    fn ping(&mut self, now: Instant) -> Look {
        self.pinged = Some(now);
        Look::Ping(*self.due.insert(now + self.ping_timeout()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns the milliseconds of all looks at a server that sends nothing, after these samples of its round trip: the ping, the
    /// suspicion, the silence, and the keepalive's timeout.
    fn stages(samples: &[u32], upload: Option<Duration>) -> Vec<u128> {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing { keepalive_timeout: Some(MS * 30_000), ..Timing::DEFAULT }, begin);
        samples.iter().for_each(|sample| silence.round_trip.measured(MS * *sample, begin));
        let mut now = begin;
        let mut times = Vec::new();
        while let Look::At(next) | Look::Ping(next) = silence.look(now, begin, true, upload.map(|time| begin + time)) {
            assert_eq!(silence.standing == Standing::Responsive, times.len() < 2);
            now = next;
            times.push((now - begin).as_millis());
        }
        times
    }

    #[test]
    fn the_stages_of_a_silence_follow_the_round_trip_and_the_uploads() {
        assert_eq!(stages(&[], None), [250, 750, 5500, 30_250]);
        assert_eq!(stages(&[0, 2000], None), [250, 6250, 11_500, 36_250]);
        assert_eq!(stages(&[0, 4000, 0], None), stages(&[], None), "one pause of the server is forgotten");
        assert_eq!(stages(&[], Some(MS * 10_000)), [250, 750, 15_250, 40_000]);
    }

    #[test]
    fn a_server_that_answers_pings_is_waited_for_and_pinged_ever_more_rarely() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing::DEFAULT, begin);
        let mut last_input = begin;
        for expected in [250, 750, 1750, 3750, 7750, 15_750, 23_750] {
            let due = begin + MS * expected;
            assert_eq!(silence.look(last_input, last_input, true, None), Look::At(due));
            assert_eq!(silence.look(due, last_input, true, None), Look::Ping(due + PING_TIMEOUT));
            last_input = due;
        }
        assert_eq!(silence.look(last_input, last_input, false, None), Look::Rest, "it owes nothing");
    }

    #[test]
    fn a_short_call_beside_a_blocking_query_is_watched_at_once_and_causes_no_pings() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing::DEFAULT, begin);
        silence.allowed = PING_INTERVAL_MAX;
        let look = silence.look(begin, begin, true, None);
        assert!(silence.is_late(look, begin));
        silence.call_began(begin);
        assert_eq!(silence.look(begin, begin, true, None), Look::At(begin + SILENCE));
        silence.new_calls_answered();
        assert_eq!(silence.look(begin + SILENCE, begin + MS, true, None), Look::At(begin + MS + PING_INTERVAL_MAX));
    }

    #[test]
    fn a_look_that_comes_much_too_late_suspects_nobody() {
        let begin = Instant::now();
        let mut silence = Silence::new(Timing::DEFAULT, begin);
        silence.look(begin + SILENCE, begin, true, None);
        let late = begin + MS * 60_000;
        assert_eq!(silence.look(late, begin, true, None), Look::Ping(late + PING_TIMEOUT));
        assert_eq!(silence.standing, Standing::Responsive);
        silence.look(late + PING_TIMEOUT, begin, true, None);
        assert!(matches!(silence.standing, Standing::Suspected(_)));
    }
}
