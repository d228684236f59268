//! Defines the route table, which maps a connection's first byte or ALPN name to the protocol (route) that the connection carries.
//!
//! Dispatch, the ALPN list, the metric labels, the tests and the routing diagram in `docs/rpc` are all derived from this table.

/// The protocol that a connection carries, which determines its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Route {
    /// Go's net/rpc, with one call at a time on the connection.
    RpcSingle,
    /// A yamux session, in which each stream is served like a [`Route::RpcSingle`] connection.
    RpcMulti,
    /// Raft messages between servers.
    Raft,
    /// Saves or restores a snapshot of the state store.
    Snapshot,
    /// The internal gRPC services, which agents and other servers call.
    InternalGrpc,
    /// The external gRPC services, which data planes, peered clusters and any client with an ACL token call. They have separate ports.
    ExternalGrpc,
    /// The gRPC service with which a follower forwards writes of resources to the leader.
    RaftForwarding,
    /// Gossip between datacenters, as packets.
    WanPacket,
    /// Gossip between datacenters, as a memberlist stream.
    WanStream,
    /// net/rpc for clients that have no certificate yet, with one call at a time. It serves only the methods that issue a certificate.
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

/// Whether a TLS handshake asks the client for a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TlsPolicy {
    /// The settings in `tls.internal_rpc` decide. After the handshake, the client selects a route with a second type byte.
    Verify,
    /// No certificate is requested, because the client has none yet. The client can call only the methods that issue a certificate.
    Insecure,
}

/// What a route requires of a connection, in addition to the TLS policy that applies to the whole port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Needs {
    /// The protocol requires nothing of a connection beyond the TLS policy that applies to the whole port.
    Nothing,
    /// The connection must use TLS. On the server port, such a route has an ALPN name and no type byte.
    Tls,
    /// A client that uses TLS must present the certificate of a server of this datacenter, if the configuration enables that check.
    ServerCertificate,
}

/// What the port does with a connection that matches a [`Row`] of the route table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Then {
    /// Pass the connection to the handler of this route.
    Serve(Route),
    /// Perform a TLS handshake. With [`TlsPolicy::Verify`], the first byte inside TLS is then looked up in the route table.
    StartTls(TlsPolicy),
    /// Reject the connection. Only older versions or other editions of Consul use this protocol.
    Retired,
}

/// A row of the route table: a type byte or an ALPN name, and what the port does with a connection that presents it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// The first byte with which a client selects this protocol, if it can be selected by a byte.
    pub byte: Option<u8>,
    /// The ALPN name with which a client selects this protocol, if it can be selected by ALPN.
    pub alpn: Option<&'static str>,
    /// The protocol's name in metrics, logs and diagrams, such as `raft`.
    pub label: &'static str,
    /// What a connection needs in order to use this protocol, such as TLS or a server's certificate.
    pub needs: Needs,
    /// What the port does with the connection.
    pub then: Then,
}

/// The route table of the server port, which maps a connection's first byte (its type byte) or its ALPN name to a protocol, such as Raft or
/// net/rpc.
///
/// The rows follow the package `agent/pool` of Consul 1.21, whose behaviour is recorded in the test fixtures named `routing*`. The rows
/// with a type byte come first, in the order of their bytes.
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
    // Serving gRPC to a client that starts directly with the HTTP/2 preface is an extension: Consul closes such a connection. The entry
    // below applies only if the setting `rpc.http2_preface` is on.
    row(Some(HTTP2_PREFACE[0]), Some(H2), "http2", Needs::Nothing, Then::Serve(Route::InternalGrpc)),
];

/// Describes the two dedicated gRPC ports, plaintext and TLS. Unlike the server port, each serves a single protocol, so its entry has no
/// selecting byte or ALPN name.
pub const PORTS: &[Row] = &[GRPC_PORT, GRPC_TLS_PORT];

/// Describes the plaintext gRPC port, `ports.grpc`, on which every connection goes to the external gRPC services.
pub const GRPC_PORT: Row = row(None, None, "grpc_port", Needs::Nothing, Then::Serve(Route::ExternalGrpc));

/// Describes the gRPC port `ports.grpc_tls`, on which every connection starts with a TLS handshake that `tls.grpc` configures, and then
/// goes to the external gRPC services.
pub const GRPC_TLS_PORT: Row = row(None, None, "grpc_tls_port", Needs::Tls, Then::Serve(Route::ExternalGrpc));

/// Total number of protocol entries for the server port ([`ROUTES`]) and the gRPC ports ([`PORTS`]).
#[cfg(feature = "driver")]
pub(crate) const ROW_COUNT: usize = ROUTES.len() + PORTS.len();

/// Returns the protocol entries of all ports: first the server port's ([`ROUTES`]), then the gRPC ports' ([`PORTS`]).
pub(crate) fn rows() -> impl Iterator<Item = &'static Row> {
    ROUTES.iter().chain(PORTS)
}

/// The type byte with which a Consul client announces a TLS handshake. After the handshake, the client sends its route's type byte.
pub const TLS_BYTE: u8 = 3;

/// The highest value of a type byte, the first byte with which a Consul client selects a protocol. A higher first byte may begin a TLS
/// ClientHello.
pub const LAST_TYPE_BYTE: u8 = 9;

/// Connection preface of an HTTP/2 client.
pub const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// ALPN name of HTTP/2.
pub const H2: &str = "h2";

const fn row(byte: Option<u8>, alpn: Option<&'static str>, label: &'static str, needs: Needs, then: Then) -> Row {
    Row { byte, alpn, label, needs, then }
}

impl Then {
    /// Returns the protocol that is served as a result of this action, or `None` if the connection is rejected or must still select a
    /// protocol inside TLS.
    ///
    /// The insecure handshake (type byte 7) always leads to [`Route::RpcInsecure`], because no second type byte follows it.
    pub const fn route(self) -> Option<Route> {
        match self {
            Self::Serve(route) => Some(route),
            Self::StartTls(TlsPolicy::Insecure) => Some(Route::RpcInsecure),
            Self::StartTls(TlsPolicy::Verify) | Self::Retired => None,
        }
    }
}

/// Returns the first entry of [`ROUTES`] or [`PORTS`] that selects the protocol `route`. The entry has that protocol's first byte and ALPN
/// name, if it has any.
pub fn row_of(route: Route) -> Option<&'static Row> {
    rows().find(|row| row.then.route() == Some(route))
}

/// Looks up a connection's first byte in [`ROUTES`], the server port's table of protocols. Only Consul's type bytes, 0 to 9, match, so the
/// `P` of the HTTP/2 preface gives `None`.
pub fn row_of_byte(byte: u8) -> Option<&'static Row> {
    ROUTES.iter().find(|row| row.byte == Some(byte) && byte <= LAST_TYPE_BYTE)
}

/// Looks up an ALPN name in [`ROUTES`], the server port's table of protocols.
pub fn row_of_alpn(name: &str) -> Option<&'static Row> {
    ROUTES.iter().find(|row| row.alpn == Some(name))
}

/// Returns the ALPN names that the server port supports, in the order of the route table. `h2` is included only if `http2` is true.
pub fn alpn_names(http2: bool) -> impl Iterator<Item = &'static str> {
    ROUTES.iter().filter_map(|row| row.alpn).filter(move |name| http2 || *name != H2)
}
