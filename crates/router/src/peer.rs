//! Defines `Peer`, which describes a server that can be called, and `ServerId`, which identifies that server in the router's directory.
use std::{fmt, net::SocketAddr, sync::Arc};

/// Identifies a server in a [`Directory`](crate::Directory). A server that comes back at another address gets a new ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerId(pub(crate) u64);

/// A server to call. The connection pool keys its connections by all of these fields together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// Datacenter of the server.
    pub datacenter: Arc<str>,
    /// Name of the server's node, without its datacenter.
    pub name: Arc<str>,
    /// Address of the server port.
    pub address: SocketAddr,
    /// The server's gossip tags say that its RPC port supports TLS. Only the local settings decide whether TLS is used, so that nobody can
    /// turn TLS off through gossip.
    pub use_tls: bool,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{} ({})", self.name, self.datacenter, self.address)
    }
}
