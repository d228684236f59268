//! Settings of a router, and of its calls.
use std::{net::SocketAddr, time::Duration};

use crate::{Backoff, Persistence, PoolOptions, RetryPolicy, pool::CallExtras};

/// Time after its first failure for which a call is made again; a blocking query has as much on top of its wait. Consul's
/// `rpc_hold_timeout`.
pub const HOLD: Duration = Duration::from_secs(7);

/// Pauses between attempts of one call.
pub const CALL_BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_secs(2) };

/// Target of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination<'a> {
    /// The best server of this datacenter.
    Datacenter(&'a str),
    /// This server, for example the leader. It is called once.
    Server {
        /// Its datacenter.
        datacenter: &'a str,
        /// Address of its server port.
        address: SocketAddr,
    },
}

/// A net/rpc call whose request is encoded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outgoing<'a> {
    /// The method, for example `KVS.Get`.
    pub method: &'a str,
    /// The request, one msgpack value.
    pub body: &'a [u8],
    /// The call changes nothing: any server may answer it, and it may be made again after a failure.
    pub repeatable: bool,
    /// The call is answered when its result changes, so that its time tells nothing about the server.
    pub waits: bool,
    /// Time limit of all attempts together; a blocking query has it anew at each. `None`: no limit.
    pub timeout: Option<Duration>,
    /// Address of the program that made the call, if it is forwarded for another. Servers of this program log it.
    pub caller: Option<SocketAddr>,
}

/// Options of one call, for [`Router::send`](crate::Router::send).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SendOptions<'a> {
    /// Attempts that the call may have.
    pub persistence: Persistence,
    /// A hash from [`key_of`](crate::key_of). Calls with the same key go to the same server, for as long as it is listed and healthy.
    pub key: Option<u64>,
    /// The call stays with one server although it is repeatable, so that successive blocking queries see one server's state.
    pub is_sticky: bool,
    /// The statuses after which the call is made again, even if it is not repeatable.
    pub retry: Option<&'a RetryPolicy>,
    /// Most attempts that may have reached a handler.
    pub(crate) runs_max: Option<u32>,
    /// The call is a ping or a check of one server.
    pub(crate) is_probe: bool,
    /// Index that the caller of a sticky blocking query has seen. A hedged request whose reply has a lower `Index` does not win.
    pub(crate) seen_index: u64,
    /// Additions to the request's header.
    pub(crate) extras: Option<&'a CallExtras<'a>>,
}

impl From<Persistence> for SendOptions<'_> {
    fn from(persistence: Persistence) -> Self {
        Self { persistence, ..Self::default() }
    }
}

/// Returns the options of a call of `proconsul-rpc`. `seen_index` is the index that the caller of a sticky blocking query has seen.
pub fn options_with_extras<'a>(extras: &'a CallExtras<'a>, seen_index: u64) -> SendOptions<'a> {
    SendOptions { extras: Some(extras), seen_index, ..SendOptions::default() }
}

/// Settings of a router.
#[derive(Clone, Copy, Debug)]
pub struct RouterOptions {
    /// Settings of its sessions.
    pub pool: PoolOptions,
    /// See [`HOLD`]. Zero: no call is made again.
    pub hold: Duration,
    /// Pauses of a call after every server of its datacenter has failed it.
    pub backoff: Backoff,
    /// Seed of the random part of pauses.
    pub seed: u64,
}

impl Default for RouterOptions {
    fn default() -> Self {
        Self { pool: PoolOptions::default(), hold: HOLD, backoff: CALL_BACKOFF, seed: fastrand::u64(..) }
    }
}
