//! A certificate chain and the key of its leaf, from PEM.
use std::sync::Arc;

use rustls::{
    Error, InconsistentKeys,
    sign::{CertifiedKey, SigningKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::{
    explain::{DAMAGED, Wanted, is_key, unreadable_key, unusable_key, why_none},
    files::CERTIFICATE,
    pem::Pem,
    presented::Presented,
    provider::provider,
};

/// Why a certificate and a key cannot be used together. The variant says which of them is at fault. Each message starts
/// with the text that Go's `tls.X509KeyPair` reports.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadPair {
    /// The certificate cannot be read.
    #[error("{0}")]
    Certificate(String),
    /// The key cannot be read, or the provider does not support its kind.
    #[error("{0}")]
    Key(String),
    /// The key belongs to another certificate.
    #[error("{0}")]
    Mismatch(String),
}

/// A chain and a key, not yet checked to match.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Clone for Pair {
    fn clone(&self) -> Self {
        Self { chain: self.chain.clone(), key: self.key.clone_key() }
    }
}

impl Pair {
    /// Reads the chain and the key from their PEM texts. [`Pair::certified`] checks that they match.
    ///
    /// # Errors
    /// A text has no usable certificate or key. The message describes what it contains instead.
    pub(crate) fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, BadPair> {
        let certificates = Pem::read(chain);
        let found = certificates.blocks.iter().filter(|block| block.label == CERTIFICATE);
        let found: Vec<CertificateDer<'static>> = found.map(|block| block.der.clone().into()).collect();
        let Some(leaf) = found.first() else {
            return Err(BadPair::Certificate(missing(chain, &certificates, Wanted::Certificate)));
        };
        let key = read_key(key, leaf).map_err(BadPair::Key)?;
        Ok(Self { chain: found, key })
    }

    /// Converts the pair for rustls, and checks that the key is the leaf's.
    ///
    /// # Errors
    /// The key is not the leaf's, or the provider does not support its kind.
    pub(crate) fn certified(&self) -> Result<CertifiedKey, BadPair> {
        let leaf = self.chain.first().map(|leaf| &**leaf).unwrap_or_default();
        let key = provider().key_provider.load_private_key(self.key.clone_key());
        let pair = CertifiedKey::new(self.chain.clone(), key.map_err(|_| BadPair::Key(bad_key(leaf)))?);
        match pair.cert.first().map_or(Ok(()), |leaf| is_key_of(&pair.key, leaf)) {
            // `Unknown` is accepted: it means that the provider cannot derive the public key, so there is nothing to
            // compare.
            Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => Ok(pair),
            Err(Error::InconsistentKeys(_)) => {
                Err(BadPair::Mismatch(format!("tls: private key does not match public key: {}", whose_key(&pair))))
            }
            Err(_) => Err(BadPair::Certificate(format!("x509: malformed certificate: {DAMAGED}"))),
        }
    }
}

/// Reads the key of a certificate from a PEM text.
///
/// # Errors
/// The text has no usable key. The message describes what it contains instead.
pub(crate) fn read_key(text: &[u8], certificate: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let pem = Pem::read(text);
    let Some(block) = pem.blocks.iter().find(|block| is_key(&block.label)) else {
        return Err(missing(text, &pem, Wanted::Key));
    };
    match unreadable_key(block) {
        Some(why) => Err(format!("{BAD_KEY}: {why}")),
        None => PrivateKeyDer::try_from(block.der.clone()).map_err(|_| bad_key(certificate)),
    }
}

/// Go's error text for a key that cannot be used.
const BAD_KEY: &str = "tls: failed to parse private key";

fn bad_key(leaf: &[u8]) -> String {
    format!("{BAD_KEY}: {}", unusable_key(leaf))
}

/// Returns Go's error text for a missing certificate or key, followed by a description of the content.
fn missing(text: &[u8], pem: &Pem, wanted: Wanted) -> String {
    let (input, kind) = match wanted {
        Wanted::Certificate => ("certificate", CERTIFICATE),
        Wanted::Key => ("key", "PRIVATE KEY"),
    };
    let sought = match pem.blocks.is_empty() {
        true => "any PEM data".to_owned(),
        false => format!("PEM block with type ending in {kind:?}"),
    };
    format!("tls: failed to find {sought} in {input} input: {}", why_none(text, pem, wanted))
}

fn is_key_of(key: &Arc<dyn SigningKey>, certificate: &CertificateDer<'_>) -> Result<(), Error> {
    CertifiedKey::new(vec![Presented::key_only(certificate).der.into_owned()], Arc::clone(key)).keys_match()
}

/// Explains a key that does not match the leaf. Its certificate is either later in the chain, or missing.
fn whose_key(pair: &CertifiedKey) -> String {
    match pair.cert.iter().position(|certificate| is_key_of(&pair.key, certificate).is_ok()) {
        Some(at) => format!("its certificate is number {} of the chain, and must be the first", at + 1),
        None => "it is the key of another certificate; name the one that was made with this".into(),
    }
}
