//! Configuration of a server.
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use proconsul_client::{CALL_TIMEOUT, HOLD};
use proconsul_layers::RequestRates;
use proconsul_mux::{CONNECTIONS_PER_CLIENT_MAX, driver::HANDSHAKE_TIMEOUT};
use proconsul_netrpc::server::Limits;
use proconsul_services::{SESSION_TTL_MIN, blocking::QueryTimes};
use proconsul_tls::Settings as TlsSettings;

use crate::Advertise;

/// A node's id: a UUID in text.
pub type NodeId = String;

/// Configuration that a server starts with. Names follow Consul's configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// `node_name`.
    pub node_name: String,
    /// `node_id`; `None`: a new one.
    pub node_id: Option<NodeId>,
    /// `node_meta`: metadata of the node in the catalog, in addition to the metadata of every server.
    pub node_meta: BTreeMap<String, String>,
    /// `datacenter`.
    pub datacenter: String,
    /// `domain`, with or without its last dot; empty is read as `consul`.
    pub domain: String,
    /// `alt_domain`: a second domain for names; empty: none.
    pub alt_domain: String,
    /// The `dns_config` block. Its domains and datacenter need not be filled: they are taken from here.
    pub dns: proconsul_dns::Settings,
    /// `bind_addr`.
    pub bind_addr: IpAddr,
    /// `advertise_addr` and related keys: the addresses that the server advertises.
    pub advertise: Advertise,
    /// `ports.server`; 0: the operating system chooses.
    pub server_port: u16,
    /// `limits.rpc_handshake_timeout`.
    pub rpc_handshake_timeout: Duration,
    /// `limits.rpc_max_conns_per_client`; 0: no limit.
    pub rpc_max_conns_per_client: usize,
    /// `limits.rpc_client_timeout`: time limit of a call to another server that is not a blocking query; 0: no limit.
    pub rpc_client_timeout: Duration,
    /// `performance.rpc_hold_timeout`: time for which a call is held while there is no leader, and made again where that is safe.
    pub rpc_hold_timeout: Duration,
    /// `default_query_time` and `max_query_time`.
    pub query_times: QueryTimes,
    /// `session_ttl_min`: the shortest time to live that a session may have.
    pub session_ttl_min: Duration,
    /// `limits.request_limits`: how many calls all clients may make together.
    pub request_limits: RequestRates,
    /// Bounds and times of a connection.
    pub connection: Limits,
    /// The `tls` stanza, `defaults` merged into each listener. Its `datacenter`, `node_name`, `domain` and `alpn` need not be
    /// filled: [`Server::start`](crate::Server::start) takes them from here and from the route table.
    pub tls: TlsSettings,
    /// `rpc.http2_preface`: HTTP/2 without a type byte, and ALPN `h2`, lead to internal gRPC. Consul closes on it.
    pub http2_preface: bool,
    /// `client_addr` or `addresses.grpc`: the address that the gRPC port is bound to.
    pub grpc_addr: IpAddr,
    /// `client_addr` or `addresses.grpc_tls`: the address that the gRPC port with TLS is bound to.
    pub grpc_tls_addr: IpAddr,
    /// Addresses and unix sockets that the gRPC port is bound to in place of [`Config::grpc_addr`]; empty: that address.
    pub grpc_listen: Vec<ListenAt>,
    /// Addresses and unix sockets that the gRPC port with TLS is bound to in place of [`Config::grpc_tls_addr`]; empty: that address.
    pub grpc_tls_listen: Vec<ListenAt>,
    /// `ports.grpc`: gRPC for data planes and others, without TLS.
    pub grpc: PortAt,
    /// `ports.grpc_tls`: the same in TLS. Without a certificate of `tls.grpc` it shows one that is made at the start.
    pub grpc_tls: PortAt,
    /// Admin listeners; empty: none.
    pub admin: Vec<AdminAt>,
}

/// Default of `ports.grpc` in development mode.
pub(crate) const GRPC_PORT_DEFAULT: u16 = 8502;
/// Default of `ports.grpc_tls`.
pub(crate) const GRPC_TLS_PORT_DEFAULT: u16 = 8503;

/// Address or unix socket that a port listens on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAt {
    /// An address of this machine, with the port's number.
    Ip(IpAddr),
    /// A unix socket, created at the start. The port's number does not matter, but a port that is off has no socket either.
    Unix(PathBuf),
}

/// An optional port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortAt {
    /// The port is off.
    Off,
    /// This port; 0: the operating system chooses. The server does not start if it is taken.
    At(u16),
}

/// Address or unix socket of an admin listener. It is never the server port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminAt {
    /// A unix socket, created at the start with mode 0600. Its clients need no token.
    Socket(PathBuf),
    /// This port of 127.0.0.1; 0: the operating system chooses. Changes need a token, and with ACLs reads do too. The server
    /// does not start if the port is taken.
    Loopback(u16),
    /// As [`Loopback`](Self::Loopback), but by default, not by request: if the port is taken, the server logs a warning and runs
    /// without it.
    LoopbackIfFree(u16),
}

impl Config {
    /// Configuration of `server --dev`.
    pub fn dev() -> Self {
        Self {
            node_name: "proconsul".into(),
            node_id: None,
            node_meta: BTreeMap::new(),
            datacenter: "dc1".into(),
            domain: "consul".into(),
            alt_domain: String::new(),
            dns: proconsul_dns::Settings::default(),
            bind_addr: IpAddr::V4(Ipv4Addr::LOCALHOST),
            advertise: Advertise::default(),
            server_port: 8300,
            rpc_handshake_timeout: HANDSHAKE_TIMEOUT,
            rpc_max_conns_per_client: CONNECTIONS_PER_CLIENT_MAX,
            rpc_client_timeout: CALL_TIMEOUT,
            rpc_hold_timeout: HOLD,
            query_times: QueryTimes::default(),
            session_ttl_min: SESSION_TTL_MIN,
            request_limits: RequestRates::default(),
            connection: Limits::default(),
            tls: TlsSettings::default(),
            http2_preface: true,
            grpc_addr: IpAddr::V4(Ipv4Addr::LOCALHOST),
            grpc_tls_addr: IpAddr::V4(Ipv4Addr::LOCALHOST),
            grpc_listen: Vec::new(),
            grpc_tls_listen: Vec::new(),
            grpc: PortAt::At(GRPC_PORT_DEFAULT),
            grpc_tls: PortAt::At(GRPC_TLS_PORT_DEFAULT),
            admin: Vec::new(),
        }
    }

    /// Settings of DNS queries over gRPC.
    pub(crate) fn names(&self) -> proconsul_dns::Settings {
        proconsul_dns::Settings {
            domains: proconsul_dns::Domains::new(&self.domain, &self.alt_domain),
            datacenter: self.datacenter.clone(),
            ..self.dns.clone()
        }
    }

    /// Address that the server port is bound to.
    pub fn server_address(&self) -> SocketAddr {
        SocketAddr::new(self.bind_addr, self.server_port)
    }
}
