//! The `inline-certificate` and `file-system-certificate` config entries, which hold the TLS certificates that API gateways present.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::ConfigEntryKind;
use crate::{Map, Secret, raft::RaftIndex};

/// The `inline-certificate` config entry, which contains a TLS certificate and its private key for API gateway listeners.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct InlineCertificate {
    /// The kind of the config entry, which is `inline-certificate`.
    pub kind: ConfigEntryKind,
    /// The name by which API gateway listeners refer to this certificate.
    pub name: GoStr,
    /// The PEM-encoded certificate, followed by any intermediate CA certificates.
    pub certificate: GoStr,
    /// The certificate's PEM-encoded private key.
    pub private_key: Secret,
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

/// The `file-system-certificate` config entry, which gives the paths of a TLS certificate and its private key on an API gateway's file
/// system.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FileSystemCertificate {
    /// The kind of the config entry, which is `file-system-certificate`.
    pub kind: ConfigEntryKind,
    /// The name by which API gateway listeners refer to this certificate.
    pub name: GoStr,
    /// Path of the certificate file on the gateway's file system.
    pub certificate: GoStr,
    /// Path of the private key file on the gateway's file system.
    pub private_key: GoStr,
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
