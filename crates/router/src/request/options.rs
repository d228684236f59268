//! What a caller of [`Router::send`](crate::Router::send) says about its call.
use std::{fmt, net::SocketAddr, time::Duration};

use super::RetryPolicy;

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
#[derive(Clone, Copy, Default)]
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
    /// Attempts that the call may have.
    pub persistence: Persistence,
    /// A hash from [`key_of`](crate::key_of). Calls with the same key go to the same server, for as long as it is listed and healthy.
    pub key: Option<u64>,
    /// The call stays with one server although it is repeatable, so that successive blocking queries see one server's state.
    pub is_sticky: bool,
    /// The statuses after which the call is made again, even if it is not repeatable.
    pub retry: Option<&'a RetryPolicy>,
}

impl From<Persistence> for SendOptions<'_> {
    fn from(persistence: Persistence) -> Self {
        Self { persistence, ..Self::default() }
    }
}

/// Attempts that a call may have. In every case, a call that is not repeatable is made again only if no server can have applied it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Persistence {
    /// Attempts go on, with pauses, for the [hold time](crate::RouterOptions::hold), or until the datacenter
    /// [is down](crate::Directory::pick).
    #[default]
    Hold,
    /// Each server is tried once, without a pause.
    EachServerOnce,
    /// There is one attempt.
    Once,
    /// No attempt follows a failure, but the call may go to another server while its server is suspected.
    UntilFailure,
    /// As [`Hold`](Self::Hold), and even a call that is not repeatable is made again after its connection has closed. Such a call may
    /// run twice, but it is never hedged. Consul's agent treats a few of its writes like this.
    HoldAndResend,
    /// As [`Hold`](Self::Hold), and a call that is not repeatable waits for a server as long as a read does. It is still sent only once.
    HoldAsRead,
}
