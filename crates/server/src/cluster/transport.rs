//! Raft's connections to other servers: type byte 1, in TLS if the server's settings ask for it.
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_gossip::Status;
use proconsul_mux::Route;
use proconsul_raft::{Connect, Stream};
use proconsul_router::{Connect as _, ErrorChain, Peer, ServerMeta, TcpConnect};

/// Server ports of the living servers in gossip, by id. They come before Raft's, so that a cluster finds itself at new addresses.
#[derive(Default)]
pub(super) struct Addresses(Mutex<HashMap<String, SocketAddr>>);

impl Addresses {
    pub(super) fn set(&self, servers: impl Iterator<Item = ServerMeta>) {
        let alive = servers.filter(|server| server.status == Status::Alive);
        *self.0.lock() = alive.map(|server| (server.id, server.address)).collect();
    }

    pub(super) fn has(&self, ip: IpAddr) -> bool {
        self.0.lock().values().any(|address| address.ip() == ip)
    }
}

/// Dialler of Raft's connections. They are not the pool's, so that its bounds do not hold for them.
pub(super) struct Transport {
    pub(super) tcp: TcpConnect,
    pub(super) datacenter: Arc<str>,
    pub(super) addresses: Arc<Addresses>,
}

impl Connect for Transport {
    fn connect<'a>(&'a self, id: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        let known = self.addresses.0.lock().get(id).copied();
        Box::pin(async move {
            let address = known.map_or_else(|| address.parse(), Ok).map_err(io::Error::other)?;
            let peer = Peer { datacenter: Arc::clone(&self.datacenter), name: id.into(), address, use_tls: false };
            let stream = self
                .tcp
                .open(&peer, Route::Raft)
                .await
                .map_err(|error| io::Error::other(ErrorChain(&*error).to_string()))?;
            Ok(Box::new(stream) as _)
        })
    }
}
