//! rustls configurations for mTLS in the mesh. Each handshake uses the service's current certificate and the current CA roots, so a renewal
//! needs no new configuration and closes no connection.
//!
//! Sessions are never resumed: a resumed session would skip the check against the current roots.
use std::{fmt, sync::Arc, time::UNIX_EPOCH};

use proconsul_rpc::{BuildError, Certificates, internal::CertificatesExt};
use proconsul_tls::{
    internal::{Usage, VerifiedPeer, proves_tls12, proves_tls13},
    provider,
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError, ServerConfig,
    SignatureScheme,
    client::{
        ResolvesClientCert, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ClientHello, NoServerSessionStorage, ResolvesServerCert,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::CertifiedKey,
};

use super::{Identity, Roots, ServiceId};

/// A service in a datacenter, as its certificates name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ServiceName {
    pub(crate) name: String,
    pub(crate) datacenter: String,
}

/// Builds the TLS configurations for a service's outgoing connections.
pub(crate) struct ClientTls {
    own: Arc<Identity>,
    /// The template for each connection's configuration. Its verifier rejects every server, and is replaced with a verifier for the
    /// expected services.
    base: ClientConfig,
}

impl ClientTls {
    pub(crate) fn new(own: &Arc<Identity>) -> Result<Self, BuildError> {
        let mut base = ClientConfig::builder_with_provider(provider().clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| BuildError::Certificates(error.into()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ExpectedService { own: Arc::clone(own), one_of: Vec::new() }))
            .with_client_cert_resolver(own.clone());
        base.resumption = Resumption::disabled();
        Ok(Self { own: Arc::clone(own), base })
    }

    /// Returns a configuration that accepts only the certificates of these services.
    pub(crate) fn accepting(&self, one_of: Vec<ServiceName>) -> ClientConfig {
        let mut config = self.base.clone();
        config.dangerous().set_certificate_verifier(Arc::new(ExpectedService { own: Arc::clone(&self.own), one_of }));
        config
    }
}

impl Identity {
    /// Returns the TLS settings for a server that accepts a client certificate from any service in the mesh's trust domain. Calls are
    /// authorized later, by intentions.
    ///
    /// Handshakes fail while `is_open` returns false.
    pub(crate) fn for_server(
        self: Arc<Self>,
        is_open: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<Certificates, BuildError> {
        let mut config = ServerConfig::builder_with_provider(provider().clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| BuildError::Certificates(error.into()))?
            .with_client_cert_verifier(self.clone())
            .with_cert_resolver(Arc::new(ServerLeaf { own: Arc::clone(&self), is_open: Box::new(is_open) }));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Certificates::rustls_server(config).recheck_with(move |caller| self.recheck(caller, Usage::Client)))
    }

    /// Verifies the peer of an open connection against the current roots.
    ///
    /// The peer's certificate counts as expired only if this service's own certificate was issued after that expiry. Such a renewal proves
    /// that the CA works, so the peer could have renewed too. While the CA is down, nothing is renewed, and open connections stay usable.
    pub(crate) fn recheck(&self, peer: &VerifiedPeer, usage: Usage) -> Result<(), Error> {
        let (leaf, intermediates) = peer.chain().split_first().ok_or(Error::NoCertificatesPresented)?;
        let renewed = self.leaf.borrow().issued.duration_since(UNIX_EPOCH).unwrap_or_default();
        self.verify(leaf, intermediates, usage, UnixTime::since_unix_epoch(renewed).max(peer.verified_at())).map(drop)
    }

    /// Verifies that a peer's chain leads to a current root, and belongs to a service of the trust domain.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<ServiceId, Error> {
        let Roots { pool, trust_domain } = self.roots.borrow().clone();
        pool.verify(leaf, intermediates, usage, now).map_err(|error| match error {
            // Replace the error, because its usual remedy, which is to configure a CA file, does not apply in the mesh.
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
                refused(format!("no root of the trust domain {trust_domain:?} has signed it"))
            }
            error => error,
        })?;
        let id = ServiceId::of(leaf).ok_or_else(|| refused("it does not have the SPIFFE ID of one service".into()))?;
        if !id.trust_domain.eq_ignore_ascii_case(&trust_domain) {
            return Err(refused(format!("it is of the trust domain {:?}, not {trust_domain:?}", id.trust_domain)));
        }
        Ok(id)
    }
}

fn refused(cause: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(std::io::Error::other(cause)))).into()
}

