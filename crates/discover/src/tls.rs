//! The certificates that a server may present, and the certificate that a lookup presents.
use std::sync::{Arc, LazyLock};

use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature},
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject};

use crate::{Error, Result};

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(aws_lc_rs::default_provider()));

/// Roots of this machine, read at the first handshake that needs them.
static SYSTEM_ROOTS: LazyLock<RootCertStore> = LazyLock::new(|| store(rustls_native_certs::load_native_certs().certs));

/// TLS settings of a lookup. By default, the machine's roots are trusted.
#[derive(Default)]
pub(crate) struct Tls {
    /// CAs in place of the machine's roots, as PEM.
    pub(crate) roots: Option<String>,
    /// Name that the server's certificate must have, in place of the URL's host.
    pub(crate) server_name: Option<String>,
    /// A kubeconfig's `insecure-skip-tls-verify`.
    pub(crate) skips_verification: bool,
    /// Client certificate and its key, as PEM.
    pub(crate) identity: Option<(String, String)>,
}

impl Tls {
    pub(crate) fn into_config(self) -> Result<ClientConfig> {
        let roots = self.roots.as_deref().map(certificates).map(store);
        if roots.as_ref().is_some_and(RootCertStore::is_empty) {
            return Err(Error::new("the configured CA has no certificate in PEM"));
        }
        let name = self.server_name.map(ServerName::try_from).transpose();
        let name = name.map_err(|_| Error::new("the configured TLS server name is invalid"))?;
        let verifier = Arc::new(Verifier { roots, name, skips_verification: self.skips_verification });
        let unusable = |cause: rustls::Error| Error::new(format!("the TLS settings cannot be used: {cause}"));
        let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER)).with_safe_default_protocol_versions();
        let builder = builder.map_err(unusable)?.dangerous().with_custom_certificate_verifier(verifier);
        let Some((chain, key)) = self.identity else { return Ok(builder.with_no_client_auth()) };
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes());
        let key = key.map_err(|_| Error::new("the client's key is no private key in PEM"))?;
        builder.with_client_auth_cert(certificates(&chain), key).map_err(unusable)
    }
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(std::result::Result::ok).collect()
}

fn store(certificates: Vec<CertificateDer<'static>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    roots
}

#[derive(Debug)]
struct Verifier {
    roots: Option<RootCertStore>,
    name: Option<ServerName<'static>>,
    skips_verification: bool,
}

type Verified<T> = std::result::Result<T, rustls::Error>;

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Verified<ServerCertVerified> {
        if !self.skips_verification {
            let leaf = ParsedCertificate::try_from(leaf)?;
            let roots = match &self.roots {
                Some(roots) => roots,
                None => &SYSTEM_ROOTS,
            };
            let algorithms = PROVIDER.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, chain, now, algorithms)?;
            verify_server_name(&leaf, self.name.as_ref().unwrap_or(name))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        verify_tls12_signature(message, leaf, signed, &PROVIDER.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        verify_tls13_signature(message, leaf, signed, &PROVIDER.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}
