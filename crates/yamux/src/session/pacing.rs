//! Keeps long transfers from filling the buffers of a narrow link, where the frames of every other stream would wait behind them.
//!
//! A stream's window cannot do that: it is at least 256 KiB, which take 16 s at 16 kB/s. So a ping follows each chunk of *paced* data,
//! and its pong shows that the chunk has arrived. The paced bytes in flight have one limit for the whole session. The limit grows while
//! pongs are prompt, and shrinks when they take more than twice the round trip of the empty link. On a fast link it soon exceeds the
//! windows, and then costs one ping for each MiB.
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{PingId, Session};
use crate::frame::HEADER_BYTES;

/// The first limit on the bytes in flight, and the lowest.
const LIMIT_BYTES_MIN: usize = 2 * 1024;
/// With [`CHUNK_BYTES_MAX`], this also bounds the number of pings in flight.
const LIMIT_BYTES_MAX: usize = 64 * 1024 * 1024;
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

/// A delay that is accepted on every link. A busy peer causes as much.
const DELAY_ACCEPTED: Duration = Duration::from_millis(50);

/// Factor by which the limit grows in a round trip without any sign of a queue.
const GROWTH: usize = 4;

/// The same factor after the base has been raised. The new base may be a queue on a narrow link, which a larger factor would multiply.
const CAUTIOUS_GROWTH: usize = 2;

pub(super) struct Pacing {
    limit: usize,
    /// Bytes that no pong has confirmed.
    in_flight: usize,
    /// The last of these bytes, which no ping follows yet, and the time at which they began.
    unprobed: usize,
    unprobed_since: Instant,
    probes: VecDeque<Probe>,
    /// The round trip of the empty link.
    base: Duration,
    growth: usize,
}

/// A ping behind a chunk.
#[derive(Clone, Copy)]
struct Probe {
    id: PingId,
    sent: Instant,
    bytes: usize,
    /// Bytes in flight when the ping was sent, with this chunk.
    in_flight: usize,
    /// The chunk was written quickly. A trickle says nothing about the link's capacity.
    is_burst: bool,
}

impl Pacing {
    fn new(now: Instant) -> Self {
        Self {
            limit: LIMIT_BYTES_MIN,
            in_flight: 0,
            unprobed: 0,
            unprobed_since: now,
            probes: VecDeque::new(),
            base: Duration::MAX,
            growth: GROWTH,
        }
    }

    fn chunk(&self) -> usize {
        (self.limit / 4).clamp(LIMIT_BYTES_MIN / 2, CHUNK_BYTES_MAX)
    }

    /// A chunk that the limit has cut short gets its ping too. Otherwise the limit would grow from only a part of itself.
    fn is_probe_due(&self) -> bool {
        let is_cut_short = self.in_flight >= self.limit && self.unprobed >= (self.chunk() / 2).max(LIMIT_BYTES_MIN / 2);
        self.unprobed >= self.chunk() || is_cut_short
    }

    fn adapt(&mut self, probe: Probe, round_trip: Duration) {
        // When the route becomes longer, the limit falls to its minimum, and the base is then measured anew.
        let was_empty = self.limit == LIMIT_BYTES_MIN && probe.in_flight <= 2 * LIMIT_BYTES_MIN;
        // Mere jitter must not slow the growth on a wide link.
        if was_empty && round_trip.saturating_sub(self.base) > self.base.max(DELAY_ACCEPTED) / 4 {
            self.growth = CAUTIOUS_GROWTH;
        }
        self.base = if was_empty { round_trip } else { self.base.min(round_trip) };
        let accepted = self.base.max(DELAY_ACCEPTED);
        let delay = round_trip - self.base;
        let capacity = if delay < accepted / 4 {
            probe.in_flight * self.growth
        } else {
            (probe.in_flight as f64 * (self.base + accepted).div_duration_f64(round_trip)) as usize
        };
        if delay > accepted {
            self.limit = capacity.clamp(LIMIT_BYTES_MIN, self.limit);
        } else if probe.is_burst {
            // On a fast link, chunks are confirmed faster than they are written, so one prompt chunk must raise the limit.
            let headroom = if round_trip < DELAY_ACCEPTED / 4 { probe.bytes } else { 0 };
            self.limit = (capacity + headroom).clamp(self.limit, LIMIT_BYTES_MAX);
        }
    }
}

impl<T> Session<T> {
    /// Returns the length that the next paced frame may have. After 0, ask again when there has been input.
    #[doc(hidden)]
    pub fn paced_room(&self) -> usize {
        self.pacing
            .as_ref()
            .map_or(LIMIT_BYTES_MIN / 2, |pacing| pacing.limit.saturating_sub(pacing.in_flight).min(pacing.chunk()))
    }

    /// Counts a paced frame of this length, which has just been written. The session's clock must be [current](Self::advance).
    #[doc(hidden)]
    pub fn sent_paced(&mut self, bytes: usize) {
        let pacing = self.pacing.get_or_insert_with(|| Box::new(Pacing::new(self.clock)));
        if pacing.unprobed == 0 {
            pacing.unprobed_since = self.clock;
        }
        pacing.unprobed += HEADER_BYTES + bytes;
        pacing.in_flight += HEADER_BYTES + bytes;
        self.probe_if_due();
    }

    /// Confirms the chunks before this ping, if it was a probe. Go's yamux may answer pings out of order.
    pub(super) fn confirm_paced(&mut self, id: PingId) {
        let Some(pacing) = &mut self.pacing else { return };
        let Some(place) = pacing.probes.iter().position(|probe| probe.id == id) else { return };
        let probe = pacing.probes[place];
        pacing.in_flight -= pacing.probes.drain(..=place).map(|probe| probe.bytes).sum::<usize>();
        pacing.adapt(probe, self.clock.saturating_duration_since(probe.sent));
        // The unprobed bytes alone may fill a lowered limit.
        self.probe_if_due();
    }

    fn probe_if_due(&mut self) {
        let Some(mut pacing) = self.pacing.take_if(|pacing| pacing.is_probe_due()) else { return };
        let took = self.clock.saturating_duration_since(pacing.unprobed_since);
        let probe = Probe {
            id: self.send_ping(),
            sent: self.clock,
            bytes: std::mem::take(&mut pacing.unprobed),
            in_flight: pacing.in_flight,
            is_burst: took <= pacing.base.max(DELAY_ACCEPTED),
        };
        pacing.probes.push_back(probe);
        self.pacing = Some(pacing);
    }
}
