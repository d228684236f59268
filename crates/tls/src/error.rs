//! Errors of loading certificates, dialling and authorizing. Where Consul has the same error, the message starts with
//! Consul's text, because operators search for it.
use std::{fmt, io, path::PathBuf};

/// Certificates could not be loaded; those loaded before stay in use.
#[derive(Debug, thiserror::Error)]
#[error("{place}: {fault}")]
pub struct LoadError {
    /// The part of the settings that caused the error.
    pub place: Place,
    /// What is wrong with the certificates or the TLS settings.
    pub fault: Fault,
}

/// The part of the settings that caused a [`LoadError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Place {
    /// The `tls.internal_rpc` configuration block, for the server port and outgoing connections.
    InternalRpc,
    /// The `tls.grpc` configuration block, for the external gRPC port.
    Grpc,
    /// A certificate or CA that was supplied in memory instead of in a file, for example by auto-encrypt or the service mesh.
    Automatic,
}

impl Place {
    /// Returns the name of the listener's block in the `tls` configuration, or `automatic` for certificates in memory, which have no block.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::InternalRpc => "internal_rpc",
            Self::Grpc => "grpc",
            Self::Automatic => "automatic",
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Automatic => f.write_str("the automatic certificate"),
            listener => write!(f, "tls.{}", listener.as_str()),
        }
    }
}

/// What is wrong with the certificates or the TLS settings. Most messages name the file or a remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// A certificate and its key cannot be used together.
    #[error("Failed to load cert/key pair: {why} (cert_file {}, key_file {})", cert.display(), key.display())]
    KeyPair {
        /// The path in the setting `cert_file`.
        cert: PathBuf,
        /// The path in the setting `key_file`.
        key: PathBuf,
        /// Why the certificate and its private key cannot be loaded, for example because they do not match.
        why: String,
    },
    /// A certificate and its key, given in memory, cannot be used together.
    #[error("Failed to load cert/key pair: {0}")]
    PairInMemory(String),
    /// A key or other PEM text was given where a file name is expected. The error does not quote it, as it may be
    /// secret.
    #[error("a file's name is expected, but its content was given: write the PEM text to a file, and name that file")]
    ContentAsPath,
    /// A file or folder of CAs cannot be read.
    #[error("Error loading from {}: {error}", path.display())]
    Unreadable {
        /// The file or folder.
        path: PathBuf,
        /// Error of the operating system.
        error: io::Error,
    },
    /// A file holds more than [`crate::Settings::FILE_BYTES_MAX`].
    #[error("Error loading from {}: it has more than {bytes_max} bytes, which is no file of certificates", path.display())]
    TooLong {
        /// The path of the certificate file that exceeds the size limit.
        path: PathBuf,
        /// The limit in bytes.
        bytes_max: u64,
    },
    /// `ca_path` holds more files than [`crate::Settings::CA_FILES_MAX`], or folders deeper than [`crate::Settings::CA_DEPTH_MAX`].
    #[error("Error loading from CAPath: {} has more than {files_max} files or is deeper than {depth_max}", path.display())]
    TooMany {
        /// The folder of CA certificates, at or below `ca_path`, in which the limit was exceeded.
        path: PathBuf,
        /// The limit on the number of files.
        files_max: usize,
        /// The limit on the nesting depth of folders.
        depth_max: usize,
    },
    /// `ca_path` holds no file.
    #[error("Error loading from CAPath: no CAs found in {}", path.display())]
    NoCas {
        /// The folder in the setting `ca_path`, which contains no CA files.
        path: PathBuf,
    },
    /// A file of CAs holds no certificate.
    #[error("failed to parse PEM in {place}: {why}")]
    NoCertificate {
        /// The file, or a description of another source.
        place: String,
        /// What the CA file contains instead of a certificate, such as a private key.
        why: String,
    },
    /// `verify_incoming` is set, but no CA is configured.
    #[error(
        "VerifyIncoming set but no CA certificates were provided; set ca_file or ca_path, or turn verify_incoming off"
    )]
    IncomingWithoutCa,
    /// `verify_incoming` is set, but no certificate is configured.
    #[error(
        "VerifyIncoming requires either a Cert and Key pair in the configuration file, or auto_encrypt/auto_config be enabled; \
         set cert_file and key_file"
    )]
    IncomingWithoutCertificate,
    /// `verify_outgoing` is set, but no CA is configured.
    #[error(
        "VerifyOutgoing set but no CA certificates were provided; set ca_file or ca_path, or turn verify_outgoing off"
    )]
    OutgoingWithoutCa,
    /// `tls_cipher_suites` that cannot be used.
    #[error("tls_cipher_suites: {0}")]
    CipherSuites(String),
    /// The cryptographic provider rejects the settings.
    #[error("these settings cannot be used: {0}")]
    Provider(String),
}

impl Fault {
    /// Returns the error message for an application that uses this crate in its own service. It mentions none of Consul's configuration
    /// keys.
    pub(crate) fn for_service(&self) -> String {
        match self {
            Self::KeyPair { cert, key, why } => {
                format!("Failed to load cert/key pair: {why} (the files {} and {})", cert.display(), key.display())
            }
            other => other.to_string(),
        }
    }

    /// Returns the error for this fault at `place`.
    pub(crate) fn at(self, place: Place) -> LoadError {
        LoadError { place, fault: self }
    }
}

/// Reason why a server cannot be dialled in the requested way. No byte was sent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DialError {
    /// A dial with ALPN was requested without a datacenter.
    #[error("cannot dial using ALPN-RPC without a target datacenter")]
    NoDatacenter,
    /// A dial with ALPN was requested without a node name. Use `*` for any server.
    #[error("cannot dial using ALPN-RPC without a target node")]
    NoNode,
    /// A dial with ALPN was requested without a protocol name.
    #[error("cannot dial using ALPN-RPC without a target alpn protocol")]
    NoProtocol,
    /// A dial with ALPN was requested, but there are no CAs or no certificate.
    #[error(
        "cannot dial via a mesh gateway when outgoing TLS is disabled; set ca_file, cert_file and key_file of tls.internal_rpc"
    )]
    NotCapable,
    /// The name made of node, datacenter and domain is no DNS name.
    #[error("{0:?} is no DNS name, so no certificate can carry it; rename the node or the datacenter")]
    Name(String),
}

/// The peer did not prove that it is a server of this datacenter, and asked for a route that requires it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("AuthorizeServerConn failed certificate validation for certificate with a SAN.DNSName of {expected}: {why}")]
pub struct NotAServer {
    /// The name that the peer's certificate must have.
    pub expected: String,
    /// Reason, with the names of the certificate.
    pub why: String,
}
