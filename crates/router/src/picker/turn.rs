//! Weighted round robin by stride scheduling. It divides calls among traffic splits, and among the servers of one failover priority.
use fastrand::Rng;

/// A server gains extra round-robin turns while other servers are skipped. If it then fails, its next turn is postponed by at most this
/// many turns.
const INHERITED_TURNS_MAX: u128 = 64;

/// The state of one participant (a server or a split) in a weighted round robin.
///
/// The participant that is due first gets the call, and is then due again after a stride that is inversely proportional to its weight. So
/// the weights 2 and 1 give `a a b a a b`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundRobinState {
    pub(crate) weight: u32,
    /// When the participant's next turn is due, on the round robin's virtual clock. Zero means that no turn is scheduled.
    pub(crate) due: u128,
    /// The virtual time that this participant has gained because others were skipped. It may have to give that time back in `settle`.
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

    /// Sets the weight. If the weight is new, the next turn is scheduled at a random point within one stride, so that even the first calls
    /// of many clients follow the weights.
    pub(crate) fn weigh(&mut self, weight: u32, clock: u128, random: &mut Rng) {
        if weight != self.weight || self.due == 0 {
            self.weight = weight;
            self.join(clock, random);
        }
    }

    /// Schedules the next turn at a random time within one stride after `clock`.
    pub(crate) fn join(&mut self, clock: u128, random: &mut Rng) {
        self.due = clock + random.u128(1..=self.stride());
    }

    /// Takes this server or split out of the round robin, by cancelling its scheduled turn.
    pub(crate) fn leave(&mut self) {
        self.due = 0;
    }

    /// Returns true if the participant has no upcoming turn, because the clock has passed its turn or because none is scheduled.
    pub(crate) fn is_away(self, clock: u128) -> bool {
        self.due < clock || self.due == 0
    }

    /// Uses this turn: advances the clock, and schedules the next turn one stride later. A participant that was skipped does not make up
    /// for the turns that it missed.
    pub(crate) fn take(&mut self, clock: &mut u128) {
        *clock = self.due.max(*clock);
        self.due = *clock + self.stride();
    }

    /// Records how much too early this turn came because other participants are being skipped.
    ///
    /// `absent` is the total weight of the skipped participants, and `heirs` is the total weight of the other participants that could take
    /// over their turns.
    pub(crate) fn inherit(&mut self, absent: u64, heirs: u64) {
        let early = (self.stride() * u128::from(absent)).checked_div(heirs.into()).unwrap_or(0);
        self.inherited = (self.inherited + early).min(self.stride() * INHERITED_TURNS_MAX);
    }

    /// Settles the extra turns that this participant gained while others were skipped: it keeps them or, if `gives_back`, postpones its
    /// next turn by that much.
    ///
    /// For example, if `b` is skipped in `a b c a b c` and `c` gives back each extra turn, the sequence becomes `a a c a a c` instead of `a
    /// c a c`.
    pub(crate) fn settle(&mut self, gives_back: bool) {
        let inherited = std::mem::take(&mut self.inherited);
        self.due += if gives_back { inherited } else { 0 };
    }
}
