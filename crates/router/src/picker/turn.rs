//! Weighted round robin by stride scheduling, for the splits of a list and for the servers of a priority.
use fastrand::Rng;

/// Most turns that are given back at once.
const INHERITED_TURNS_MAX: u128 = 64;

/// A place in a weighted round robin. Whoever is due first gets the call, and is due again after a stride that is inverse to its weight.
/// So the weights 2 and 1 give `a a b a a b`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) weight: u32,
    /// A time on the virtual clock of the round robin. Zero: the turn has not been scheduled.
    pub(crate) due: u128,
    /// Time on that clock which it has gained from the absence of others, and may have to give back.
    inherited: u128,
}

impl Default for Turn {
    fn default() -> Self {
        Self { weight: 1, due: 0, inherited: 0 }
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

    /// Gives up the place in the round.
    pub(crate) fn leave(&mut self) {
        self.due = 0;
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

    /// Notes by how much this turn has come too early because others are away. `absent` is their weight, and `heirs` is the weight of
    /// those who could take over their turns.
    pub(crate) fn inherit(&mut self, absent: u64, heirs: u64) {
        let early = (self.stride() * u128::from(absent)).checked_div(heirs.into()).unwrap_or(0);
        self.inherited = (self.inherited + early).min(self.stride() * INHERITED_TURNS_MAX);
    }

    /// Keeps the inherited turns, or gives them back by postponing the next turn. With one absent and one heir, giving each of them
    /// back turns `a b c a b c` into `a a c a a c` instead of `a c a c`.
    pub(crate) fn settle(&mut self, gives_back: bool) {
        let inherited = std::mem::take(&mut self.inherited);
        self.due += if gives_back { inherited } else { 0 };
    }
}
