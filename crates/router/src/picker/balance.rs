//! Policies by which the calls of a service are spread over its servers.

/// The policy that chooses among the healthy servers, for each call of both RPC systems.
///
/// Under every policy, a call with a key goes to that key's server, and a watch stays with one server. A server whose handlers give errors
/// that the other servers do not give gets few calls, except under `FirstListed` and with a key.
///
/// A server that leaves a ping unanswered for about half a second is not healthy until it responds. So no policy keeps all writes from a
/// standby, which must refuse them itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Balance {
    /// Repeatable calls go by latency and load. The others stay with one server, chosen at random, until it leaves, fails, is unavailable or refuses.
    #[default]
    StickyWrites,
    /// Every call goes to the better of two random servers, by their latency and their calls in flight.
    LatencyAndLoad,
    /// The servers get calls in turn, and in proportion to their weights if their list has weights.
    RoundRobin,
    /// Every call goes to the first server of the list that is healthy, and returns there when that server recovers.
    FirstListed,
}

/// A server's place in a weighted round robin (stride scheduling). The server that is due first gets the call, and is due again after a
/// stride that is inverse to its weight. So the weights 2 and 1 give `a a b a a b`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) weight: u32,
    /// A time on the list's virtual clock.
    pub(crate) due: u128,
}

impl Turn {
    pub(crate) fn stride(self) -> u128 {
        (u64::MAX / u64::from(self.weight.max(1))).into()
    }

    /// Takes a call, and advances the list's clock. A server that was away does not make up for the turns that it has missed.
    pub(crate) fn take(&mut self, clock: &mut u128) {
        *clock = self.due.max(*clock);
        self.due = *clock + self.stride();
    }
}

/// Hashes the key by which a call is balanced. The result is the same in every process and release, so all clients agree on a key's server.
pub fn key_of(key: &[u8]) -> u64 {
    // FNV-1a.
    key.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Rendezvous hashing: a key belongs to the server with the highest score, so a change of the list moves only the keys that have to move.
pub(crate) fn score(key: u64, server: &str) -> u64 {
    // The finalizer of SplitMix64.
    let mixed = key.rotate_left(32) ^ key_of(server.as_bytes());
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
