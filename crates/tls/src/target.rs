//! Verifies the targets of health checks and watch handlers, which are third-party servers. None of a node's own ports
//! uses this module.
use rustls::{
    DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::{
    PeerCertificate,
    pool::{Pool, covers},
    verify::{ServerVerifier, proves_tls12, proves_tls13, refused},
};

/// Verifies the certificate of a third-party server, such as the target of an HTTPS health check, where [`ServerVerifier`] would be
/// stricter than Go.
#[derive(Debug)]
#[non_exhaustive]
pub enum TargetVerifier {
    /// Accepts any server certificate, for the setting `tls_skip_verify`.
    ///
    /// The handshake's signature is not checked either. It proves only that the server has the key of a certificate that anyone could have
    /// made, and rustls cannot check it for small RSA keys or for SHA-1.
    Skip,
    /// Requires a certificate from one of the pool's CAs that covers the given name. It is for names that rustls does
    /// not accept as a server name, such as `*.example.com`.
    ChainAndText(Pool, String),
}

impl ServerCertVerifier for TargetVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _dialled: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Self::ChainAndText(pool, name) = self {
            pool.verify(leaf, intermediates, crate::limits::Usage::Server, now)?;
            if !covers(leaf, name) {
                let names = PeerCertificate::parse(leaf).map(|facts| facts.names).unwrap_or_default();
                return Err(refused(format!("it is not valid for {name:?}, but for {names:?}")));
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
        match self {
            Self::Skip => Ok(HandshakeSignatureValid::assertion()),
            Self::ChainAndText(..) => proves_tls12(message, leaf, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self {
            Self::Skip => Ok(HandshakeSignatureValid::assertion()),
            Self::ChainAndText(..) => proves_tls13(message, leaf, signed),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = ServerVerifier::AcceptAny.supported_verify_schemes();
        if matches!(self, Self::Skip) {
            schemes.extend([SignatureScheme::RSA_PKCS1_SHA1, SignatureScheme::ECDSA_SHA1_Legacy]);
        }
        schemes
    }
}
