//! Predicts whether a write is followed at once by another, so that its commit index can travel with that one.
//!
//! A commit index that is sent alone costs a request to each follower. But holding it back for a write that never comes
//! delays the followers' watchers. Clients write in bursts of typical lengths: an agent that replaces an instance
//! writes twice, and a batch job writes continuously. So, like a branch predictor, this module keeps a saturating
//! counter for each position in a burst, of how often another write has followed.

/// Number of counters that predict whether another Raft write will follow at once: one for the first write of a burst, one for the second,
/// and so on. Later writes share the last counter.
const PLACES: usize = 4;

/// The threshold of the saturating counters that predict bursts of Raft writes. At this value or above, another write is expected to follow
/// at once.
const SCORE_EXPECTING: u8 = 4;

const SCORE_MAX: u8 = 8;

/// The amount by which the counter that predicts "another write follows the nth write of a burst" drops when no write follows. It rises by
/// one when a write does follow.
///
/// So a counter rises only if more than three of four such writes are followed by another.
const END_PENALTY: u8 = 3;

/// Predicts, from the lengths of earlier bursts of requests to one follower, whether another request with entries will follow at once.
#[derive(Debug)]
pub(super) struct Bursts {
    scores: [u8; PLACES],
    /// The index of the latest AppendEntries request within the current run of back-to-back requests, capped at the last index of `scores`.
    /// `None` if that run has ended.
    place: Option<usize>,
}

impl Default for Bursts {
    /// Creates the initial state. Until real traffic has adjusted the scores, it predicts that a further Raft write will follow at once
    /// only after three or more back-to-back writes.
    fn default() -> Self {
        Self { scores: [0, 0, SCORE_EXPECTING, SCORE_EXPECTING], place: None }
    }
}

impl Bursts {
    /// Records that an AppendEntries request with entries was sent. It extends the current run of back-to-back requests, or starts a new
    /// run if the last one has ended.
    pub(super) fn record_entries(&mut self) {
        if let Some(place) = self.place {
            self.scores[place] = (self.scores[place] + 1).min(SCORE_MAX);
        }
        self.place = Some(self.place.map_or(0, |place| (place + 1).min(PLACES - 1)));
    }

    /// Records that the current burst of writes has ended, because no further entries came in time.
    pub(super) fn record_end(&mut self) {
        if let Some(place) = self.place.take() {
            self.scores[place] = self.scores[place].saturating_sub(END_PENALTY);
        }
    }

    pub(super) fn expects_entries(&self) -> bool {
        self.place.is_some_and(|place| self.scores[place] >= SCORE_EXPECTING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records a burst, and returns a `+` for each write after which another was expected.
    fn burst(bursts: &mut Bursts, writes: usize) -> String {
        let record = |_| {
            bursts.record_entries();
            if bursts.expects_entries() { '+' } else { '-' }
        };
        let expected = (0..writes).map(record).collect();
        bursts.record_end();
        expected
    }

    #[test]
    fn the_shape_of_bursts_is_learnt() {
        for (lengths, expected) in [
            (&[1][..], "-"),
            (&[2], "+-"),
            (&[3], "++-"),
            (&[9], "+++++++++"),
            (&[1, 2], "--"),
            (&[1, 1, 1, 9], "-++++++++"),
        ] {
            let mut bursts = Bursts::default();
            let last = lengths
                .repeat(10)
                .into_iter()
                .map(|writes| burst(&mut bursts, writes))
                .fold(String::new(), |_, last| last);
            assert_eq!(last, expected, "{lengths:?}");
        }
    }

    #[test]
    fn two_waits_in_vain_end_an_expectation() {
        let mut bursts = Bursts::default();
        (0..100).for_each(|_| drop(burst(&mut bursts, 2)));
        assert_eq!([1, 1, 1].map(|writes| burst(&mut bursts, writes)), ["+", "+", "-"]);
    }
}
