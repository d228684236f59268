//! Rewrites certificates that Go accepts and webpki refuses.
//!
//! Three kinds occur in practice. `openssl x509 -req` without an extensions file creates X.509 version 1 certificates,
//! some servers have a leaf that is marked as a CA, and company CAs mark policy extensions as critical. webpki rejects
//! all three, whoever signed them. So webpki is given a rewritten copy: as version 3, without the CA mark, and with
//! non-critical policy extensions.
//!
//! The signature is still checked over the original bytes. webpki checks the chain, dates, usages and names as usual,
//! and [`crate::policies`] checks the policies.
use std::fmt;

use rustls_pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

use crate::{
    der::{EXTENSIONS, Extension, INTEGER, SEQUENCE, extensions, take, value, values},
    policies,
};

/// `[0] INTEGER 2`: version 3.
const VERSION_3: &[u8] = &[0xa0, 3, INTEGER, 1, 2];
/// Tags of `issuerUniqueID` and `subjectUniqueID`, which Go skips and webpki refuses.
const UNIQUE_IDS: [u8; 2] = [0x81, 0x82];
/// The identifier of `basicConstraints`.
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];

/// A certificate in a form that webpki accepts.
pub(crate) struct Presented<'a> {
    pub(crate) der: CertificateDer<'a>,
    /// The signed part (`TBSCertificate`) in its rewritten and its original form. `None` if nothing was rewritten.
    rewritten: Option<Rewritten<'a>>,
}

struct Rewritten<'a> {
    shown: Vec<u8>,
    signed: &'a [u8],
}

impl<'a> Presented<'a> {
    /// Wraps a leaf. A version 1 leaf becomes a version 3 leaf without extensions.
    pub(crate) fn leaf(der: &'a CertificateDer<'_>) -> Self {
        Self::keeping(der, |_| true)
    }

    /// Prepares an intermediate CA's certificate for webpki. Unlike a leaf, an X.509 version 1 intermediate is not rewritten as version 3,
    /// so webpki rejects it.
    pub(crate) fn intermediate(der: &'a CertificateDer<'_>) -> Self {
        rewrite(der, |fields| with_extensions(fields, |_| true))
    }

    /// Wraps a leaf that is marked as a CA, and removes that mark (`basicConstraints`).
    pub(crate) fn not_a_ca(der: &'a CertificateDer<'_>) -> Self {
        Self::keeping(der, |extension| extension.id != BASIC_CONSTRAINTS)
    }

    /// Wraps a leaf of which only the public key is used. It has no extensions, so it must not be given to the verification of a chain.
    pub(crate) fn key_only(der: &'a CertificateDer<'_>) -> Self {
        Self::keeping(der, |_| false)
    }

    fn keeping(der: &'a [u8], keeps: fn(&Extension<'_>) -> bool) -> Self {
        rewrite(der, |fields| match fields.first() {
            Some(&INTEGER) => Some([VERSION_3, fields].concat()),
            _ => with_extensions(fields, keeps),
        })
    }
}

/// Wraps signature algorithms so that they verify each certificate of `chain` as it was signed, instead of the modified copy that webpki is
/// given.
pub(crate) fn signatures<'a>(
    chain: &'a [&'a Presented<'a>],
    all: &[&'static dyn SignatureVerificationAlgorithm],
) -> Vec<OriginalBytes<'a>> {
    all.iter().map(|algorithm| OriginalBytes { algorithm: *algorithm, chain }).collect()
}

/// Makes a copy of a certificate that webpki accepts, by applying `change` to the fields of its signed part (`TBSCertificate`).
///
/// The original signed bytes are kept for the signature check. Input that is no DER certificate stays as it is, for webpki to refuse.
fn rewrite<'a>(der: &'a [u8], change: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Presented<'a> {
    let changed = || {
        let (certificate, behind) = take(SEQUENCE, der)?;
        let (fields, signature) = take(SEQUENCE, certificate)?;
        let shown = value(SEQUENCE, &change(fields).filter(|changed| changed != fields)?);
        let signed = certificate.strip_suffix(signature)?;
        let is_der = behind.is_empty() && value(SEQUENCE, certificate).len() == der.len();
        is_der.then(|| Presented {
            der: value(SEQUENCE, &[&shown, signature].concat()).into(),
            rewritten: Some(Rewritten { shown, signed }),
        })
    };
    changed().unwrap_or_else(|| Presented { der: der.into(), rewritten: None })
}

/// Returns the fields of a certificate with the extensions that `keeps` accepts, and without unique identifiers.
///
/// A policy extension that is kept loses only its critical flag. This matters because a signature is checked against the first certificate
/// in the chain whose rewritten bytes match. If policies were removed, a forged certificate with other policies could match a genuine one,
/// and borrow its signature.
fn with_extensions(fields: &[u8], keeps: fn(&Extension<'_>) -> bool) -> Option<Vec<u8>> {
    let mut changed = Vec::with_capacity(fields.len());
    for field in values(fields)? {
        if field.tag == EXTENSIONS {
            let mut kept = Vec::new();
            for extension in extensions(field.content)?.into_iter().filter(keeps) {
                match policies::is_enforced(extension.id) {
                    true => kept.extend(extension.not_critical()),
                    false => kept.extend_from_slice(extension.encoded),
                }
            }
            changed.extend(value(EXTENSIONS, &value(SEQUENCE, &kept)));
        } else if !UNIQUE_IDS.contains(&field.tag) {
            changed.extend_from_slice(field.encoded);
        }
    }
    Some(changed)
}

/// A signature algorithm for certificates that were modified so that webpki accepts them. It verifies the signature over the original
/// bytes, which the CA has signed.
pub(crate) struct OriginalBytes<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    chain: &'a [&'a Presented<'a>],
}

impl fmt::Debug for OriginalBytes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.algorithm.fmt(f)
    }
}

impl SignatureVerificationAlgorithm for OriginalBytes<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let mut rewritten = self.chain.iter().filter_map(|certificate| certificate.rewritten.as_ref());
        let signed = rewritten.find(|form| form.shown == message).map_or(message, |form| form.signed);
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }

    fn fips(&self) -> bool {
        self.algorithm.fips()
    }
}
