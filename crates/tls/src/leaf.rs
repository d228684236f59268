//! Rewrites leaf certificates that Go accepts and webpki refuses.
//!
//! `openssl x509 -req` without a file of extensions makes certificates of X.509 version 1, and the certificates of some servers
//! could be CAs. webpki refuses both, whoever signed them. Such a leaf is passed to it in another form: as version 3, and without
//! the mark of a CA. The signature is checked over the original bytes. webpki still checks chain, dates, usages and names.
use std::fmt;

use rustls_pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

use crate::der::{INTEGER, SEQUENCE, take, value};

/// `[0] INTEGER 2`: version 3.
const VERSION_3: &[u8] = &[0xa0, 3, INTEGER, 1, 2];
/// Tag of the extensions.
const EXTENSIONS: u8 = 0xa3;
/// `basicConstraints`, with tag and length.
const BASIC_CONSTRAINTS: &[u8] = &[0x06, 3, 0x55, 0x1d, 0x13];

/// A leaf in a form that webpki accepts.
pub(crate) struct Leaf<'a> {
    pub(crate) der: CertificateDer<'a>,
    /// The signed part as webpki sees it and the original, where they differ.
    rewritten: Option<Rewritten<'a>>,
}

struct Rewritten<'a> {
    shown: Vec<u8>,
    signed: &'a [u8],
}

impl<'a> Leaf<'a> {
    /// Wraps a leaf. A version 1 leaf becomes a version 3 leaf without extensions; any other leaf stays as it is.
    pub(crate) fn new(der: &'a CertificateDer<'_>) -> Self {
        let version_1 = |fields: &[u8]| (fields.first() == Some(&INTEGER)).then(|| [VERSION_3, fields].concat());
        rewrite(der, version_1).unwrap_or_else(|| Self { der: CertificateDer::from(&**der), rewritten: None })
    }

    /// Wraps a leaf that could be a CA as one that could not; `None` for others.
    pub(crate) fn not_a_ca(der: &'a CertificateDer<'_>) -> Option<Self> {
        rewrite(der, without_basic_constraints)
    }

    /// Wraps signature algorithms so that they check the original bytes.
    pub(crate) fn signatures(
        &'a self,
        all: &'a [&'static dyn SignatureVerificationAlgorithm],
    ) -> Vec<OriginalBytes<'a>> {
        all.iter().map(|algorithm| OriginalBytes { algorithm: *algorithm, leaf: self.rewritten.as_ref() }).collect()
    }
}

/// Changes the fields of a certificate. Input that is no certificate in DER gives `None` and is left for webpki to refuse.
fn rewrite<'a>(der: &'a [u8], change: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Option<Leaf<'a>> {
    let (certificate, behind) = take(SEQUENCE, der)?;
    let (fields, signature) = take(SEQUENCE, certificate)?;
    let shown = value(SEQUENCE, &change(fields)?);
    let signed = certificate.strip_suffix(signature)?;
    let is_der = behind.is_empty() && value(SEQUENCE, certificate).len() == der.len();
    is_der.then(|| Leaf {
        der: value(SEQUENCE, &[&shown, signature].concat()).into(),
        rewritten: Some(Rewritten { shown, signed }),
    })
}

/// Returns the fields of a certificate without the extension `basicConstraints`; `None` if it has no extensions.
fn without_basic_constraints(fields: &[u8]) -> Option<Vec<u8>> {
    let mut rest = fields;
    while let Some(tag) = rest.first() {
        let (content, behind) = take(*tag, rest)?;
        if *tag != EXTENSIONS {
            rest = behind;
            continue;
        }
        let (mut extensions, _) = take(SEQUENCE, content)?;
        let (before, mut kept) = (fields.strip_suffix(rest)?, Vec::new());
        while !extensions.is_empty() {
            let (extension, behind) = take(SEQUENCE, extensions)?;
            if !extension.starts_with(BASIC_CONSTRAINTS) {
                kept.extend_from_slice(extensions.strip_suffix(behind)?);
            }
            extensions = behind;
        }
        return Some([before, &value(EXTENSIONS, &value(SEQUENCE, &kept))].concat());
    }
    None
}

/// A signature algorithm that checks the original bytes of a rewritten leaf.
pub(crate) struct OriginalBytes<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    leaf: Option<&'a Rewritten<'a>>,
}

impl fmt::Debug for OriginalBytes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.algorithm.fmt(f)
    }
}

impl SignatureVerificationAlgorithm for OriginalBytes<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let signed = self.leaf.filter(|leaf| leaf.shown == message).map_or(message, |leaf| leaf.signed);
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
