//! The load balancing policies. A balancer makes the final choice of a server, after traffic splits, failover priorities and health have
//! narrowed down the candidates.
use std::{
    fmt,
    net::SocketAddr,
    time::{Duration, Instant},
};

use fastrand::Rng;

use super::{Load, RoundRobinState};

/// The load balancing policy, which chooses among the healthy servers for each net/rpc or gRPC call. For a custom policy, see [`Balancer`].
///
/// Under every policy, a call with a key goes to that key's server, and a watch stays with one server. A server with far more
/// [faults](crate::is_server_fault) than the others gets few of the load-balanced calls. Faults do not divert calls with a key, or calls
/// under `FirstListed`.
///
/// A server that leaves a ping unanswered for about half a second counts as unhealthy until it responds, and its calls go to other servers.
/// So no policy guarantees that writes reach only a primary server: a standby server must reject writes itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Balance {
    /// Repeatable (idempotent) calls are balanced as under [`LeastRequest`](Self::LeastRequest). All other calls go to one server, which is
    /// chosen at random.
    ///
    /// They move when that server leaves, fails, is unavailable, rejects a call, or lets three calls time out with no success between them.
    /// Otherwise they can reach a newly added server only when their server closes its connection for its `max_connection_age`.
    StickyWrites,
    /// Round robin, except that a randomly drawn second server takes the call if it is clearly faster or less busy.
    ///
    /// This policy is the best at avoiding a consistently slow server. But it starves a server whose last calls were slow for any other
    /// reason, for example because the server is new, cold or restarted, or has had two long calls in a row. Such a server can go without
    /// calls for 20 s, and a cold server can stay cold for minutes. The policy also keeps sending calls to a server whose handlers hang,
    /// unless those calls reach their deadline.
    LatencyAndLoad,
    /// Round robin, in proportion to the servers' weights if their list has weights.
    RoundRobin,
    /// Every call goes to the first healthy server of the list. Calls return to an earlier server when it recovers.
    FirstListed,
    /// Round robin, except that a randomly drawn server takes the call if it has fewer calls in flight and its latest call succeeded (gRFC
    /// A48).
    ///
    /// Latency plays no part. Use this policy for a service whose servers are interchangeable.
    #[default]
    LeastRequest,
}

/// A custom load balancing policy, which makes the final choice of a server for each attempt.
///
/// Splits, failover, health checks and outlier detection have already been applied, so a balancer only chooses among equally healthy
/// servers. It is not asked for a call with a key, for a watch, or if there is only one candidate.
///
/// If the balancer chooses a server without a connection, that server is dialled, and the balancer is asked again with only the connected
/// servers. If no server is connected, the call waits for the chosen server.
///
/// ```
/// use proconsul_router::{Balancer, Candidate};
///
/// /// Prefers the server with the fewest calls in flight.
/// struct Idlest;
///
/// impl Balancer for Idlest {
///     fn pick(&self, _method: &str, servers: &[Candidate<'_>]) -> usize {
///         (0..servers.len()).min_by_key(|at| servers[*at].in_flight()).unwrap_or(0)
///     }
/// }
/// ```
pub trait Balancer: Send + Sync + 'static {
    /// Returns the position in `servers` of the server for one attempt. A position beyond the end means the last server.
    ///
    /// `servers` has at least two entries, in an order that may change. The client's server list is locked while this method runs, so the
    /// method must be quick, and must not call the client.
    fn pick(&self, method: &str, servers: &[Candidate<'_>]) -> usize;
}

/// A server that a [`Balancer`] may choose.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    /// The server's index in its server list.
    pub(crate) position: usize,
    /// The server's ID, which breaks ties in round robin. Unlike `position`, it does not change when the list is reordered.
    pub(crate) number: u64,
    /// The hash of the server's node ID or name, which is the same in all clients. Rendezvous hashing uses it.
    pub(crate) identity: u64,
    pub(crate) address: &'a SocketAddr,
    pub(crate) turn: &'a RoundRobinState,
    pub(crate) load: &'a Load,
    pub(crate) now: Instant,
}

impl Candidate<'_> {
    /// Returns the server's address. A Unix socket or an in-memory server has a placeholder address.
    pub fn address(&self) -> SocketAddr {
        *self.address
    }

    /// Returns the weight that service discovery has given the server, or 1 if the list has no weights.
    pub fn weight(&self) -> u32 {
        self.turn.weight
    }

    /// Returns the number of this client's calls that are waiting for the server's response, excluding watches and uploads.
    pub fn in_flight(&self) -> u32 {
        self.load.in_flight
    }

    /// Returns the smoothed latency of successful unary calls, or `None` before the first such call. After 5 s without a sample, the value
    /// decays towards zero.
    pub fn latency(&self) -> Option<Duration> {
        self.load.latency(self.now)
    }
}

