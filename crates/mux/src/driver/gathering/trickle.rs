//! Detects large replies that keep arriving in small pieces. A piece is what the reader gets between two waits.
use std::{
    ops::RangeInclusive,
    time::{Duration, Instant},
};

/// Time for which reads pause. The runtime's timer rounds it up by as much as a millisecond.
pub(super) const PAUSE: Duration = Duration::from_millis(1);

/// Sizes of the pieces that count. Smaller ones are whole replies, and larger ones are worth their wakeups.
const PIECE_BYTES: RangeInclusive<usize> = 2 << 10..=32 << 10;

/// Pieces that are judged together. One reply with the health of 100 instances has fewer.
const SAMPLE_PIECES: u32 = 64;

/// Longest time in which those pieces make a trickle. At a lower rate, a pause would gather fewer than two.
const SAMPLE_TIME_MAX: Duration = Duration::from_millis(40);

/// Least number of pieces for each write. A caller that gets its replies in fewer pieces would mostly wait in vain.
const PIECES_PER_WRITE_MIN: u32 = 4;

/// Time for which reads may pause once a trickle is found. The pauses hide the pieces, so afterwards it must be found again.
const TRICKLE_TIME: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Trickle {
    /// Bytes that were read since the last wait.
    piece_bytes: usize,
    sample_began: Instant,
    pieces: u32,
    writes: u32,
    /// End of the trickle that was found last.
    until: Instant,
}

impl Trickle {
    pub(super) fn new(now: Instant) -> Self {
        Self { piece_bytes: 0, sample_began: now, pieces: 0, writes: 0, until: now }
    }

    pub(super) fn record_read(&mut self, bytes: usize) {
        self.piece_bytes = self.piece_bytes.saturating_add(bytes);
    }

    pub(super) fn record_write(&mut self) {
        self.writes = self.writes.saturating_add(1);
    }

    /// Ends a piece, as the socket is empty. True if the reader should come back after [`PAUSE`], and not with the next byte.
    pub(super) fn pauses(&mut self, now: impl FnOnce() -> Instant) -> bool {
        let bytes = std::mem::take(&mut self.piece_bytes);
        if bytes < *PIECE_BYTES.start() {
            return false;
        }
        let now = now();
        if now < self.until {
            return true;
        }
        if self.pieces >= SAMPLE_PIECES || now > self.sample_began + SAMPLE_TIME_MAX {
            *self = Self::new(now);
        }
        self.pieces += u32::from(PIECE_BYTES.contains(&bytes));
        if self.pieces >= SAMPLE_PIECES && self.writes <= SAMPLE_PIECES / PIECES_PER_WRITE_MIN {
            self.until = now + TRICKLE_TIME;
        }
        now < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replies of one shape, one after another.
    #[derive(Clone, Copy, Debug)]
    struct Replies {
        pieces: u32,
        piece_bytes: usize,
        piece_micros: u64,
        idle_micros: u64,
    }

    const CONSULS_HEALTH: Replies = Replies { pieces: 40, piece_bytes: 4108, piece_micros: 70, idle_micros: 0 };

    /// Returns the number of pauses during 200 replies.
    fn pauses(trickle: &mut Trickle, now: &mut Instant, replies: Replies) -> usize {
        let mut count = 0;
        for _ in 0..200 {
            trickle.record_write();
            for _ in 0..replies.pieces {
                *now += Duration::from_micros(replies.piece_micros);
                trickle.record_read(replies.piece_bytes);
                count += usize::from(trickle.pauses(|| *now));
            }
            *now += Duration::from_micros(replies.idle_micros);
        }
        count
    }

    #[test]
    fn only_a_lasting_trickle_of_large_replies_pauses_reads() {
        for (replies, expected) in [
            (CONSULS_HEALTH, true),
            (Replies { idle_micros: 100_000, ..CONSULS_HEALTH }, false),
            (Replies { piece_micros: 1000, ..CONSULS_HEALTH }, false),
            (Replies { piece_bytes: 300, ..CONSULS_HEALTH }, false),
            (Replies { piece_bytes: 64 << 10, ..CONSULS_HEALTH }, false),
            (Replies { pieces: 2, ..CONSULS_HEALTH }, false),
        ] {
            let mut now = Instant::now();
            assert_eq!(pauses(&mut Trickle::new(now), &mut now, replies) > 0, expected, "{replies:?}");
        }
    }

    #[test]
    fn a_small_reply_ends_the_pauses_at_once_and_whole_replies_end_them_in_time() {
        let mut now = Instant::now();
        let mut trickle = Trickle::new(now);
        pauses(&mut trickle, &mut now, CONSULS_HEALTH);
        let whole = Replies { pieces: 1, ..CONSULS_HEALTH };
        assert_eq!(pauses(&mut trickle, &mut now, Replies { piece_bytes: 300, ..whole }), 0);
        assert_eq!(pauses(&mut trickle, &mut now, whole), 200);
        now += TRICKLE_TIME;
        assert_eq!(pauses(&mut trickle, &mut now, whole), 0);
    }
}
