//! A certificate held in memory: generated at start, or supplied by the program that manages certificates.
use std::{fmt, time::SystemTime};

use proconsul_types::internal::key_text::hide_keys;

use crate::create::{self, CaRequest, CertRequest, CreateError, Kind, Pair};

/// A certificate and CAs that are held in memory. A certificate from the configured files takes precedence over this
/// one. The CAs from both sources are trusted.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Automatic {
    /// Certificate chain and its key.
    pub pair: Option<Pair>,
    /// CAs as PEM, trusted in addition to the CAs in the files.
    pub cas: Vec<String>,
}

/// Hides any private key that the PEM text of a CA certificate contains by mistake.
impl fmt::Debug for Automatic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cas: Vec<_> = self.cas.iter().map(|pem| hide_keys(pem)).collect();
        f.debug_struct("Automatic").field("pair", &self.pair).field("cas", &cas).finish()
    }
}

/// Certificates from the authority of the service mesh.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Mesh {
    /// The mesh's root certificates as PEM. They are trusted only for clients, because any service in the mesh can get
    /// a leaf with a server's host name.
    pub(crate) roots: Vec<String>,
    /// The server's own leaf certificate from the service mesh's CA, with its key.
    pub(crate) leaf: Option<Pair>,
    /// The server name (SNI) with which peered clusters dial the gRPC port.
    pub(crate) peering_name: String,
}

impl fmt::Debug for Mesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mesh").field("peering_name", &self.peering_name).finish_non_exhaustive()
    }
}

impl Automatic {
    /// Validity in days of a certificate of [`Automatic::generate`]. It is generated anew at every start.
    pub const DAYS: u32 = 3650;

    /// Adds a CA that is given as DER.
    pub fn add_ca(&mut self, der: &[u8]) {
        self.cas.push(create::keys::pem(crate::files::CERTIFICATE, der));
    }

    /// Generates a certificate for a server that has none, so that it can offer TLS on listeners that require no client
    /// certificate.
    ///
    /// No peer can verify this certificate: its CA's key is discarded, and that CA is not added to the trusted CAs.
    ///
    /// # Errors
    /// The name is not valid in a certificate.
    pub fn generate(dc: &str, domain: &str, node: &str) -> Result<Self, CreateError> {
        #[allow(clippy::disallowed_methods, reason = "the certificate is valid from its creation")]
        let (now, domain) = (SystemTime::now(), crate::internal::names::plain(domain).to_owned());
        let ca = create::ca(&CaRequest { domain: domain.clone(), days: Self::DAYS, now, ..CaRequest::default() })?;
        let request = CertRequest {
            kind: Kind::Server { node: Some(node.to_owned()).filter(|node| !node.is_empty()) },
            dc: dc.to_owned(),
            domain,
            days: Self::DAYS,
            now,
            ..CertRequest::default()
        };
        Ok(Self { pair: Some(create::cert(&request, &ca.cert_pem, &ca.key_pem)?), cas: Vec::new() })
    }
}
