//! Weighted round robin by stride scheduling. It divides calls among traffic splits, and among the servers of one failover priority.
use fastrand::Rng;

/// While some servers are skipped in the round robin, the others get extra calls. A server that then fails gives those back by sitting out,
/// but for at most this many of its turns.
const INHERITED_TURNS_MAX: u128 = 64;

/// The state of one participant (a server or a split) in a weighted round robin.
///
/// The participant that is due first gets the call, and is then due again after a stride that is inversely proportional to its weight. So
/// the weights 2 and 1 give `a a b a a b`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundRobinState {
    pub(crate) weight: u32,
    /// When this server or traffic split is next due to get a call, in the virtual time of the stride scheduler. The lowest value goes
    /// first. Zero means that it is not scheduled.
    pub(crate) due: u128,
    /// By how much this server's calls have come early because other servers were skipped in the round robin, in the same unit as `due`.
    /// `settle` may postpone its next call by this amount.
    inherited: u128,
}

impl Default for RoundRobinState {
    fn default() -> Self {
        Self { weight: 1, due: 0, inherited: 0 }
    }
}

impl RoundRobinState {
    fn stride(self) -> u128 {
        (u64::MAX / u64::from(self.weight.max(1))).into()
    }

    /// Sets the round-robin weight. If it has changed or no call is scheduled, this server or traffic split becomes due at a random point
    /// within its normal interval between calls.
    ///
    /// That way even the first calls of many clients follow the weights.
    pub(crate) fn weigh(&mut self, weight: u32, clock: u128, random: &mut Rng) {
        if weight != self.weight || self.due == 0 {
            self.weight = weight;
            self.join(clock, random);
        }
    }

    /// Adds this server or traffic split to the weighted round robin.
    ///
    /// It becomes due at a random point within its normal interval between calls (its stride) after `clock`, the scheduler's current
    /// virtual time.
    pub(crate) fn join(&mut self, clock: u128, random: &mut Rng) {
        self.due = clock + random.u128(1..=self.stride());
    }

    /// Takes this server or traffic split out of the weighted round robin, by clearing the time at which it is due for its next call.
    pub(crate) fn leave(&mut self) {
        self.due = 0;
    }

    /// Returns true if this server or traffic split has dropped out of the round robin: it is not scheduled for a call, or the scheduler's
    /// virtual time (`clock`) has passed the time at which it was due.
    pub(crate) fn is_away(self, clock: u128) -> bool {
        self.due < clock || self.due == 0
    }

    /// Records that this server or traffic split gets a call. It advances the round robin's virtual time (`clock`), and becomes due again
    /// after an interval that is inversely proportional to its weight.
    ///
    /// If it was skipped earlier, it does not make up for the calls that it missed.
    pub(crate) fn take(&mut self, clock: &mut u128) {
        *clock = self.due.max(*clock);
        self.due = *clock + self.stride();
    }

    /// Records how much earlier than normal this server got a call, because the round robin is skipping other servers.
    ///
    /// `absent` is the total weight of the skipped servers, and `heirs` is the total weight of the other servers that could take over their
    /// calls.
    pub(crate) fn inherit(&mut self, absent: u64, heirs: u64) {
        let early = (self.stride() * u128::from(absent)).checked_div(heirs.into()).unwrap_or(0);
        self.inherited = (self.inherited + early).min(self.stride() * INHERITED_TURNS_MAX);
    }

    /// Clears the record of the extra calls that this server got while the round robin skipped other servers. If `gives_back` is true, its
    /// next call is postponed to compensate for them.
    ///
    /// For example, if `b` is skipped in `a b c a b c` and `c` gives back each extra turn, the sequence becomes `a a c a a c` instead of `a
    /// c a c`.
    pub(crate) fn settle(&mut self, gives_back: bool) {
        let inherited = std::mem::take(&mut self.inherited);
        self.due += if gives_back { inherited } else { 0 };
    }
}
