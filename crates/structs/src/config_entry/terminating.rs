//! The `terminating-gateway` config entry, which lists the services outside the mesh that mesh services reach through a terminating
//! gateway.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::ConfigEntryKind;
use crate::{List, Map, raft::RaftIndex};

/// The `terminating-gateway` config entry, which lists the services outside the mesh that a terminating gateway forwards traffic to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TerminatingGateway {
    /// The kind of the config entry, which is `terminating-gateway`.
    pub kind: ConfigEntryKind,
    /// The service name of the gateway that this entry configures.
    pub name: GoStr,
    /// The services outside the mesh that the gateway forwards traffic to.
    pub services: List<LinkedService>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A service outside the mesh that a terminating gateway forwards traffic to. The file paths refer to the gateway's file system.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkedService {
    /// The name of the linked service, or `*` for all services.
    pub name: GoStr,
    /// Path of the CA certificate that verifies the linked service's certificate. If empty, the gateway connects to the service without
    /// TLS.
    #[wire("CAFile")]
    pub ca_file: GoStr,
    /// Path of the client certificate that the gateway presents to the linked service. Requires `key_file` and `ca_file`.
    pub cert_file: GoStr,
    /// Path of the private key for the client certificate in `cert_file`.
    pub key_file: GoStr,
    /// The SNI name that the gateway sends in the TLS handshake with the linked service. If empty, no SNI is sent.
    #[wire("SNI")]
    pub sni: GoStr,
    /// If true, the gateway keeps the `Host` header of an HTTP request instead of rewriting it to the linked service's host name.
    pub disable_auto_host_rewrite: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
