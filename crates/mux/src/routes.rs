//! The route table. Dispatch, the ALPN list, metric labels, the tests and the diagram in `docs/rpc` are derived from it.

/// Route of a connection: the protocol that serves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Route {
    /// net/rpc, one call after another.
    RpcSingle,
    /// yamux, each stream as [`Route::RpcSingle`].
    RpcMulti,
    /// Raft messages between servers.
    Raft,
    /// A snapshot of the store, saved or restored.
    Snapshot,
    /// gRPC for agents and other servers: the internal surface.
    InternalGrpc,
    /// gRPC for data planes, peers and all clients with a token: the external surface, on separate ports.
    ExternalGrpc,
    /// gRPC writes of resources that a follower passes to the leader.
    RaftForwarding,
    /// Gossip between datacenters, as packets.
    WanPacket,
    /// Gossip between datacenters, as a memberlist stream.
    WanStream,
    /// net/rpc for clients without a certificate, one call after another: the few methods that issue one.
    RpcInsecure,
}

impl Route {
    /// Returns a one-line description of the route.
    pub const fn handler(self) -> &'static str {
        match self {
            Self::RpcSingle => "net/rpc, one call after another",
            Self::RpcMulti => "yamux, each stream net/rpc",
            Self::Raft => "Raft between servers",
            Self::Snapshot => "a snapshot, saved or restored",
            Self::InternalGrpc => "internal gRPC",
            Self::ExternalGrpc => "external gRPC",
            Self::RaftForwarding => "gRPC: writes for the leader",
            Self::WanPacket => "WAN gossip, packet by packet",
            Self::WanStream => "WAN gossip, a stream",
            Self::RpcInsecure => "net/rpc, methods that give a first certificate",
        }
    }
}

/// Client certificate that a TLS handshake asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TlsPolicy {
    /// As configured by `tls.internal_rpc`. All routes may follow.
    Verify,
    /// None, for clients that have none yet. Only the methods that issue one follow.
    Insecure,
}

/// Requirement of a route, besides the port's policy for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Needs {
    /// Nothing.
    Nothing,
    /// TLS: the route exists only as an ALPN name.
    Tls,
    /// In TLS, the certificate of a server of this datacenter, when the configuration asks for that.
    ServerCertificate,
}

/// Next step for a connection that takes a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Then {
    /// A handler.
    Serve(Route),
    /// A TLS handshake, and then this table again.
    StartTls(TlsPolicy),
    /// A refusal: older versions or other editions of Consul speak this.
    Retired,
}

/// A row of the route table: one way into the port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// The first byte of a connection that takes this route.
    pub byte: Option<u8>,
    /// The protocol name in TLS.
    pub alpn: Option<&'static str>,
    /// Name in metrics, logs and pictures.
    pub label: &'static str,
    /// Requirement for the connection.
    pub needs: Needs,
    /// Next step.
    pub then: Then,
}

/// All routes of the server port, by byte, then those that have only a name. Source: Consul 1.21, `agent/pool`; goldens
/// `routing*`.
pub const ROUTES: &[Row] = &[
    row(Some(0), Some("consul/rpc-single"), "rpc", Needs::Nothing, Then::Serve(Route::RpcSingle)),
    row(Some(1), Some("consul/raft"), "raft", Needs::ServerCertificate, Then::Serve(Route::Raft)),
    row(Some(2), None, "muxado", Needs::Nothing, Then::Retired),
    row(Some(TLS_BYTE), None, "tls", Needs::Nothing, Then::StartTls(TlsPolicy::Verify)),
    row(Some(4), Some("consul/rpc-multi"), "rpc_multi", Needs::Nothing, Then::Serve(Route::RpcMulti)),
    row(Some(5), Some("consul/rpc-snapshot"), "snapshot", Needs::Nothing, Then::Serve(Route::Snapshot)),
    row(Some(6), Some("consul/rpc-gossip"), "gossip", Needs::Nothing, Then::Retired),
    row(Some(7), None, "tls_insecure", Needs::Nothing, Then::StartTls(TlsPolicy::Insecure)),
    row(Some(8), Some("consul/rpc-grpc"), "grpc", Needs::Nothing, Then::Serve(Route::InternalGrpc)),
    row(
        Some(9),
        Some("consul/raft-forwarding"),
        "raft_forwarding",
        Needs::ServerCertificate,
        Then::Serve(Route::RaftForwarding),
    ),
    row(None, Some("consul/wan-gossip/packet"), "wan_packet", Needs::Tls, Then::Serve(Route::WanPacket)),
    row(None, Some("consul/wan-gossip/stream"), "wan_stream", Needs::Tls, Then::Serve(Route::WanStream)),
    // An extension: Consul closes on the preface's first byte. Reached only if `Posture::http2_preface` is set.
    row(Some(HTTP2_PREFACE[0]), Some(H2), "http2", Needs::Nothing, Then::Serve(Route::InternalGrpc)),
];

