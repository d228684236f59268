//! Servers as targets of calls.
use std::{fmt, net::SocketAddr, sync::Arc};

/// Number of a server in a [`Directory`](crate::Directory). A server that comes back at another address has a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerId(pub(crate) u64);

/// A server to call. All fields together are the key of a pooled session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// Datacenter of the server.
    pub datacenter: Arc<str>,
    /// Name of the server's node, without its datacenter.
    pub name: Arc<str>,
    /// Address of the server port.
    pub address: SocketAddr,
    /// Gossip says that the server port has TLS. Whether TLS is used is for this side's settings alone, so that nobody can
    /// turn it off by gossip.
    pub use_tls: bool,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{} ({})", self.name, self.datacenter, self.address)
    }
}
