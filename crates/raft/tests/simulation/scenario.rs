//! The kinds of runs. A scenario follows from the seed alone, so the real server meets every scenario that finds a deliberate bug.

/// What a run concentrates on. Some bugs show only under faults that a random mix rarely has.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scenario {
    /// A few kinds of faults and acts, drawn at random.
    Mixed,
    /// The same, but links are long and break often, and calls are dense, so that faults hit leaders with several batches in flight.
    LongLinks,
    /// All hosts lose their power at once, again and again.
    PowerCuts,
    /// Restores fail, and all hosts restart.
    BrokenRestores,
    /// A server of another cluster has this cluster's addresses.
    ForeignCluster,
    /// Partitions leave the logs unequal, and a recovery by `peers.json` follows.
    Recovery,
    /// The leader is cut off. Its timeout may be ten times as long as its followers' timeout.
    UnequalLeases,
    /// One leader after another looks dead to its followers, because its firewall resets their packets.
    RejectedLeader,
}

impl Scenario {
    /// Any twenty seeds in a row have every scenario.
    pub(crate) fn of(seed: u64) -> Self {
        match seed % 20 {
            3 | 7 | 11 | 15 | 19 => Self::LongLinks,
            4 => Self::PowerCuts,
            8 => Self::BrokenRestores,
            10 => Self::ForeignCluster,
            12 => Self::Recovery,
            16 => Self::UnequalLeases,
            18 => Self::RejectedLeader,
            _ => Self::Mixed,
        }
    }
}
