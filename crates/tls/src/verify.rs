//! rustls verifiers that check client and server certificates against a [`Pool`] of trusted CAs.
use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{verify_tls12_signature, verify_tls13_signature},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::{
    explain::{USABLE_KEYS, unusable_kind},
    limits::Usage,
    pool::{Pool, has_name},
    presented::Presented,
    provider::provider,
};

/// A rustls verifier that requires a client's certificate to chain to one of the trusted CAs in `pool`.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pool: Pool,
    /// If true, a client without a certificate is accepted too.
    is_optional: bool,
}

/// Verifies a server's certificate. In every case the server must prove that it has the certificate's key.
#[derive(Debug)]
pub enum ServerVerifier {
    /// Accepts every certificate.
    AcceptAny,
    /// Rejects every certificate, because no CA is known.
    NoRoots,
    /// Requires a certificate signed by a CA of the pool. Without `verify_server_hostname`, Consul checks no more.
    Chain(Pool),
    /// Requires a certificate that is signed by a CA of the pool, and has the dialled name.
    ChainAndName(Pool),
}

impl ClientVerifier {
    /// Creates a verifier for rustls.
    pub(crate) fn shared(pool: &Pool, is_optional: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(Self { pool: pool.clone(), is_optional })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.pool.subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.pool.verify(leaf, intermediates, Usage::Client, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        proves_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        proves_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self {
            Self::AcceptAny => {}
            Self::NoRoots => return Err(CertificateError::UnknownIssuer.into()),
            Self::Chain(pool) => pool.verify(leaf, intermediates, Usage::Server, now)?,
            Self::ChainAndName(pool) => {
                pool.verify(leaf, intermediates, Usage::Server, now)?;
                has_name(leaf, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        proves_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        proves_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

/// Checks that a signature of a TLS 1.2 handshake proves possession of `leaf`'s key.
///
/// # Errors
/// [`CertificateError::BadSignature`] if it does not; others if the signature cannot be checked here.
pub fn proves_tls12(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls12_signature(
        message,
        &Presented::key_only(leaf).der,
        signed,
        &provider().signature_verification_algorithms,
    )
    .map_err(|error| with_true_cause(error, leaf))
}

/// Checks that a signature of a TLS 1.3 handshake proves possession of `leaf`'s key.
///
/// # Errors
/// [`CertificateError::BadSignature`] if it does not; others if the signature cannot be checked here.
pub fn proves_tls13(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls13_signature(
        message,
        &Presented::key_only(leaf).der,
        signed,
        &provider().signature_verification_algorithms,
    )
    .map_err(|error| with_true_cause(error, leaf))
}

/// Replaces the error if the leaf's kind of key is unsupported. The provider misreports that as a wrong signature.
fn with_true_cause(error: Error, leaf: &CertificateDer<'_>) -> Error {
    match X509Certificate::from_der(leaf).ok().and_then(|(_, leaf)| unusable_kind(&leaf)) {
        Some(kind) => refused(format!("{kind}; {USABLE_KEYS}")),
        None => error,
    }
}

/// Builds a rustls error that rejects a certificate with the message `cause`, for reasons that rustls has no variant for.
pub(crate) fn refused(cause: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(std::io::Error::other(cause)))).into()
}