/// Ports with one route each, beside the server port: no byte or name chooses it.
pub const PORTS: &[Row] = &[GRPC_PORT, GRPC_TLS_PORT];

/// `ports.grpc`.
pub const GRPC_PORT: Row = row(None, None, "grpc_port", Needs::Nothing, Then::Serve(Route::ExternalGrpc));

/// `ports.grpc_tls`: TLS from the first byte, as configured by `tls.grpc`.
pub const GRPC_TLS_PORT: Row = row(None, None, "grpc_tls_port", Needs::Tls, Then::Serve(Route::ExternalGrpc));

/// Number of rows in [`rows`].
#[cfg(feature = "driver")]
pub(crate) const ROW_COUNT: usize = ROUTES.len() + PORTS.len();

/// Returns all rows: first [`ROUTES`], then [`PORTS`].
pub(crate) fn rows() -> impl Iterator<Item = &'static Row> {
    ROUTES.iter().chain(PORTS)
}

/// Consul's type byte that starts a TLS handshake. The type byte of a route follows inside.
pub const TLS_BYTE: u8 = 3;

/// Highest type byte. A byte above it may begin a TLS ClientHello.
pub const LAST_TYPE_BYTE: u8 = 9;

/// Connection preface of an HTTP/2 client.
pub const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// ALPN name of HTTP/2.
pub const H2: &str = "h2";

const fn row(byte: Option<u8>, alpn: Option<&'static str>, label: &'static str, needs: Needs, then: Then) -> Row {
    Row { byte, alpn, label, needs, then }
}

impl Then {
    /// Returns the route, if there is exactly one: byte 7 has no inner byte.
    pub const fn route(self) -> Option<Route> {
        match self {
            Self::Serve(route) => Some(route),
            Self::StartTls(TlsPolicy::Insecure) => Some(Route::RpcInsecure),
            Self::StartTls(TlsPolicy::Verify) | Self::Retired => None,
        }
    }
}

/// Returns the first row that leads to `route`.
pub fn row_of(route: Route) -> Option<&'static Row> {
    rows().find(|row| row.then.route() == Some(route))
}

/// Returns the row of a type byte. The first byte of the HTTP/2 preface is none.
pub fn row_of_byte(byte: u8) -> Option<&'static Row> {
    ROUTES.iter().find(|row| row.byte == Some(byte) && byte <= LAST_TYPE_BYTE)
}

/// Returns the row of an ALPN name.
pub fn row_of_alpn(name: &str) -> Option<&'static Row> {
    ROUTES.iter().find(|row| row.alpn == Some(name))
}

/// Returns the ALPN names offered in a TLS handshake, in the order of the table. `h2` only where the port speaks HTTP/2.
pub fn alpn_names(http2: bool) -> impl Iterator<Item = &'static str> {
    ROUTES.iter().filter_map(|row| row.alpn).filter(move |name| http2 || *name != H2)
}
