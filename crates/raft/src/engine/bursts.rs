//! Predicts whether a write is followed at once by another, so that its commit index can travel with that one.
//!
//! A commit index that travels alone costs a request to each follower. One that waits in vain delays the followers'
//! watchers. Callers write in bursts that have a shape: an agent that replaces an instance writes twice, and a batch
//! job writes without end. So each place in a burst has a score of how often another write came after it.

/// Places that have a score of their own. Later ones share the last.
const PLACES: usize = 4;

/// Score from which another write is expected.
const SCORE_EXPECTING: u8 = 4;

const SCORE_MAX: u8 = 8;

/// Points that the end of a burst costs, where a write that follows earns one. So three of four writes must be followed.
const END_PENALTY: u8 = 3;

/// The bursts of requests with entries to one follower.
#[derive(Debug)]
pub(super) struct Bursts {
    scores: [u8; PLACES],
    /// Place of the last request in its burst; `None`: that burst has ended.
    place: Option<usize>,
}

impl Default for Bursts {
    /// Until it has seen bursts end, it expects more after three writes in a row.
    fn default() -> Self {
        Self { scores: [0, 0, SCORE_EXPECTING, SCORE_EXPECTING], place: None }
    }
}

impl Bursts {
    /// Records a request with entries, which continues the burst unless that has ended.
    pub(super) fn record_entries(&mut self) {
        if let Some(place) = self.place {
            self.scores[place] = (self.scores[place] + 1).min(SCORE_MAX);
        }
        self.place = Some(self.place.map_or(0, |place| (place + 1).min(PLACES - 1)));
    }

    /// Records that no entries came in time.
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
