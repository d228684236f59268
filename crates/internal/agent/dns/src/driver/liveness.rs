//! Decides whether a recursor is silent, and which recursor is asked next. Pure: the caller passes the time.
//!
//! A timeout alone proves nothing, because a healthy recursor waits for the servers of the name. So a query that is overdue is followed
//! by a probe that needs no other server. The recursor is silent if the query times out, and nothing has come back since it was sent.
use std::time::{Duration, Instant};

/// Shortest time between two warnings about one recursor.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Admits one warning in each [`WARNING_INTERVAL`].
#[derive(Debug, Default)]
pub(super) struct WarningLimit(Option<Instant>);

impl WarningLimit {
    pub(super) fn admit(&mut self, now: Instant) -> bool {
        let is_due = self.0.is_none_or(|warned| now >= warned + WARNING_INTERVAL);
        if is_due {
            self.0 = Some(now);
        }
        is_due
    }
}

/// What is known about one recursor over one transport.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    is_silent: bool,
    responded: Option<Instant>,
    probed: Option<Instant>,
    warnings: WarningLimit,
    /// True if the latest line in the log calls the recursor silent.
    is_reported: bool,
}

impl Liveness {
    pub(super) fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// Records a response with any code. Returns true if the recursor's return is to be logged.
    pub(super) fn on_response(&mut self, now: Instant) -> bool {
        self.responded = Some(now);
        self.is_silent = false;
        std::mem::take(&mut self.is_reported)
    }

    /// Records that a query is overdue. Returns true if a probe is to be sent; one probe serves all queries before it.
    pub(super) fn on_overdue(&mut self, sent: Instant, now: Instant) -> bool {
        let needs_probe = !self.is_silent && self.responded.max(self.probed) < Some(sent);
        if needs_probe {
            self.probed = Some(now);
        }
        needs_probe
    }

    /// Records that a query has timed out. Returns true if the recursor has become silent by that.
    pub(super) fn on_timeout(&mut self, sent: Instant) -> bool {
        let falls_silent = !self.is_silent && self.responded < Some(sent) && self.probed >= Some(sent);
        self.is_silent |= falls_silent;
        falls_silent
    }

    /// Returns true if a warning is to be logged now.
    pub(super) fn poll_warning(&mut self, now: Instant) -> bool {
        let is_due = self.is_silent && self.warnings.admit(now);
        self.is_reported |= is_due;
        is_due
    }
}

/// Returns the index of the first recursor from `tried` on that is not silent. If all recursors are silent, none is skipped.
pub(super) fn next_recursor<R>(recursors: &[R], tried: usize, is_silent: impl Fn(&R) -> bool) -> Option<usize> {
    let all_are_silent = recursors.iter().all(&is_silent);
    (tried..recursors.len()).find(|index| all_are_silent || !is_silent(&recursors[*index]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a function from milliseconds to an instant.
    fn clock() -> impl Fn(u64) -> Instant {
        let start = Instant::now();
        move |ms| start + Duration::from_millis(ms)
    }

    #[test]
    fn a_recursor_is_silent_from_its_first_timeout_to_its_next_response() {
        let at = clock();
        let mut recursor = Liveness::default();
        assert!(recursor.on_overdue(at(0), at(500)));
        assert!(!recursor.on_overdue(at(10), at(510)), "one probe serves both queries");
        assert!(recursor.on_timeout(at(0)));
        assert!(!recursor.on_timeout(at(10)) && recursor.is_silent());
        recursor.on_response(at(2015));
        assert!(!recursor.on_timeout(at(20)) && !recursor.is_silent(), "that query was sent before the return");
    }

    #[test]
    fn a_slow_name_does_not_make_a_recursor_silent() {
        let at = clock();
        let mut recursor = Liveness::default();
        assert!(recursor.on_overdue(at(0), at(500)));
        recursor.on_response(at(501));
        assert!(!recursor.on_timeout(at(0)));
        recursor.on_response(at(3100));
        assert!(!recursor.on_overdue(at(3000), at(3500)), "another response replaces the probe");
        assert!(!recursor.on_timeout(at(3000)));
        assert!(!recursor.on_timeout(at(6000)), "no probe was sent");
    }

    #[test]
    fn a_recursor_that_flaps_is_logged_once_a_minute() {
        let at = clock();
        let mut recursor = Liveness::default();
        for sent in (0..180_000).step_by(5000) {
            assert!(recursor.on_overdue(at(sent), at(sent + 500)) && recursor.on_timeout(at(sent)));
            let logged = [recursor.poll_warning(at(sent + 2000)), recursor.on_response(at(sent + 3000))];
            assert_eq!(logged, [sent % 60_000 == 0; 2], "{sent}");
        }
    }

    #[test]
    fn silent_recursors_are_skipped_unless_all_are_silent() {
        let next = |silent: &[bool], tried| next_recursor(silent, tried, |is_silent| *is_silent);
        assert_eq!([0, 2].map(|tried| next(&[true, false, true], tried)), [Some(1), None]);
        assert_eq!([0, 1, 2].map(|tried| next(&[true, true], tried)), [Some(0), Some(1), None]);
    }
}