struct ServerLeaf {
    own: Arc<Identity>,
    is_open: Box<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for ServerLeaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.own.fmt(f)
    }
}

impl ResolvesServerCert for ServerLeaf {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        (self.is_open)().then(|| Arc::clone(&self.own.leaf.borrow().pair))
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.leaf.borrow().pair))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Generates the signature methods that rustls's client and server verifier traits have in common. They check that the peer owns the
/// private key of its certificate.
macro_rules! verify_signatures {
    () => {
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
    };
}

impl ClientCertVerifier for Identity {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, Usage::Client, now).map(|_| ClientCertVerified::assertion())
    }

    verify_signatures!();
}

/// A verifier that accepts a server certificate only if it identifies one of the services in `one_of`.
///
/// These are the services under which Consul's catalog lists the dialled address. If the address has just been removed, the list is empty,
/// and every certificate is rejected.
#[derive(Debug)]
struct ExpectedService {
    own: Arc<Identity>,
    one_of: Vec<ServiceName>,
}

impl ServerCertVerifier for ExpectedService {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let ServiceId { name, datacenter, .. } = self.own.verify(leaf, intermediates, Usage::Server, now)?;
        if !self.one_of.iter().any(|it| it.name == name && it.datacenter.eq_ignore_ascii_case(&datacenter)) {
            let expected = self.one_of.first().map_or_else(
                || "a listed instance".to_owned(),
                |expected| format!("{:?} in {:?}", expected.name, expected.datacenter),
            );
            return Err(refused(format!("it is of the service {name:?} in {datacenter:?}, not of {expected}")));
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

#[cfg(test)]
mod tests {
    use proconsul_tls::internal::Pool;
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
    use tokio::sync::watch;

    use super::{super::Leaf, *};

    const BILLING: &str = "spiffe://a.consul/ns/default/dc/dc1/svc/billing";

    fn new_root() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    #[test]
    fn only_one_service_id_of_the_trust_domain_under_a_current_root_is_accepted() {
        let root = new_root();
        let key = KeyPair::generate().unwrap();
        let issue = |uris: &[&str]| {
            // Every test certificate also carries the expected SPIFFE ID as a DNS name, which the verifiers must ignore.
            let mut params = CertificateParams::new([BILLING.to_owned()]).unwrap();
            params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
            params.signed_by(&key, &root).unwrap()
        };
        let roots_of =
            |pem: String| Roots { pool: Pool::from_pem(pem.as_bytes()).unwrap(), trust_domain: "a.consul".into() };
        let (rotation, roots) = watch::channel(roots_of(root.pem()));
        let (_, leaf) = watch::channel(Leaf::from_pem(&issue(&[BILLING]).pem(), &key.serialize_pem()).unwrap());
        let own = Arc::new(Identity { service: "billing".into(), leaf, roots, _warnings: Default::default() });
        let one_of = vec![ServiceName { name: "billing".into(), datacenter: "dc1".into() }];
        let client = ExpectedService { own: Arc::clone(&own), one_of };
        let as_caller_and_as_billing = |uris: &[&str]| {
            let leaf = issue(uris);
            let as_billing =
                client.verify_server_cert(leaf.der(), &[], &"billing".try_into().unwrap(), &[], UnixTime::now());
            (own.verify_client_cert(leaf.der(), &[], UnixTime::now()).is_ok(), as_billing.is_ok())
        };

        assert_eq!(as_caller_and_as_billing(&[BILLING]), (true, true));
        for (part, other, may_call) in [
            ("billing", "billing2", true),
            ("billing", "Billing", true),
            ("dc1", "dc2", true),
            ("a.consul", "b.consul", false),
            ("default", "other", false),
            ("/ns", "/ap/other/ns", false),
            ("ns/default/dc/dc1/svc", "agent/client/dc/dc1/id", false),
            ("ns/default/dc/dc1/svc/billing", "gateway/mesh/dc/dc1", false),
        ] {
            assert_eq!(as_caller_and_as_billing(&[&BILLING.replace(part, other)]), (may_call, false), "{other}");
        }
        assert_eq!(as_caller_and_as_billing(&[]), (false, false));
        assert_eq!(as_caller_and_as_billing(&[BILLING, &BILLING.replace("billing", "shop")]), (false, false));
        rotation.send_replace(roots_of(new_root().pem()));
        assert_eq!(as_caller_and_as_billing(&[BILLING]), (false, false));
    }
}
