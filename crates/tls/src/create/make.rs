//! Creates CAs and certificates: validates the requested names and dates, and has `proconsul-ca` encode and sign the certificate.
use std::{
    net::Ipv4Addr,
    ops::RangeInclusive,
    time::{Duration, SystemTime},
};

use proconsul_ca::{
    KeyKind, Names, PrivateKey,
    agent::{Draft, Holder, Issuer},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate};

use super::{CaRequest, CertRequest, CreateError, Kind, Pair, keys};
use crate::{
    error_text::in_words,
    explain::{DAMAGED, Wanted, unusable_key, why_none},
    files::CERTIFICATE,
    internal::names,
    limits::Usage,
    pair::read_key,
    pem::Pem,
    pool::{Pool, has_name},
    provider::provider,
};

/// Creates a CA: EC P-256, self-signed.
///
/// # Errors
/// [`CreateError`]: a name that is not valid in a certificate, or too many days.
pub fn ca(request: &CaRequest) -> Result<Pair, CreateError> {
    let key = PrivateKey::generate(KeyKind::P256).map_err(failed)?;
    let serial = serial()?;
    let validity = validity(request.now, if request.days == 0 { 365 } else { request.days })?;
    let default_name = || format!("Consul Agent CA {serial}");
    let common_name = request.common_name.clone().filter(|name| !name.is_empty()).unwrap_or_else(default_name);
    let names = match request.cluster_id.as_ref().filter(|id| !id.is_empty()) {
        Some(id) => Names::of_uri(ascii(format!("spiffe://{id}.{}", request.domain).to_lowercase())?),
        None => Names::default(),
    };
    let mut permitted = Vec::new();
    if request.name_constraint {
        let domains = request.constraints.iter().cloned().chain([request.domain.clone(), "localhost".into()]);
        permitted = domains.map(ascii).collect::<Result<_, _>>()?;
    }
    let draft = Draft { serial, validity, common_name: &common_name, names, key: &key };
    Ok(Pair { cert_pem: draft.self_signed_ca(&permitted).map_err(failed)?, key_pem: key_pem(&key)? })
}

/// Creates a certificate signed by a CA, which is given as the PEM texts of its two files, and verifies it as a peer would.
///
/// # Errors
/// [`CreateError`]: an invalid CA or the key of another CA, names that are not valid in a certificate or that the CA may not sign.
pub fn cert(request: &CertRequest, ca_pem: &str, ca_key_pem: &str) -> Result<Pair, CreateError> {
    let ca = Pem::read(ca_pem.as_bytes());
    let block = ca.blocks.iter().find(|block| block.label == CERTIFICATE);
    let missing = || CreateError::Ca(why_none(ca_pem.as_bytes(), &ca, Wanted::Certificate));
    let ca_der = &block.ok_or_else(missing)?.der;
    let (_, ca) = X509Certificate::from_der(ca_der).map_err(|_| CreateError::Ca(DAMAGED.into()))?;
    let ca_key = signing_key(ca_key_pem, ca_der)?;
    if ca_key.public_info().map_err(failed)? != ca.public_key().raw {
        return Err(CreateError::NotTheCasKey);
    }
    let key = PrivateKey::generate(KeyKind::P256).map_err(failed)?;
    let name = request.name();
    let draft = Draft {
        serial: serial()?,
        validity: validity(request.now, request.days)?,
        common_name: &name,
        names: alternative_names(request)?,
        key: &key,
    };
    let holder = match request.kind {
        Kind::Server { .. } => Holder::Server,
        Kind::Client => Holder::Client,
        Kind::Cli => Holder::Cli,
    };
    let issuer = Issuer { name: ca.subject().as_raw(), key_id: key_id(&ca), key: &ca_key };
    let cert_pem = draft.leaf(holder, issuer).map_err(failed)?;
    let leaf = CertificateDer::from_pem_slice(cert_pem.as_bytes()).map_err(failed)?;
    check(ca_pem, &leaf, &name, request.now)?;
    Ok(Pair { cert_pem, key_pem: key_pem(&key)? })
}

fn failed(error: impl std::error::Error) -> CreateError {
    CreateError::Failed(error.to_string())
}

/// Returns the first and last second of validity, in Unix time. A certificate's dates end with the year 9999.
fn validity(now: SystemTime, days: u32) -> Result<RangeInclusive<i64>, CreateError> {
    let unix_secs = |moment: SystemTime| {
        let secs = i64::try_from(moment.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs()).ok()?;
        OffsetDateTime::from_unix_timestamp(secs).is_ok().then_some(secs)
    };
    let end = now.checked_add(Duration::from_secs(u64::from(days) * 24 * 60 * 60));
    let (first, last) = unix_secs(now).zip(end.and_then(unix_secs)).ok_or(CreateError::Days(days))?;
    Ok(first..=last)
}

