//! A CA's certificate with its key, and the certificates that it issues.
//!
//! Names and keys are copied as DER, as verifiers compare them byte for byte. rcgen would drop repeated attributes of a name.
use std::ops::RangeInclusive;

use time::OffsetDateTime;
use yasna::{
    Tag,
    models::{GeneralizedTime, UTCTime},
};

use crate::{
    Certificate, Error, Names, PrivateKey, VerifiedCsr,
    extension::{CLIENT_AUTH, EMPTY_NAME, Extension, Role, SERVER_AUTH},
    names::{Attribute, distinguished_name},
    public_key::key_id,
    text,
};

/// Serial number and validity of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Number that no other certificate of the issuer has.
    pub serial: u64,
    /// First second of validity, in Unix time.
    pub not_before: i64,
    /// Last second of validity, in Unix time.
    pub not_after: i64,
}

/// Certificate of a CA with its private key. Its methods return certificates as PEM.
#[derive(Debug)]
pub struct Signer {
    certificate: Certificate,
    key: PrivateKey,
}

impl Signer {
    /// Joins a certificate and its key.
    ///
    /// # Errors
    /// The certificate may not sign others, or is for another key.
    pub fn new(certificate: Certificate, key: PrivateKey) -> Result<Self, Error> {
        if !certificate.is_ca {
            return Err(Error::NotCa);
        }
        if certificate.subject.key != key.public_info()? {
            return Err(Error::OtherKey);
        }
        Ok(Self { certificate, key })
    }

    /// Makes the self-signed root of a trust domain.
    ///
    /// # Errors
    /// The trust domain is no ASCII, or a time lies outside the years 0 to 9999.
    pub fn new_root(key: PrivateKey, trust_domain: &str, terms: Terms) -> Result<Self, Error> {
        let (public, names) = (key.public_info()?, Names::of_uri(format!("spiffe://{trust_domain}")));
        let subject = Subject::new(Role::Root, &root_name(trust_domain)?, &public, &names);
        let pem = Issuer { name: &subject.name, key_id: &key_id(&public), key: &key }.issue(&subject, terms)?;
        Self::new(Certificate::parse(pem.as_bytes())?, key)
    }

    /// Returns the CA's certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the CA's key.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// Signs a leaf for TLS clients and servers. It has the request's key and alternative names, and no subject.
    ///
    /// # Errors
    /// A time lies outside the years 0 to 9999.
    pub fn leaf(&self, VerifiedCsr(csr): &VerifiedCsr, terms: Terms) -> Result<String, Error> {
        self.issuer().issue(&Subject::new(Role::Leaf, EMPTY_NAME, &csr.key.info, &csr.names), terms)
    }

    /// Signs a CA that may sign leaves only.
    ///
    /// # Errors
    /// As [`leaf`](Self::leaf).
    pub fn intermediate(&self, VerifiedCsr(csr): &VerifiedCsr, terms: Terms) -> Result<String, Error> {
        self.issuer().issue(&Subject::new(Role::Intermediate, &csr.subject, &csr.key.info, &csr.names), terms)
    }

    /// Signs another root, so that peers which trust only this one accept the other's leaves.
    ///
    /// # Errors
    /// As [`leaf`](Self::leaf).
    pub fn cross_sign(&self, root: &Certificate, terms: Terms) -> Result<String, Error> {
        self.issuer().issue(&root.subject, terms)
    }

    fn issuer(&self) -> Issuer<'_> {
        Issuer { name: &self.certificate.subject.name, key_id: &self.certificate.key_id, key: &self.key }
    }
}

/// Part of a certificate that does not depend on its issuer. Name and key are DER.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) name: Vec<u8>,
    pub(crate) key: Vec<u8>,
    pub(crate) extensions: Vec<Extension>,
}

impl Subject {
    fn new(role: Role, name: &[u8], key: &[u8], names: &Names) -> Self {
        let extensions = [
            Some(Extension::key_usage(role)),
            (role == Role::Leaf).then(|| Extension::extended_key_usage([CLIENT_AUTH, SERVER_AUTH])),
            Some(Extension::basic_constraints(role)),
            Some(Extension::subject_key_id(&key_id(key))),
            Extension::names(names, name),
        ];
        Self { name: name.to_vec(), key: key.to_vec(), extensions: extensions.into_iter().flatten().collect() }
    }
}

/// The CA that signs a certificate.
#[derive(Clone, Copy, Debug)]
pub struct Issuer<'a> {
    /// Subject of the CA's certificate, as DER.
    pub name: &'a [u8],
    /// Subject key identifier of the CA's certificate; empty if it has none.
    pub key_id: &'a [u8],
    /// The CA's key.
    pub key: &'a PrivateKey,
}

impl Issuer<'_> {
    fn issue(&self, subject: &Subject, terms: Terms) -> Result<String, Error> {
        self.sign(subject, terms.serial.into(), terms.not_before..=terms.not_after)
    }

    /// Signs a `TBSCertificate`: RFC 5280, section 4.1. The validity is in Unix time.
    pub(crate) fn sign(&self, subject: &Subject, serial: u128, validity: RangeInclusive<i64>) -> Result<String, Error> {
        let (from, until) = time(*validity.start()).zip(time(*validity.end())).ok_or(Error::Malformed("validity"))?;
        let authority = (!self.key_id.is_empty()).then(|| Extension::authority_key_id(self.key_id));
        let extensions = subject.extensions.iter().chain(&authority);
        self.key.seal(text::CERTIFICATE, |out| {
            out.next().write_tagged(Tag::context(0), |out| out.write_u8(2)); // version 3
            out.next().write_bigint_bytes(&serial.to_be_bytes(), true);
            self.key.write_algorithm(out.next());
            out.next().write_der(self.name);
            out.next().write_sequence(|out| [from, until].iter().for_each(|time| out.next().write_der(time)));
            out.next().write_der(&subject.name);
            out.next().write_der(&subject.key);
            out.next().write_tagged(Tag::context(3), |out| Extension::write_all(extensions, out));
        })
    }
}

/// Encodes a time: with two digits for the years 1950 to 2049, else with four.
fn time(unix_secs: i64) -> Option<Vec<u8>> {
    let time = OffsetDateTime::from_unix_timestamp(unix_secs).ok()?;
    if let Some(short) = UTCTime::from_datetime_opt(time) {
        return Some(yasna::encode_der(&short));
    }
    GeneralizedTime::from_datetime_opt(time).map(|long| yasna::encode_der(&long))
}

/// Makes a distinguished name in the form of Consul's roots. A random part tells the roots of one trust domain apart.
fn root_name(trust_domain: &str) -> Result<Vec<u8>, Error> {
    let mut random = [0; 4];
    aws_lc_rs::rand::fill(&mut random).map_err(|_| Error::Crypto)?;
    let cluster: String = trust_domain.chars().take_while(char::is_ascii_alphanumeric).take(8).collect();
    let name = format!("pri-{:08x}.consul.ca.{cluster}.consul", u32::from_be_bytes(random));
    Ok(distinguished_name(&[(Attribute::CommonName, &name)]))
}
