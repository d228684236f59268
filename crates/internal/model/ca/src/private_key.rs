//! Generates, parses and encodes private keys, and signs with them.
use std::fmt;

use aws_lc_rs::{
    encoding::AsDer,
    rand::SystemRandom,
    rsa::KeySize,
    signature::{self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaKeyPair},
};
use yasna::{DERWriter, DERWriterSeq, models::ObjectIdentifier};

use crate::{
    Error, KeyKind,
    public_key::{ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512, RSA_SHA256},
    text,
};

const PKCS8: &str = "PRIVATE KEY";

const ED25519: &[u64] = &[1, 3, 101, 112];

/// Curves, each with the signature algorithm that its keys use and the identifier of that.
const CURVES: [(KeyKind, &EcdsaSigningAlgorithm, &[u64]); 3] = [
    (KeyKind::P256, &signature::ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_SHA256),
    (KeyKind::P384, &signature::ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_SHA384),
    (KeyKind::P521, &signature::ECDSA_P521_SHA512_ASN1_SIGNING, ECDSA_SHA512),
];

const RSA_SIZES: [KeySize; 4] = [KeySize::Rsa2048, KeySize::Rsa3072, KeySize::Rsa4096, KeySize::Rsa8192];

/// Private key.
pub struct PrivateKey(Pair);

enum Pair {
    /// With the identifier of its signature algorithm.
    Ec(EcdsaKeyPair, &'static [u64]),
    Rsa(RsaKeyPair),
    /// Never a key of the mesh: only [`PrivateKey::from_der`] accepts it.
    Ed25519(Ed25519KeyPair),
}

impl Pair {
    /// Reads an EC key in PKCS #8 or SEC 1.
    fn ec(der: &[u8]) -> Option<Self> {
        let on_curve =
            |(_, algorithm, id)| Some(Self::Ec(EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?, id));
        CURVES.into_iter().find_map(on_curve)
    }
}

impl PrivateKey {
    /// Generates a key. An RSA key may take seconds.
    ///
    /// # Errors
    /// An RSA size other than 2048, 3072, 4096 and 8192 bits.
    pub fn generate(kind: KeyKind) -> Result<Self, Error> {
        let pair = if let KeyKind::Rsa(bits) = kind {
            let size = RSA_SIZES.into_iter().find(|size| size.len() * 8 == usize::from(bits));
            size.map(|size| RsaKeyPair::generate(size).map(Pair::Rsa))
        } else {
            let curve = CURVES.into_iter().find(|(curve, ..)| *curve == kind);
            curve.map(|(_, algorithm, id)| EcdsaKeyPair::generate(algorithm).map(|pair| Pair::Ec(pair, id)))
        };
        pair.ok_or(Error::UnsupportedKey)?.map(Self).map_err(|_| Error::Crypto)
    }

    /// Reads the first PEM block, in PKCS #8, SEC 1 or PKCS #1.
    ///
    /// # Errors
    /// The block is no key of a [`KeyKind`].
    pub fn parse(pem: &[u8]) -> Result<Self, Error> {
        let block = text::first_block(pem)?;
        let der = block.contents();
        let pair = match block.tag() {
            "EC PRIVATE KEY" => Pair::ec(der),
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(der).ok().map(Pair::Rsa),
            PKCS8 => Pair::ec(der).or_else(|| RsaKeyPair::from_pkcs8(der).ok().map(Pair::Rsa)),
            other => return Err(Error::KeyLabel(other.to_owned())),
        };
        pair.map(Self).ok_or(Error::UnsupportedKey)
    }

    /// Reads a key in PKCS #8, SEC 1 or PKCS #1. Unlike [`parse`](Self::parse) it accepts Ed25519, which TLS allows and the mesh does not.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        let ed25519 = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok().map(Pair::Ed25519);
        let rsa = || RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok().map(Pair::Rsa);
        ed25519.or_else(|| Pair::ec(der)).or_else(rsa).map(Self).ok_or(Error::UnsupportedKey)
    }

    /// Returns the key as PEM, in PKCS #8.
    ///
    /// # Errors
    /// [`Error::Crypto`].
    pub fn reveal_pem(&self) -> Result<String, Error> {
        Ok(text::encode(PKCS8, self.reveal_pkcs8()?))
    }

    /// Returns the key as DER, in PKCS #8.
    pub fn reveal_pkcs8(&self) -> Result<Vec<u8>, Error> {
        let der = match &self.0 {
            Pair::Ec(pair, _) => pair.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
            Pair::Rsa(pair) => pair.as_der().map(|der| der.as_ref().to_vec()),
            Pair::Ed25519(pair) => pair.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
        };
        der.map_err(|_| Error::Crypto)
    }

    /// Returns the `SubjectPublicKeyInfo` as DER.
    pub fn public_info(&self) -> Result<Vec<u8>, Error> {
        let der = match &self.0 {
            Pair::Ec(pair, _) => pair.public_key().as_der(),
            Pair::Rsa(pair) => pair.public_key().as_der(),
            Pair::Ed25519(pair) => pair.public_key().as_der(),
        };
        der.map(|der| der.as_ref().to_vec()).map_err(|_| Error::Crypto)
    }

    /// Writes the `AlgorithmIdentifier` of this key's signatures.
    pub(crate) fn write_algorithm(&self, out: DERWriter<'_>) {
        out.write_sequence(|out| match &self.0 {
            Pair::Ec(_, id) => out.next().write_oid(&ObjectIdentifier::from_slice(id)),
            Pair::Rsa(_) => {
                out.next().write_oid(&ObjectIdentifier::from_slice(RSA_SHA256));
                out.next().write_null();
            }
            Pair::Ed25519(_) => out.next().write_oid(&ObjectIdentifier::from_slice(ED25519)),
        });
    }

    /// Signs the sequence that `fields` writes. Returns it with algorithm and signature, as a PEM block.
    pub(crate) fn seal(&self, label: &str, fields: impl FnOnce(&mut DERWriterSeq<'_>)) -> Result<String, Error> {
        let message = yasna::construct_der(|out| out.write_sequence(fields));
        let signature = self.sign(&message)?;
        let der = yasna::construct_der(|out| {
            out.write_sequence(|out| {
                out.next().write_der(&message);
                self.write_algorithm(out.next());
                out.next().write_bitvec_bytes(&signature, signature.len() * 8);
            });
        });
        Ok(text::encode(label, der))
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let random = SystemRandom::new();
        let signature = match &self.0 {
            Pair::Ec(pair, _) => pair.sign(&random, message).map(|signature| signature.as_ref().to_vec()),
            Pair::Rsa(pair) => {
                let mut out = vec![0; pair.public_modulus_len()];
                pair.sign(&signature::RSA_PKCS1_SHA256, &random, message, &mut out).map(|()| out)
            }
            Pair::Ed25519(pair) => pair.try_sign(message).map(|signature| signature.as_ref().to_vec()),
        };
        signature.map_err(|_| Error::Crypto)
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}
