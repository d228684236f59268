//! The certificates that an outside service may present, and the certificate that is presented to it.
use std::sync::{Arc, LazyLock};

use proconsul_tls::{
    internal::{Pool, ServerVerifier, TargetVerifier},
    provider,
};
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, InconsistentKeys, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};

/// Verifies with the roots of this machine, which are read at the first handshake that needs them.
static SYSTEM: LazyLock<ServerVerifier> =
    LazyLock::new(|| system_roots().map_or(ServerVerifier::NoRoots, ServerVerifier::ChainAndName));

/// Settings of HTTPS.
#[derive(Default)]
pub struct Tls {
    /// Accepted certificates.
    pub trust: Trust,
    /// Name that the server's certificate must have, in place of the URL's host.
    pub server_name: Option<String>,
    /// Certificate for a server that requests one.
    pub identity: Option<Identity>,
}

impl Tls {
    pub(super) fn into_config(self) -> Result<ClientConfig, String> {
        let parse = |name: String| {
            ServerName::try_from(name.clone()).map_err(|_| format!("the TLS server name {name:?} is no host name"))
        };
        let name = self.server_name.map(parse).transpose()?;
        let verifier: Arc<dyn ServerCertVerifier> = match self.trust {
            Trust::System => Arc::new(NamedVerifier { given: None, name }),
            Trust::Given(pool) => Arc::new(NamedVerifier { given: Some(ServerVerifier::ChainAndName(pool)), name }),
            Trust::Any => Arc::new(TargetVerifier::Skip),
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(provider())).with_safe_default_protocol_versions();
        let builder =
            builder.map_err(|cause| cause.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(match self.identity {
            Some(Identity(key)) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        })
    }
}

/// Accepted certificates. Go's rules apply, so a server's certificate may have `CA:TRUE`, or be one of the roots itself.
#[derive(Default)]
pub enum Trust {
    /// Certificates that lead to a root of this machine. The process reads these roots once.
    #[default]
    System,
    /// Certificates that lead to one of these roots.
    Given(Pool),
    /// Every certificate.
    Any,
}

impl Trust {
    /// Trusts these roots and no others; `None` if none can be read.
    pub fn of(roots: Vec<CertificateDer<'static>>) -> Option<Self> {
        Pool::new(roots).ok().map(Self::Given)
    }

    /// Trusts the certificates of a PEM text and no others; `None` if it has none.
    pub fn from_pem(text: &str) -> Option<Self> {
        Self::of(certificates(text.as_bytes()))
    }

    /// Trusts the roots that this machine has now. It blocks.
    pub fn read_system() -> Self {
        system_roots().map_or(Self::System, Self::Given)
    }
}

/// A client certificate with its key.
pub struct Identity(CertifiedKey);

impl Identity {
    /// Reads a chain and its key.
    ///
    /// # Errors
    /// One of them is missing or unusable, or they do not match. The error never quotes the key.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, &'static str> {
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| "there is no private key in PEM")?;
        let key = provider().key_provider.load_private_key(key);
        let pair = CertifiedKey::new(certificates(chain), key.map_err(|_| "the key's type or size is not supported")?);
        match pair.keys_match() {
            Err(Error::NoCertificatesPresented) => Err("there is no certificate in PEM"),
            Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
                Err("the key does not match the certificate")
            }
            // rustls cannot parse some certificates that Go servers accept, such as those of X.509 version 1. The server decides.
            _ => Ok(Self(pair)),
        }
    }
}

/// Returns the certificates of a PEM text. As in Go, other content and damaged blocks are skipped.
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    let text = String::from_utf8_lossy(pem);
    let blocks = text.split_inclusive("-----END CERTIFICATE-----");
    blocks.filter_map(|block| CertificateDer::from_pem_slice(block.as_bytes()).ok()).collect()
}

fn system_roots() -> Option<Pool> {
    Pool::new(rustls_native_certs::load_native_certs().certs).ok()
}

/// Verifies a certificate for the configured name, or else for the dialled host.
#[derive(Debug)]
struct NamedVerifier {
    /// `None`: [`SYSTEM`].
    given: Option<ServerVerifier>,
    name: Option<ServerName<'static>>,
}

impl ServerCertVerifier for NamedVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verifier = self.given.as_ref().unwrap_or_else(|| LazyLock::force(&SYSTEM));
        verifier.verify_server_cert(leaf, chain, self.name.as_ref().unwrap_or(host), ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        proconsul_tls::internal::proves_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        proconsul_tls::internal::proves_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
