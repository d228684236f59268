//! Configurations of rustls, with certificates in memory.
use std::sync::LazyLock;

use proconsul_mux::{
    Dialler, Match,
    rustls::{
        ClientConfig, RootCertStore, ServerConfig,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::WebPkiClientVerifier,
    },
    tls::create::{self, CaRequest, CertRequest, Kind, Pair},
};

pub(crate) struct Certs {
    pub(crate) ca: Pair,
    pub(crate) leaf: Pair,
}

pub(crate) static CERTS: LazyLock<Certs> = LazyLock::new(|| {
    let ca = create::ca(&CaRequest::default()).unwrap();
    let request = CertRequest { kind: Kind::Server { node: None }, ..CertRequest::default() };
    Certs { leaf: create::cert(&request, &ca.cert_pem, &ca.key_pem).unwrap(), ca }
});

pub(crate) fn roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(CERTS.ca.cert_pem.as_bytes()).unwrap()).unwrap();
    roots
}

/// A client may present a certificate.
pub(crate) fn server_config() -> ServerConfig {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots().into(), default_provider().into())
        .allow_unauthenticated()
        .build()
        .unwrap();
    let chain = vec![CertificateDer::from_pem_slice(CERTS.leaf.cert_pem.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(CERTS.leaf.key_pem.as_bytes()).unwrap();
    ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .unwrap()
}

pub(crate) fn client_config() -> ClientConfig {
    ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots())
        .with_no_client_auth()
}

pub(crate) fn over_tls(route: Match) -> Dialler {
    Dialler::new(route).tls(client_config(), "localhost".try_into().unwrap())
}
