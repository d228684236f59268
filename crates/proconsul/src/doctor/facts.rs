//! The raw results of probing a server. The module `diagnose` interprets them.
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use proconsul_gossip::Reply;
use rustls::AlertDescription;

use super::certificate::Certificate;

/// Port of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Port {
    /// The server port: everything between agents and servers.
    Server,
    /// The external gRPC port, in clear.
    Grpc,
    /// The external gRPC port in TLS.
    GrpcTls,
}

/// Transport of a connection, chosen by its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// Plain TCP.
    Plain,
    /// This type byte, then TLS.
    TypeByte(u8),
    /// TLS from the first byte, with this ALPN name.
    Native(&'static str),
}

/// Request sent once the route is chosen. None changes anything on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// No request: such a route stays silent when it is reached.
    Nothing,
    /// `Status.Ping`, as net/rpc.
    Ping,
    /// `Status.Ping` on a yamux stream.
    StreamPing,
    /// `AutoEncrypt.Sign` without a certificate signing request, which every server refuses.
    Sign,
    /// The HTTP/2 preface and empty SETTINGS.
    Settings,
    /// Snapshot of a datacenter without a name, to which there is no path.
    Snapshot,
}

/// One connection to make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Probe {
    pub(super) port: Port,
    /// The route's label in the route table.
    pub(super) route: &'static str,
    pub(super) way: Way,
    /// The type byte of the route, in clear or within TLS.
    pub(super) byte: Option<u8>,
    pub(super) request: Request,
    /// Presents the client's certificate.
    pub(super) certificate: bool,
}

/// Outcome of one connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No TCP connection was made.
    Unconnected(Unconnected),
    /// The TLS handshake failed.
    NoTls {
        why: NoTls,
        /// Chain that the server presented before the failure, leaf first, DER.
        chain: Vec<Vec<u8>>,
    },
    /// Bytes received in answer, and the end of the connection.
    Received { tls: Option<Tls>, bytes: Vec<u8>, end: End },
}

/// Reason why a TCP connection was not made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Unconnected {
    /// The name has no address.
    Unresolved(String),
    /// Nothing listens there.
    Refused,
    /// No answer in time.
    Late,
    /// The operating system's words.
    Other(String),
}

/// Reason why a TLS handshake failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NoTls {
    /// The server sent an alert.
    Alert(AlertDescription),
    /// The server closed.
    Closed,
    /// The server did not answer in time.
    Silent,
    /// The server answered with something other than TLS; its first bytes.
    NotTls(Vec<u8>),
    /// The server speaks no version or suite that we do.
    Incompatible(String),
    /// Any other failure, on this side. The server refused nothing.
    Other(String),
}

/// Successful TLS handshake, as far as the client can see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tls {
    /// `1.2` or `1.3`.
    pub(super) version: &'static str,
    /// ALPN name that the server chose.
    pub(super) alpn: Option<String>,
    /// Chain that the server presented, leaf first, DER.
    pub(super) chain: Vec<Vec<u8>>,
    /// Reason why this side could not check that the server has the certificate's key.
    pub(super) unproven: Option<String>,
}

/// State of the connection when reading ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Still open: the answer was complete, or the time was over.
    Open,
    /// The server closed, or reset.
    Closed,
    /// Closed with a TLS alert. With TLS 1.3, a server refuses a client certificate this way.
    Alert(AlertDescription),
    /// Invalid TLS record after the handshake.
    Garbled(String),
}

/// Gossip pool of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pool {
    /// Agents of the datacenter.
    Lan,
    /// Servers of all datacenters.
    Wan,
}

/// Outcomes of the questions to a gossip port.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct GossipFacts {
    pub(super) pool: Pool,
    pub(super) port: u16,
    /// The port was given by a flag, so it must answer.
    pub(super) given: bool,
    /// A key was given by a flag or the environment, so it must be right. A key from a configuration file may be outdated.
    pub(super) key_given: bool,
    /// Answer to a ping over TCP.
    pub(super) tcp: Heard,
    /// Response to a ping over UDP; none if the ping over TCP showed that none would come.
    pub(super) udp: Option<Heard>,
    /// Datacenters of the pool's members; empty if they are unknown.
    pub(super) datacenters: BTreeSet<String>,
}

/// Outcome of a question to a gossip port.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Heard {
    /// No connection was made, or no packet sent.
    Unconnected(Unconnected),
    /// The connection was closed without an answer.
    Closed,
    /// No answer in time.
    Silent,
    /// An answer in the protocol of gossip.
    Reply(Reply),
    /// First bytes of another protocol.
    Other(Vec<u8>),
}

/// All facts about a server.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// Server port as it was given, `HOST:PORT`.
    pub(super) server: String,
    /// Resolved address; none if the name could not be resolved.
    pub(super) address: Option<SocketAddr>,
    /// Each connection and its outcome, in the order of the plan.
    pub(super) probed: Vec<(Probe, Outcome)>,
    /// Gossip ports that were tested.
    pub(super) gossip: Vec<GossipFacts>,
    /// Contents of the certificate files on the command line.
    pub(super) credentials: CredentialFacts,
    /// Seconds since 1970.
    pub(super) now: i64,
    /// Time limit of each step (`--timeout`).
    pub(super) timeout: Duration,
}

/// Contents of the certificate files on the command line.
#[derive(Clone, Debug, Default)]
pub(super) struct CredentialFacts {
    /// Files that cannot be used, each with the reason.
    pub(super) unusable: Vec<(String, String)>,
    /// CA certificates; if empty, servers' certificates are not verified.
    pub(super) authorities: Vec<Certificate>,
    /// A CA file or directory was given.
    pub(super) ca_given: bool,
    /// The client's chain, leaf first.
    pub(super) client: Vec<Certificate>,
    /// A client certificate or key was given.
    pub(super) client_given: bool,
    /// The key belongs to the certificate; none if either is missing.
    pub(super) key_fits: Option<bool>,
}

/// Operator's expectations, from flags and the configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    /// The server's datacenter; any if none.
    pub(super) datacenter: Option<String>,
    pub(super) domain: String,
    /// The server's node name, part of the name that ALPN clients check.
    pub(super) node: Option<String>,
    /// Value of `verify_incoming`; none if unknown.
    pub(super) verify_incoming: Option<bool>,
    /// The certificate is a server's own, so raft must be open to it.
    pub(super) as_server: bool,
    /// The gRPC port was given by a flag, so it must answer; `grpc_tls_given` is the same for the port in TLS.
    pub(super) grpc_given: bool,
    pub(super) grpc_tls_given: bool,
}
