//! Policies by which the calls of a service are spread over its servers.

/// The policy that chooses among the healthy servers, for each call of both RPC systems.
///
/// Under every policy, a call with a key goes to that key's server, and a watch stays with one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Balance {
    /// Repeatable calls go by latency and load. The others stay with one server, chosen at random, until it fails or leaves.
    #[default]
    StickyWrites,
    /// Every call goes to the better of two random servers, by their latency and their calls in flight.
    LatencyAndLoad,
    /// The servers get calls in turn.
    RoundRobin,
    /// Every call goes to the first server of the list that is healthy, and returns there when that server recovers.
    FirstListed,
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
