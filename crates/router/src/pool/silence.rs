//! Decides when a silent server is pinged, and when it is given up.
use std::time::{Duration, Instant};

/// Silence of a server that owes answers after which it is pinged.
pub const SILENCE: Duration = Duration::from_millis(250);

/// Time in which a server has to send anything after a ping. One that does not is given up.
pub const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// Longest time between two pings. A query may wait for minutes, so the pings become rarer until another call begins.
pub const PING_INTERVAL_MAX: Duration = Duration::from_secs(8);

/// Silence of one server, as long as calls wait for it.
#[derive(Debug)]
pub(super) struct Silence {
    ping_timeout: Duration,
    /// Begin of the silence.
    since: Instant,
    /// Length of the silence that leads to the next ping.
    allowed: Duration,
    /// The value of `allowed` before new calls shortened it.
    allowed_before: Duration,
    /// Time of the ping that is not answered yet.
    pinged: Option<Instant>,
}

/// Next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// Look again when a call begins.
    Rest,
    /// Look again at this time.
    At(Instant),
    /// Ping the server, and look again at this time.
    Ping(Instant),
    /// The server is given up after so long a silence.
    GiveUp(Duration),
}

impl Silence {
    pub(super) fn new(now: Instant, ping_timeout: Duration) -> Self {
        Self { ping_timeout, since: now, allowed: SILENCE, allowed_before: SILENCE, pinged: None }
    }

    /// Begins anew: a call has begun, for which the next look would be too late.
    pub(super) fn call_began(&mut self, now: Instant) {
        if self.pinged.is_none() {
            self.allowed_before = self.allowed;
            (self.since, self.allowed) = (now, SILENCE);
        }
    }

    /// Returns to the earlier interval, because only the calls from before [`call_began`](Self::call_began) still wait. Otherwise each
    /// short call beside a blocking query would cost a series of pings.
    pub(super) fn new_calls_answered(&mut self) {
        self.allowed = self.allowed.max(self.allowed_before);
    }

    /// Decides at `now`, when the last bytes came at `last_input` and so many calls wait. Any bytes are an answer to a ping.
    pub(super) fn look(&mut self, now: Instant, last_input: Instant, calls: usize) -> Look {
        if calls == 0 {
            self.pinged = None;
            return Look::Rest;
        }
        if let Some(pinged) = self.pinged {
            let due = pinged + self.ping_timeout;
            if last_input < pinged {
                return match now {
                    _ if now < due => Look::At(due),
                    _ if now < due + self.ping_timeout => Look::GiveUp(now - self.since),
                    // This process was suspended, and may have read nothing for that reason.
                    _ => self.ping(now),
                };
            }
            self.pinged = None;
            self.allowed = proconsul_types::backoff::doubled(self.allowed, PING_INTERVAL_MAX);
        }
        self.since = self.since.max(last_input);
        let due = self.since + self.allowed;
        if now < due { Look::At(due) } else { self.ping(now) }
    }

    fn ping(&mut self, now: Instant) -> Look {
        self.pinged = Some(now);
        Look::Ping(now + self.ping_timeout)
    }
}

impl Look {
    /// Returns whether a call that begins now has to ask for an earlier look.
    pub(super) fn is_late(self, now: Instant) -> bool {
        match self {
            Self::Rest => true,
            Self::At(next) => next > now + SILENCE,
            Self::Ping(_) | Self::GiveUp(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Looks whenever it is due, and returns the times of the pings in milliseconds, and that of giving up. `answers`: until when the
    /// server answers pings at once.
    fn pings(calls: usize, answers: u32, until: u32) -> (Vec<u128>, Option<u128>) {
        let begin = Instant::now();
        let (mut silence, mut now, mut last_input, mut pings) =
            (Silence::new(begin, PING_TIMEOUT), begin, begin, Vec::new());
        while now < begin + MS * until {
            now = match silence.look(now, last_input, calls) {
                Look::Rest => break,
                Look::At(next) => next,
                Look::Ping(next) => {
                    pings.push((now - begin).as_millis());
                    if now < begin + MS * answers {
                        last_input = now + MS;
                    }
                    next
                }
                Look::GiveUp(_) => return (pings, Some((now - begin).as_millis())),
            };
        }
        (pings, None)
    }

    #[test]
    fn a_server_that_sends_nothing_is_given_up_in_under_a_second() {
        assert_eq!(pings(1, 0, 5000), (vec![250], Some(750)));
    }

    #[test]
    fn a_server_that_answers_pings_is_waited_for_and_pinged_ever_more_rarely() {
        let (pings, given_up) = pings(1, u32::MAX, 60_000);
        assert_eq!(given_up, None);
        assert_eq!(pings[..7], [250, 751, 1752, 3753, 7754, 15_755, 23_756]);
    }

    #[test]
    fn a_server_that_owes_nothing_is_not_pinged() {
        assert_eq!(pings(0, 0, 60_000), (vec![], None));
    }

    #[test]
    fn a_call_that_begins_late_is_given_up_as_soon_as_the_first() {
        let begin = Instant::now();
        let mut silence = Silence::new(begin, PING_TIMEOUT);
        silence.allowed = PING_INTERVAL_MAX;
        let look = silence.look(begin + MS, begin, 1);
        assert!(look == Look::At(begin + PING_INTERVAL_MAX) && look.is_late(begin + MS));
        silence.call_began(begin + MS * 100);
        let look = silence.look(begin + MS * 100, begin, 2);
        assert!(look == Look::At(begin + MS * 350) && !look.is_late(begin + MS * 100));
    }

    #[test]
    fn a_short_call_beside_a_blocking_query_causes_no_pings() {
        let begin = Instant::now();
        let mut silence = Silence::new(begin, PING_TIMEOUT);
        silence.allowed = PING_INTERVAL_MAX;
        silence.call_began(begin);
        silence.new_calls_answered();
        assert_eq!(silence.look(begin + MS * 300, begin + MS, 1), Look::At(begin + MS + PING_INTERVAL_MAX));
    }

    #[test]
    fn a_look_that_comes_much_too_late_gives_nobody_up() {
        let begin = Instant::now();
        let mut silence = Silence::new(begin, PING_TIMEOUT);
        assert_eq!(silence.look(begin + SILENCE, begin, 1), Look::Ping(begin + SILENCE + PING_TIMEOUT));
        let late = begin + MS * 60_000;
        assert_eq!(silence.look(late, begin, 1), Look::Ping(late + PING_TIMEOUT));
        assert!(matches!(silence.look(late + PING_TIMEOUT, begin, 1), Look::GiveUp(_)));
    }
}