impl fmt::Debug for Candidate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Candidate").field("address", self.address).finish_non_exhaustive()
    }
}

/// Returns the server that is next in the weighted round robin.
pub(crate) fn round_robin<'a>(servers: impl Iterator<Item = Candidate<'a>>) -> Option<Candidate<'a>> {
    servers.min_by_key(|server| (server.turn.due, server.number))
}

/// Returns the better of two servers: the server that is next in the round robin, and a random other server.
///
/// This is the "power of two choices", as in tower and Envoy, except that round robin makes the first choice. So equal servers get exactly
/// equal shares, and a server gets more than its share only by being [clearly faster or less busy](Load::outdoes) than another server.
pub(crate) fn latency_and_load<'a>(
    in_turn: Candidate<'a>,
    servers: impl Iterator<Item = Candidate<'a>> + Clone,
    random: &mut Rng,
) -> Candidate<'a> {
    let mut others = servers.filter(|server| server.position != in_turn.position);
    let other = others.nth(random.usize(..others.clone().count().max(1)));
    other.filter(|other| other.load.outdoes(in_turn.load, in_turn.now)).unwrap_or(in_turn)
}

/// Returns `in_turn`, the server that is next in the round robin, unless a randomly drawn server [is less busy](is_less_busy) than
/// `in_turn`.
///
/// As in gRFC A48, the random draw may return `in_turn` itself. So even the busiest server still gets some calls.
pub(crate) fn least_request<'a>(
    in_turn: Candidate<'a>,
    servers: impl Iterator<Item = Candidate<'a>> + Clone,
    random: &mut Rng,
) -> Candidate<'a> {
    // No server can be less busy than an idle server, so most calls skip the random draw.
    if in_turn.in_flight() == 0 {
        return in_turn;
    }
    any(servers, random).filter(|drawn| is_less_busy(drawn, &in_turn)).unwrap_or(in_turn)
}

/// Returns a server that is drawn at random.
pub(crate) fn any<'a>(
    mut servers: impl Iterator<Item = Candidate<'a>> + Clone,
    random: &mut Rng,
) -> Option<Candidate<'a>> {
    servers.nth(random.usize(..servers.clone().count().max(1)))
}

/// Returns true if the randomly `drawn` server should take the call instead of `in_turn`, the round robin's choice.
fn is_less_busy(drawn: &Candidate<'_>, in_turn: &Candidate<'_>) -> bool {
    // A server with a higher weight is meant to have more calls in flight. So the loads, each including the new call, are also compared
    // relative to the weights. Multiplying by the other server's weight avoids a division.
    let scaled = |server: &Candidate<'_>, by: &Candidate<'_>| {
        (u64::from(server.in_flight()) + 1) * u64::from(by.weight().max(1))
    };
    // A server that fails quickly has few calls in flight. Require a recent success, so that such a server does not attract more calls.
    drawn.load.has_latest_succeeded
        && drawn.in_flight() < in_turn.in_flight()
        && scaled(drawn, in_turn) < scaled(in_turn, drawn)
}

/// Rendezvous hashing: a key belongs to the server with the highest score, so a change of the list moves only the keys that have to move.
pub(crate) fn by_key<'a>(key: u64, servers: impl Iterator<Item = Candidate<'a>>) -> Option<Candidate<'a>> {
    servers.max_by_key(|server| mix(key.rotate_left(32) ^ server.identity))
}

/// Returns the choice of the user's balancer.
pub(crate) fn by_user<'a>(
    balancer: &dyn Balancer,
    method: &str,
    servers: impl Iterator<Item = Candidate<'a>>,
) -> Option<Candidate<'a>> {
    let servers: Vec<_> = servers.collect();
    let position = if servers.len() > 1 { balancer.pick(method, &servers) } else { 0 };
    servers.get(position).or(servers.last()).copied()
}

/// Hashes the key by which a call is balanced. The result is the same in every process and release, so all clients agree on a key's server.
pub fn key_of(key: &[u8]) -> u64 {
    // FNV-1a.
    key.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Spreads the bits of a hash evenly, by the finalizer of SplitMix64.
pub(crate) fn mix(hash: u64) -> u64 {
    let mixed = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
