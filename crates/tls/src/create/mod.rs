//! Creates CAs and certificates for tests and trials, like `consul tls ca create` and `consul tls cert create`: the same fields,
//! names and file names, P-256 keys. No file is written: the result is [`Pair`]s of PEM texts.
//!
//! Source: `command/tls` and `tlsutil/generate.go` of Consul 1.21, and certificates that it made.
pub(crate) mod keys; // converts private keys between the forms in PEM files
mod make; // checks requests, and has their certificates signed

use std::{fmt, net::IpAddr, time::SystemTime};

pub use make::{ca, cert};
use proconsul_types::internal::key_text::hide_keys;

/// A certificate and its key.
#[derive(Clone, PartialEq, Eq)]
pub struct Pair {
    /// The certificate, or a chain with the leaf first: PEM.
    pub cert_pem: String,
    /// The key: PEM.
    pub key_pem: String,
}

impl fmt::Debug for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pair").field("cert_pem", &hide_keys(&self.cert_pem)).field("key_pem", &"<hidden>").finish()
    }
}

/// Request for a CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaRequest {
    /// `-domain`: used in the file names, in the name constraint and in the SPIFFE URI.
    pub domain: String,
    /// The validity in days (flag `-days`). A value of 0 is treated as 365.
    pub days: u32,
    /// `-common-name`; the default is `Consul Agent CA` and the serial number.
    pub common_name: Option<String>,
    /// `-cluster-id`: with it, the CA carries the URI `spiffe://<cluster id>.<domain>`.
    pub cluster_id: Option<String>,
    /// `-name-constraint`: the CA may sign only names under `domain`, `localhost` and `constraints`.
    pub name_constraint: bool,
    /// `-additional-name-constraint`; used with `name_constraint` only.
    pub constraints: Vec<String>,
    /// Start of the validity.
    pub now: SystemTime,
}

impl Default for CaRequest {
    /// Returns the defaults of `consul tls ca create`: the domain `consul`, five years.
    fn default() -> Self {
        Self {
            domain: "consul".into(),
            days: 1825,
            common_name: None,
            cluster_id: None,
            name_constraint: false,
            constraints: Vec::new(),
            #[allow(clippy::disallowed_methods, reason = "only a default: callers may set another time")]
            now: SystemTime::now(),
        }
    }
}

impl CaRequest {
    /// Returns the names of the two files: certificate, key.
    pub fn files(&self) -> (String, String) {
        ca_files(&self.domain)
    }
}

/// Returns the names of a CA's two files: certificate, key. `tls cert create` looks for the CA under these names.
pub fn ca_files(domain: &str) -> (String, String) {
    (format!("{domain}-agent-ca.pem"), format!("{domain}-agent-ca-key.pem"))
}

/// The role that a certificate is issued for: server, client agent or command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `-server`: a certificate that authorizes its holder to act as a server.
    Server {
        /// `-node`: adds the name `<node>.server.<dc>.<domain>`, which a server needs when it is dialled with ALPN through a mesh
        /// gateway.
        node: Option<String>,
    },
    /// `-client`: a certificate for a client agent.
    Client,
    /// `-cli`: a certificate for the command line.
    Cli,
}

impl Kind {
    /// Returns the role as it is written in certificate names and file names: `server`, `client` or `cli`.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Server { .. } => "server",
            Self::Client => "client",
            Self::Cli => "cli",
        }
    }
}

/// Request for a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertRequest {
    /// Whether the certificate is for a server, a client agent or the command line.
    pub kind: Kind,
    /// The datacenter in the certificate's name (flag `-dc`).
    pub dc: String,
    /// The Consul domain in the certificate's name (flag `-domain`).
    pub domain: String,
    /// The validity in days (flag `-days`).
    pub days: u32,
    /// Further DNS names for the certificate (flag `-additional-dnsname`). As in Consul, they are ignored for [`Kind::Cli`].
    pub dns_names: Vec<String>,
    /// Further IP addresses for the certificate (flag `-additional-ipaddress`).
    pub addresses: Vec<IpAddr>,
    /// Start of the validity.
    pub now: SystemTime,
}

impl Default for CertRequest {
    /// Returns a request for a client of the datacenter `dc1` and the domain `consul`, valid for a year.
    fn default() -> Self {
        Self {
            kind: Kind::Client,
            dc: "dc1".into(),
            domain: "consul".into(),
            days: 365,
            dns_names: Vec::new(),
            addresses: Vec::new(),
            #[allow(clippy::disallowed_methods, reason = "only a default: callers may set another time")]
            now: SystemTime::now(),
        }
    }
}

impl CertRequest {
    /// Limit for `n` when a caller searches [`CertRequest::files`] for an unused file name.
    pub const FILES_MAX: u32 = 10_000;

    /// Returns `<kind>.<dc>.<domain>`: the common name, and one of the alternative names.
    pub fn name(&self) -> String {
        format!("{}.{}.{}", self.kind.as_str(), self.dc, self.domain)
    }

    /// Returns the names of the two files, certificate and key, of the `n`th such certificate, counted from 0.
    pub fn files(&self, n: u32) -> (String, String) {
        let prefix = format!("{}-{}-{}", self.dc, self.kind.as_str(), self.domain);
        (format!("{prefix}-{n}.pem"), format!("{prefix}-{n}-key.pem"))
    }
}

/// Reason why a certificate could not be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CreateError {
    /// The CA's certificate cannot be read.
    #[error("failed to parse CA: {0}")]
    Ca(String),
    /// The CA's key cannot be read.
    #[error("failed to parse the CA's key: {0}")]
    CaKey(String),
    /// The CA's key does not match its certificate.
    #[error("x509: provided PrivateKey doesn't match parent's PublicKey; give the key that was saved beside this CA")]
    NotTheCasKey,
    /// The name is not valid in a certificate.
    #[error("{0:?} is not allowed in a certificate")]
    Name(String),
    /// The end of the validity is beyond the last possible date.
    #[error("{0} days from now is no date")]
    Days(u32),
    /// The new certificate is not valid under its CA, for example because of a name constraint.
    #[error("the certificate would not be valid: {0}")]
    Invalid(String),
    /// The cryptographic provider reported an error.
    #[error("failed to create certificate: {0}")]
    Failed(String),
}
