//! Requests, certificates, keys and names of the service mesh.
use std::sync::LazyLock;

use proconsul_ca::{Certificate, Csr, KeyKind, PrivateKey, Signer, SpiffeId, Terms};

const TERMS: Terms = Terms { serial: 1, not_before: 0, not_after: 1 };

static ROOT: LazyLock<Signer> = LazyLock::new(|| {
    PrivateKey::generate(KeyKind::P256).and_then(|key| Signer::new_root(key, "a.consul", TERMS)).expect("a root")
});

/// Reads the input as a SPIFFE ID, as PEM and as DER. All that is accepted can be signed, and keeps its names.
pub fn mesh_certificate(data: &[u8]) {
    if let Ok(id) = SpiffeId::parse(&String::from_utf8_lossy(data)) {
        assert_eq!(SpiffeId::parse(&id.to_string()), Ok(id));
    }
    as_pem(data);
    for label in ["CERTIFICATE REQUEST", "CERTIFICATE", "PRIVATE KEY"] {
        as_pem(pem::encode(&pem::Pem::new(label, data)).as_bytes());
    }
}

fn as_pem(text: &[u8]) {
    let uris =
        |signed: Result<String, _>| signed.and_then(|pem| Certificate::parse(pem.as_bytes())).map(|it| it.names.uris);
    if let Ok(csr) = Csr::parse(text)
        && let Ok(verified) = csr.clone().verify()
    {
        assert_eq!(uris(ROOT.leaf(&verified, TERMS)), Ok(csr.names.uris));
    }
    if let Ok(certificate) = Certificate::parse(text) {
        assert_eq!(uris(ROOT.cross_sign(&certificate, TERMS)), Ok(certificate.names.uris));
    }
    if let Ok(key) = PrivateKey::parse(text) {
        assert!(key.reveal_pem().is_ok());
    }
}
