//! Reserves capacity on the server port for Raft, so that a flood of client connections cannot keep servers from reaching each other.
use std::{fmt, net::IpAddr};

use tokio::{net::TcpStream, runtime::Handle};

/// Number of extra connections that another server's IP address may open after the ordinary limits are reached. Only Raft may use them.
pub(crate) const RESERVED_CONNECTIONS_PER_SERVER: usize = 16;

/// Capacity that is reserved for Raft between the servers of a cluster: a separate runtime for accepting, extra connections, and file
/// descriptors.
///
/// If the [`Registry`](super::Registry) has a reserve, run the server port's [`serve`](super::serve) on a dedicated runtime. That
/// runtime accepts connections, detects the routes of connections from other servers, and serves the Raft connections. All other work
/// goes to `calls`, the runtime that serves RPCs.
pub struct Reserve {
    pub(super) calls: Handle,
    descriptors_max: u64,
    is_server: Box<dyn Fn(IpAddr) -> bool + Send + Sync>,
}

impl Reserve {
    /// Sets aside capacity for Raft connections. `calls` is the runtime that serves RPCs, and `is_server` recognizes the addresses of the
    /// cluster's servers.
    ///
    /// While the process has `descriptors_max` files open, every port rejects new connections from clients.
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

    /// Returns true if a new connection uses one of the file descriptors that are reserved for Raft.
    ///
    /// The kernel assigns the lowest free descriptor, so a high number means that all lower ones are in use.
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
