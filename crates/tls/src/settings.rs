//! Defines the settings of Consul's `tls` configuration block: for each listener, its certificate files and what it verifies.
use std::{fmt, path::PathBuf};

use proconsul_types::internal::key_text::shown_path;

use crate::internal::names;

/// The `tls` stanza, with `defaults` already merged into each listener's policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `tls.internal_rpc`: the server port and outgoing connections.
    pub internal_rpc: Policy,
    /// `tls.grpc`: the external gRPC port. It dials nothing, so `verify_outgoing` and `verify_server_hostname` are ignored.
    pub grpc: Policy,
    /// `datacenter`, part of the names in servers' certificates.
    pub datacenter: String,
    /// `node_name`. Peers that dial this server with ALPN expect the name `<node>.server.<dc>.<domain>` in its certificate.
    pub node_name: String,
    /// `domain`; a trailing dot is left out, and empty means `consul`.
    pub domain: String,
    /// ALPN names of the server port, in order of preference. Empty for commands that only dial.
    pub alpn: Vec<&'static str>,
}

impl Settings {
    /// Largest size of a file of certificates or keys, in bytes.
    pub const FILE_BYTES_MAX: u64 = 8 << 20;
    /// Largest number of files below `ca_path`.
    pub const CA_FILES_MAX: usize = 4096;
    /// Largest depth of folders below `ca_path`.
    pub const CA_DEPTH_MAX: usize = 16;

    /// Returns the name that this server's certificate needs for a peer that checks names: `server.<dc>.<domain>`.
    pub fn server_name(&self) -> String {
        names::server_name(&self.datacenter, &self.domain)
    }

    /// Returns the name that this server's certificate needs for peers that select a protocol by ALPN, as they do through a mesh gateway:
    /// `<node>.server.<dc>.<domain>`.
    pub fn node_server_name(&self) -> String {
        names::node_server_name(&self.node_name, &self.datacenter, &self.domain)
    }
}

/// The TLS settings of one listener. The fields correspond to the keys in Consul's `tls` configuration block.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// `ca_file`: certificates of CAs, PEM. Takes precedence over `ca_path`.
    pub ca_file: Option<PathBuf>,
    /// `ca_path`: a directory of PEM files with CA certificates, which is read recursively.
    pub ca_path: Option<PathBuf>,
    /// `cert_file`: this server's chain, PEM, the leaf first. Without `key_file` it is not read, as in Consul.
    pub cert_file: Option<PathBuf>,
    /// `key_file`: the leaf's key, PEM.
    pub key_file: Option<PathBuf>,
    /// `tls_min_version`.
    pub min_version: MinVersion,
    /// `tls_cipher_suites`: the TLS 1.2 cipher suites, by their names in rustls, which are the same as in Go.
    ///
    /// An empty list allows all suites of the provider, and the TLS 1.3 suites are always on. With
    /// [`MinVersion::Tls13`] the list must be empty, so do not copy a value that is only inherited from
    /// `tls.defaults`. Consul drops such a value too.
    pub cipher_suites: Vec<String>,
    /// `verify_incoming`: a client needs a certificate of a known CA.
    pub verify_incoming: bool,
    /// `verify_outgoing`: outgoing connections use TLS, and the server's chain is checked. Implied by `verify_server_hostname`.
    pub verify_outgoing: bool,
    /// `verify_server_hostname`: the certificate of a dialled server must have the name of a server.
    pub verify_server_hostname: bool,
    /// `use_auto_cert`: use a certificate that is supplied in memory, as by auto-encrypt, if no certificate file is configured.
    ///
    /// In `grpc`, it lets the gRPC port present that certificate. The server port presents it even without this setting.
    ///
    /// In `internal_rpc`, it marks a client agent that gets its certificate from the servers. Outgoing connections then present that
    /// certificate, and `verify_incoming` needs no `cert_file`.
    pub use_auto_cert: bool,
}

/// Hides a private key that was given in place of a path.
impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policy")
            .field("ca_file", &self.ca_file.as_deref().map(shown_path))
            .field("ca_path", &self.ca_path.as_deref().map(shown_path))
            .field("cert_file", &self.cert_file.as_deref().map(shown_path))
            .field("key_file", &self.key_file.as_deref().map(shown_path))
            .field("min_version", &self.min_version)
            .field("cipher_suites", &self.cipher_suites)
            .field("verify_incoming", &self.verify_incoming)
            .field("verify_outgoing", &self.verify_outgoing)
            .field("verify_server_hostname", &self.verify_server_hostname)
            .field("use_auto_cert", &self.use_auto_cert)
            .finish()
    }
}

/// `tls_min_version`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MinVersion {
    /// `TLSv1_2`, the default.
    #[default]
    Tls12,
    /// `TLSv1_3`.
    Tls13,
}

/// Reason why a `tls_min_version` is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadMinVersion {
    /// A TLS version below 1.2, which Consul still supports but proconsul does not.
    #[error(
        "invalid TLS version: {0} is older than TLS 1.2 and not spoken here, please specify one of [TLSv1_2, TLSv1_3]"
    )]
    TooOld(String),
    /// The value is not the name of any TLS version.
    #[error(
        "invalid TLS version: no matching TLS version found for {0}, please specify one of [TLS_AUTO, TLSv1_2, TLSv1_3]"
    )]
    Unknown(String),
}

impl MinVersion {
    /// Parses Consul's values: `TLSv1_2`, `TLSv1_3`, and `TLS_AUTO` or an empty text for 1.2; also `tls12` and `tls13` of the
    /// former top-level option.
    ///
    /// # Errors
    /// [`BadMinVersion`] for older versions and unknown words. Its text is written to follow the option's path:
    /// `tls.defaults.tls_min_version: …`.
    pub fn parse(word: &str) -> Result<Self, BadMinVersion> {
        match word {
            "" | "TLS_AUTO" | "TLSv1_2" | "tls12" => Ok(Self::Tls12),
            "TLSv1_3" | "tls13" => Ok(Self::Tls13),
            "TLSv1_0" | "TLSv1_1" | "tls10" | "tls11" => Err(BadMinVersion::TooOld(word.into())),
            word => Err(BadMinVersion::Unknown(word.into())),
        }
    }

    /// Returns the TLS version as it is written in the setting `tls_min_version`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Tls12 => "TLSv1_2",
            Self::Tls13 => "TLSv1_3",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_by_consuls_words() {
        for (word, version) in [
            ("", MinVersion::Tls12),
            ("TLS_AUTO", MinVersion::Tls12),
            ("TLSv1_2", MinVersion::Tls12),
            ("tls12", MinVersion::Tls12),
            ("TLSv1_3", MinVersion::Tls13),
            ("tls13", MinVersion::Tls13),
        ] {
            assert_eq!(MinVersion::parse(word), Ok(version), "{word}");
        }
        for word in [MinVersion::Tls12, MinVersion::Tls13] {
            assert_eq!(MinVersion::parse(word.as_str()), Ok(word));
        }
    }

    #[test]
    fn older_versions_are_refused_with_what_to_set() {
        for word in ["TLSv1_0", "TLSv1_1", "tls10", "tls11"] {
            let error = MinVersion::parse(word).expect_err(word);
            assert_eq!(error, BadMinVersion::TooOld(word.into()));
            assert!(error.to_string().contains("TLSv1_2"), "{error}");
        }
        assert_eq!(MinVersion::parse("TLSv1.2"), Err(BadMinVersion::Unknown("TLSv1.2".into())));
    }
}
