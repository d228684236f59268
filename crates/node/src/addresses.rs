//! The addresses of a node's ports.
use std::net::SocketAddr;

use proconsul_server::Server;

/// Addresses of the ports that a node has besides HTTP and DNS, with the numbers that the operating system chose. `None`: the port is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Addresses {
    /// `bind_addr` and `ports.server`. Only a server listens there.
    pub rpc: SocketAddr,
    /// The advertised address, with the number of [`rpc`](Self::rpc).
    pub advertised: SocketAddr,
    /// The gossip port of the datacenter.
    pub serf_lan: Option<SocketAddr>,
    /// The gossip port between datacenters.
    pub serf_wan: Option<SocketAddr>,
    /// First address of the gRPC port without TLS.
    pub grpc: Option<SocketAddr>,
    /// First address of the gRPC port with TLS.
    pub grpc_tls: Option<SocketAddr>,
}

impl Addresses {
    pub(crate) fn of_server(server: &Server) -> Self {
        Self {
            rpc: server.rpc_address(),
            advertised: server.advertised_address(),
            serf_lan: server.serf_lan_address(),
            serf_wan: server.serf_wan_address(),
            grpc: server.grpc_address(),
            grpc_tls: server.grpc_tls_address(),
        }
    }

    /// Numbers of the gRPC ports, without TLS and with it.
    pub(crate) fn grpc_ports(&self) -> [Option<u16>; 2] {
        [self.grpc, self.grpc_tls].map(|address| Some(address?.port()))
    }
}
