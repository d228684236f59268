//! Raft's share of the port, which a flood of clients cannot take.
use std::{fmt, net::IpAddr};

use tokio::{net::TcpStream, runtime::Handle};

/// Connections that a server's address may have beyond every other limit, for Raft alone.
pub(crate) const RESERVED_CONNECTIONS_PER_SERVER: usize = 16;

/// Accepts, connections and file descriptors that are kept for the servers of a cluster.
///
/// With a reserve in its [`Registry`](super::Registry), [`serve`](super::serve) of the server port is meant to run on a dedicated
/// runtime. It detects the routes of servers there, and leaves all else to the runtime of calls.
pub struct Reserve {
    pub(super) calls: Handle,
    descriptors_max: u64,
    is_server: Box<dyn Fn(IpAddr) -> bool + Send + Sync>,
}

impl Reserve {
    /// Creates a reserve. Clients of every port are refused while the process has `descriptors_max` files open.
    pub fn new(
        calls: Handle,
        descriptors_max: u64,
        is_server: impl Fn(IpAddr) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { calls, descriptors_max, is_server: Box::new(is_server) }
    }

    pub(super) fn is_server(&self, peer: IpAddr) -> bool {
        (self.is_server)(peer.to_canonical())
    }

    /// True if a new connection has taken a reserved descriptor. The kernel hands out the lowest free number.
    pub(super) fn is_touched_by(&self, tcp: &TcpStream) -> bool {
        descriptor(tcp) >= self.descriptors_max
    }
}

#[cfg(unix)]
pub(super) fn descriptor(tcp: &TcpStream) -> u64 {
    std::os::fd::AsRawFd::as_raw_fd(tcp).unsigned_abs().into()
}

#[cfg(not(unix))]
pub(super) fn descriptor(_: &TcpStream) -> u64 {
    0
}

impl fmt::Debug for Reserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reserve").field("descriptors_max", &self.descriptors_max).finish_non_exhaustive()
    }
}