/// Returns 128 random bits.
fn serial() -> Result<u128, CreateError> {
    let mut serial = [0; 16];
    let random = provider().secure_random.fill(&mut serial);
    random.map_err(|_| CreateError::Failed("the system gives no random bytes".into()))?;
    Ok(u128::from_be_bytes(serial))
}

/// Checks that a DNS name or URI is ASCII, as X.509 requires.
fn ascii(name: String) -> Result<String, CreateError> {
    if name.is_ascii() { Ok(name) } else { Err(CreateError::Name(name)) }
}

fn alternative_names(request: &CertRequest) -> Result<Names, CreateError> {
    let given = request.dns_names.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    let mut dns: Vec<String> = match request.kind {
        Kind::Cli => Vec::new(),
        _ => given.collect(),
    };
    if let Kind::Server { node: Some(node) } = &request.kind {
        dns.push(names::node_server_name(node, &request.dc, &request.domain));
    }
    dns.extend([request.name(), "localhost".into()]);
    let mut ips = request.addresses.clone();
    if !matches!(request.kind, Kind::Cli) {
        ips.push(Ipv4Addr::LOCALHOST.into());
    }
    Ok(Names { dns: dns.into_iter().map(ascii).collect::<Result<_, _>>()?, ips, ..Names::default() })
}

/// Reads the CA's key. The CA's certificate only serves to explain a failure.
fn signing_key(key_pem: &str, ca: &[u8]) -> Result<PrivateKey, CreateError> {
    let key = read_key(key_pem.as_bytes(), ca).map_err(CreateError::CaKey)?;
    let key = keys::pkcs8(&key).and_then(|key| PrivateKey::from_der(key.secret_pkcs8_der()).ok());
    key.ok_or_else(|| CreateError::CaKey(unusable_key(ca)))
}

/// Returns a certificate's subject key identifier; empty if it has none.
fn key_id<'a>(certificate: &X509Certificate<'a>) -> &'a [u8] {
    let found = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    });
    found.unwrap_or_default()
}

fn check(ca_pem: &str, leaf: &CertificateDer<'_>, name: &str, now: SystemTime) -> Result<(), CreateError> {
    let invalid = |error: rustls::Error| CreateError::Invalid(in_words(&error));
    let pool = Pool::from_pem(ca_pem.as_bytes()).map_err(|fault| CreateError::Ca(fault.to_string()))?;
    let now = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    pool.verify(leaf, &[], Usage::Server, now).map_err(invalid)?;
    let name = ServerName::try_from(name).map_err(|_| CreateError::Name(name.into()))?;
    has_name(leaf, &name).map_err(invalid)
}

/// Encodes a key as Consul does: SEC 1, in a PEM block `EC PRIVATE KEY`.
fn key_pem(key: &PrivateKey) -> Result<String, CreateError> {
    let (private, public) = (key.reveal_pkcs8().map_err(failed)?, key.public_info().map_err(failed)?);
    let sec1 = keys::sec1_of_p256(&private, &public);
    let sec1 = sec1.ok_or_else(|| CreateError::Failed("the new key is no P-256 key".into()))?;
    Ok(keys::pem("EC PRIVATE KEY", &sec1))
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;

    /// `cert` verifies each leaf with webpki before it returns it.
    #[test]
    fn a_ca_with_any_key_that_tls_allows_signs_a_valid_certificate() {
        for algorithm in [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ECDSA_P521_SHA512,
            &rcgen::PKCS_ED25519,
            &rcgen::PKCS_RSA_SHA256,
        ] {
            let key = KeyPair::generate_for(algorithm).unwrap();
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let ca = params.self_signed(&key).unwrap();
            let made = cert(&CertRequest::default(), &ca.pem(), &key.serialize_pem());
            assert!(made.is_ok(), "{algorithm:?}: {made:?}");
        }
    }

    /// OpenSSL made the CA, with the name `DC=com, DC=example, CN=Test CA`.
    #[test]
    fn a_ca_whose_name_repeats_an_attribute_signs_a_valid_certificate() {
        let (ca, key) = (include_str!("repeated-attribute.pem"), include_str!("repeated-attribute-key.pem"));
        let (_, block) = x509_parser::pem::parse_x509_pem(ca.as_bytes()).unwrap();
        let now = block.parse_x509().unwrap().validity().not_before.to_datetime().into();
        cert(&CertRequest { now, ..CertRequest::default() }, ca, key).unwrap();
    }
}
