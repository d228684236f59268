//! Certificates of peers and files.
use std::sync::LazyLock;

use base64::{Engine, prelude::BASE64_STANDARD};
use proconsul_tls::{
    PeerCertificate,
    internal::{Pool, Usage},
};
use rustls_pki_types::{CertificateDer, UnixTime};

/// CA that Consul created. Its private key is not available, so [`SIGNED`] are its only certificates.
const CA: &str = include_str!("../../../crates/tls/tests/golden/ca.pem");
const SIGNED: [&str; 2] = [
    include_str!("../../../crates/tls/tests/golden/server.pem"),
    include_str!("../../../crates/tls/tests/golden/client.pem"),
];

static POOL: LazyLock<Pool> = LazyLock::new(|| Pool::from_pem(CA.as_bytes()).expect("a CA"));

/// Input: a certificate, DER.
///
/// Parsed names and texts are bounded and hold no control characters. The certificate is valid under a CA only if that CA signed it,
/// and a second verification gives the same result. Loading it as a CA itself does not panic.
pub fn certificate(data: &[u8]) {
    proconsul_tls::internal::check_certificate(data);
    if let Ok(facts) = PeerCertificate::parse(data) {
        assert!(facts.names.len() <= PeerCertificate::NAMES_MAX);
        for text in facts.names.iter().chain(&facts.common_name).chain([&facts.issuer, &facts.serial]) {
            assert!(text.len() <= PeerCertificate::TEXT_BYTES_MAX + 10 && !text.contains(char::is_control), "{text:?}");
        }
    }
    let leaf = CertificateDer::from(data);
    for usage in [Usage::Server, Usage::Client] {
        let good = || POOL.verify(&leaf, &[], usage, UnixTime::now());
        let first = good().is_ok();
        assert_eq!(first, good().is_ok());
        assert!(!first || is_from_ca(data), "it is none of the CA's");
    }
    let pem = format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(data));
    if let Ok(pool) = Pool::from_pem(pem.as_bytes()) {
        let _ = pool.verify(&leaf, &[], Usage::Client, UnixTime::now());
    }
}

/// Returns true for the CA and the certificates that it signed.
fn is_from_ca(der: &[u8]) -> bool {
    let is = |pem: &str| {
        let text: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
        BASE64_STANDARD.decode(text).is_ok_and(|known| known == der)
    };
    is(CA) || SIGNED.into_iter().any(is)
}
