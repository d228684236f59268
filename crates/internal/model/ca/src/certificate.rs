//! A parsed X.509 certificate: its fields, its fingerprint, and the verification of its signature.
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension, prelude::FromDer};

use crate::{
    Error, KeyKind, Names, Terms,
    extension::Extension,
    public_key::{PublicKey, Signed},
    signer::Subject,
    text::{self, whole},
};

/// Parsed certificate.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// Validity, and the lowest 64 bits of the serial number.
    pub terms: Terms,
    /// Subject alternative names.
    pub names: Names,
    pub(crate) subject: Subject,
    /// Subject key identifier; empty if it has none.
    pub(crate) key_id: Vec<u8>,
    pub(crate) is_ca: bool,
    key: PublicKey,
    issuer: Vec<u8>,
    /// Serial number without leading zeros.
    serial: Vec<u8>,
    signed: Signed,
    der: Vec<u8>,
}

impl Certificate {
    /// Reads the first PEM block.
    ///
    /// # Errors
    /// The block is no well-formed certificate.
    pub fn parse(pem: &[u8]) -> Result<Self, Error> {
        Self::from_der(&text::decode(text::CERTIFICATE, pem)?)
    }

    fn from_der(der: &[u8]) -> Result<Self, Error> {
        let Ok(([], parsed)) = X509Certificate::from_der(der) else { return Err(Error::Malformed("certificate")) };
        let key_id = parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        let may_sign = parsed.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        Ok(Self {
            terms: Terms {
                serial: parsed.raw_serial().iter().fold(0, |low, byte| (low << 8) | u64::from(*byte)),
                not_before: parsed.validity.not_before.timestamp(),
                not_after: parsed.validity.not_after.timestamp(),
            },
            names: Names::read(parsed.extensions())?,
            subject: Subject {
                name: whole(parsed.subject.as_raw())?,
                key: whole(parsed.subject_pki.raw)?,
                extensions: parsed.extensions().iter().filter_map(Extension::of_subject).collect(),
            },
            key_id: key_id.unwrap_or_default(),
            is_ca: parsed.is_ca() && may_sign,
            key: PublicKey::new(&parsed.subject_pki)?,
            issuer: parsed.issuer.as_raw().to_vec(),
            serial: parsed.raw_serial().iter().copied().skip_while(|byte| *byte == 0).collect(),
            signed: Signed::new(
                parsed.tbs_certificate.as_ref(),
                &parsed.signature_algorithm,
                &parsed.signature_value.data,
            ),
            der: der.to_vec(),
        })
    }

    /// Returns the certificate as PEM.
    pub fn to_pem(&self) -> String {
        text::encode(text::CERTIFICATE, self.der.clone())
    }

    /// Returns the SHA-1 fingerprint, which is Consul's `ID` of a root.
    pub fn fingerprint(&self) -> String {
        text::hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, &self.der).as_ref())
    }

    /// Returns the whole serial number, in the form of [`serial_text`](crate::serial_text).
    pub fn serial_text(&self) -> String {
        text::hex(&self.serial)
    }

    /// Returns the subject key identifier, which is Consul's `SigningKeyID`; empty if it has none.
    pub fn key_id(&self) -> String {
        text::hex(&self.key_id)
    }

    /// Returns the kind of the subject's key.
    ///
    /// # Errors
    /// The kind is not supported.
    pub fn key_kind(&self) -> Result<KeyKind, Error> {
        self.key.kind.clone()
    }

    /// True if one of the CAs in a PEM text has signed this certificate. Dates and constraints are not checked.
    pub fn is_signed_by(&self, cas: &[u8]) -> bool {
        let blocks = text::all_blocks(cas).unwrap_or_default();
        let mut cas = blocks.iter().filter_map(|block| Self::from_der(block.contents()).ok());
        cas.any(|ca| ca.is_ca && ca.subject.name == self.issuer && ca.key.verify(&self.signed).is_ok())
    }
}
