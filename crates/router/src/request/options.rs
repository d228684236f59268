//! The types with which a caller of [`Router::send`](crate::Router::send) describes its call.
use std::{fmt, net::SocketAddr, time::Duration};

use super::RetryPolicy;

/// Target of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination<'a> {
    /// The best server of this datacenter.
    Datacenter(&'a str),
    /// One specific server, for example the leader. The call is not retried, except by transparent retries and by a retry policy.
    Server {
        /// The datacenter of the server to call.
        datacenter: &'a str,
        /// The address of the RPC port of the server to call.
        address: SocketAddr,
    },
}

/// A net/rpc call whose request is encoded.
#[derive(Clone, Copy, Default)]
pub struct Outgoing<'a> {
    /// The method, for example `KVS.Get`.
    pub method: &'a str,
    /// The request, one msgpack value.
    pub body: &'a [u8],
    /// The call is idempotent, like a read: any server may answer it, and it may be retried after a failure.
    pub repeatable: bool,
    /// The call is a blocking query: the server responds when the result changes. Its duration is therefore not counted as the server's
    /// latency.
    pub waits: bool,
    /// Time limit of all attempts together, or `None` for no limit. A blocking query gets the full limit again for each attempt.
    pub timeout: Option<Duration>,
    /// If the call is forwarded, the address of the original client. proconsul's servers log this address.
    pub caller: Option<SocketAddr>,
}

/// Leaves out the body, which may hold a token.
impl fmt::Debug for Outgoing<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing")
            .field("method", &self.method)
            .field("bytes", &self.body.len())
            .finish_non_exhaustive()
    }
}

/// Options of one call, for [`Router::send`](crate::Router::send).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SendOptions<'a> {
    /// Whether and for how long the call is retried.
    pub persistence: Persistence,
    /// A hash from [`key_of`](crate::key_of). Calls with the same key go to the same server, until that server is removed or
    /// unhealthy. Adding a server moves some keys too.
    pub key: Option<u64>,
    /// Sends the call to the same server as earlier sticky calls, and does not balance it, so that successive blocking queries see one
    /// server's state.
    pub is_sticky: bool,
    /// A retry policy. The call is retried after the statuses that the policy lists, even if the call is not repeatable.
    pub retry: Option<&'a RetryPolicy>,
}

impl From<Persistence> for SendOptions<'_> {
    fn from(persistence: Persistence) -> Self {
        Self { persistence, ..Self::default() }
    }
}

/// Whether and for how long a call is retried. Unless a variant says otherwise, a call that is not repeatable is retried only if no server
/// can have applied it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Persistence {
    /// The call is retried with backoff for as long as [`RouterOptions::hold`](crate::RouterOptions::hold) allows, or until the datacenter
    /// [is down](crate::Directory::pick).
    #[default]
    Hold,
    /// Each server is tried once, without a backoff.
    EachServerOnce,
    /// The call gets one attempt, and is not hedged. Only transparent retries and the retries of a retry policy may follow.
    Once,
    /// A failed attempt is not retried, except by transparent retries and by a retry policy. But while its server seems unresponsive, the
    /// call may still move to another server or be hedged.
    UntilFailure,
    /// The call is retried with backoff, as with [`Hold`](Self::Hold). In addition, even a call that is not idempotent is sent again after
    /// its connection has closed.
    ///
    /// Such a call may run twice, but it is never hedged. Consul's agent treats a few of its writes like this.
    HoldAndResend,
    /// The call is retried with backoff, as with [`Hold`](Self::Hold), and even a write waits for a reachable server for as long as a read
    /// does. A write that may have been applied is still not sent again.
    HoldAsRead,
}
