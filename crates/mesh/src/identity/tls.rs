//! rustls configurations that use the current leaf and roots for each handshake, so that a renewal closes no connection.
//!
//! Sessions are never resumed: a resumed session would skip the check against the current roots.
use std::sync::Arc;

use proconsul_rpc::{BuildError, Certificates};
use proconsul_tls::{Usage, proves_tls12, proves_tls13, provider};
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

impl Identity {
    /// Returns the certificates of a server that accepts every service of the trust domain. Intentions then decide on its calls.
    pub(crate) fn for_server(self: Arc<Self>) -> Result<Certificates, BuildError> {
        let mut config = ServerConfig::builder_with_provider(provider().clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| BuildError::Certificates(error.into()))?
            .with_client_cert_verifier(self.clone())
            .with_cert_resolver(self);
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Certificates::rustls_server(config))
    }

    /// Returns the certificates of a client that accepts only `service`, in `datacenter` or else in this service's datacenter.
    pub(crate) fn for_client(
        self: Arc<Self>,
        service: String,
        datacenter: Option<String>,
    ) -> Result<Certificates, BuildError> {
        let datacenter = datacenter.unwrap_or_else(|| self.leaf.borrow().datacenter.clone());
        let mut config = ClientConfig::builder_with_provider(provider().clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| BuildError::Certificates(error.into()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ExpectedService { own: Arc::clone(&self), service, datacenter }))
            .with_client_cert_resolver(self);
        config.resumption = Resumption::disabled();
        Ok(Certificates::rustls_client(config))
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
            // The usual remedy for this error, a CA file, does not apply.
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

impl ResolvesServerCert for Identity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.leaf.borrow().pair))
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

/// Writes the methods that both of rustls's verifier traits have, by which a peer proves that it has its certificate's key.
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

/// The service that a client has asked for.
#[derive(Debug)]
struct ExpectedService {
    own: Arc<Identity>,
    service: String,
    datacenter: String,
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
        if name != self.service || !datacenter.eq_ignore_ascii_case(&self.datacenter) {
            return Err(refused(format!(
                "it is of the service {name:?} in {datacenter:?}, not of {:?} in {:?}",
                self.service, self.datacenter
            )));
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

#[cfg(test)]
mod tests {
    use proconsul_tls::Pool;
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
            // Every certificate also has the wanted ID as a DNS name.
            let mut params = CertificateParams::new([BILLING.to_owned()]).unwrap();
            params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
            params.signed_by(&key, &root).unwrap()
        };
        let roots_of =
            |pem: String| Roots { pool: Pool::from_pem(pem.as_bytes()).unwrap(), trust_domain: "a.consul".into() };
        let (rotation, roots) = watch::channel(roots_of(root.pem()));
        let (_, leaf) = watch::channel(Leaf::from_pem(&issue(&[BILLING]).pem(), &key.serialize_pem()).unwrap());
        let own = Arc::new(Identity { service: "billing".into(), leaf, roots });
        let client = ExpectedService { own: Arc::clone(&own), service: "billing".into(), datacenter: "dc1".into() };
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
