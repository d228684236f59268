//! Weighted round robin by stride scheduling, for the splits of a list and for the servers of a priority.
use fastrand::Rng;

/// A place in a weighted round robin. Whoever is due first gets the call, and is due again after a stride that is inverse to its weight.
/// So the weights 2 and 1 give `a a b a a b`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) weight: u32,
    /// A time on the virtual clock of the round robin. Zero: the turn has not been scheduled.
    pub(crate) due: u128,
}

impl Default for Turn {
    fn default() -> Self {
        Self { weight: 1, due: 0 }
    }
}

impl Turn {
    fn stride(self) -> u128 {
        (u64::MAX / u64::from(self.weight.max(1))).into()
    }

    /// Sets the weight. A new weight starts at a random point of its stride, so that even the first calls of many clients follow the weights.
    pub(crate) fn weigh(&mut self, weight: u32, clock: u128, random: &mut Rng) {
        if weight != self.weight || self.due == 0 {
            self.weight = weight;
            self.join(clock, random);
        }
    }

    /// Takes a random place in the round that begins at `clock`.
    pub(crate) fn join(&mut self, clock: u128, random: &mut Rng) {
        self.due = clock + random.u128(1..=self.stride());
    }

    /// Returns true if the turn has no place in the round, because the clock has passed it, or because it has never had one.
    pub(crate) fn is_away(self, clock: u128) -> bool {
        self.due < clock || self.due == 0
    }

    /// Takes a call, and advances the clock. Whoever was away does not make up for the turns that it has missed.
    pub(crate) fn take(&mut self, clock: &mut u128) {
        *clock = self.due.max(*clock);
        self.due = *clock + self.stride();
    }

    /// Postpones the next turn, so that its share does not grow while others are away. `absent` is their weight, and `heirs` is the weight
    /// of those who take over their turns. With one of each, `a b c a b c` becomes `a a c a a c` instead of `a c a c`.
    pub(crate) fn forgo(&mut self, absent: u64, heirs: u64) {
        self.due += (self.stride() * u128::from(absent)).checked_div(heirs.into()).unwrap_or(0);
    }
}
