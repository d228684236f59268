//! Kinds of keys, and verification of signatures.
use std::ops::RangeInclusive;

use aws_lc_rs::{
    digest::{SHA256, digest},
    signature::{self, UnparsedPublicKey, VerificationAlgorithm},
};
use x509_parser::{
    oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521, OID_SIG_ED25519},
    public_key::PublicKey as Parsed,
    x509::{AlgorithmIdentifier, SubjectPublicKeyInfo},
};

use crate::{Error, text::whole};

pub(crate) const ECDSA_SHA256: &[u64] = &[1, 2, 840, 10045, 4, 3, 2];
pub(crate) const ECDSA_SHA384: &[u64] = &[1, 2, 840, 10045, 4, 3, 3];
pub(crate) const ECDSA_SHA512: &[u64] = &[1, 2, 840, 10045, 4, 3, 4];
const RSA_PSS: &[u64] = &[1, 2, 840, 113_549, 1, 1, 10];
pub(crate) const RSA_SHA256: &[u64] = &[1, 2, 840, 113_549, 1, 1, 11];
const RSA_SHA384: &[u64] = &[1, 2, 840, 113_549, 1, 1, 12];
const RSA_SHA512: &[u64] = &[1, 2, 840, 113_549, 1, 1, 13];

const RSA_BITS: RangeInclusive<u16> = 2048..=8192;

/// Algorithm and size of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyKind {
    /// ECDSA on NIST P-256.
    P256,
    /// ECDSA on NIST P-384.
    P384,
    /// ECDSA on NIST P-521.
    P521,
    /// RSA with a modulus of this many bits.
    Rsa(u16),
}

impl KeyKind {
    /// Reads Consul's `PrivateKeyType` and `PrivateKeyBits`.
    ///
    /// # Errors
    /// [`Error::UnsupportedKey`].
    pub fn named(family: &str, bits: i64) -> Result<Self, Error> {
        match (family.to_ascii_lowercase().as_str(), u16::try_from(bits)) {
            ("ec", Ok(256)) => Ok(Self::P256),
            ("ec", Ok(384)) => Ok(Self::P384),
            ("ec", Ok(521)) => Ok(Self::P521),
            ("rsa", Ok(bits)) if RSA_BITS.contains(&bits) => Ok(Self::Rsa(bits)),
            _ => Err(Error::UnsupportedKey),
        }
    }

    /// Returns the arguments of [`named`](Self::named).
    pub fn name(self) -> (&'static str, i64) {
        match self {
            Self::P256 => ("ec", 256),
            Self::P384 => ("ec", 384),
            Self::P521 => ("ec", 521),
            Self::Rsa(bits) => ("rsa", bits.into()),
        }
    }

    fn of(info: &SubjectPublicKeyInfo<'_>) -> Result<Self, Error> {
        let curve = info.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
        match info.parsed() {
            Ok(Parsed::EC(_)) if curve == Some(OID_EC_P256) => Ok(Self::P256),
            Ok(Parsed::EC(_)) if curve == Some(OID_NIST_EC_P384) => Ok(Self::P384),
            Ok(Parsed::EC(_)) if curve == Some(OID_NIST_EC_P521) => Ok(Self::P521),
            Ok(Parsed::RSA(key)) => {
                let unused = key.modulus.first().map_or(0, |first| first.leading_zeros());
                Self::named("rsa", 8 * key.modulus.len() as i64 - i64::from(unused))
            }
            _ if info.algorithm.algorithm == OID_SIG_ED25519 => Err(Error::Ed25519),
            _ => Err(Error::UnsupportedKey),
        }
    }

    /// Lists the verifiers for a signature algorithm. RSA-PSS has one identifier for all hashes.
    fn verifiers(self, algorithm: &[u64]) -> &'static [&'static dyn VerificationAlgorithm] {
        match (self, algorithm) {
            (Self::P256, ECDSA_SHA256) => &[&signature::ECDSA_P256_SHA256_ASN1],
            (Self::P256, ECDSA_SHA384) => &[&signature::ECDSA_P256_SHA384_ASN1],
            (Self::P256, ECDSA_SHA512) => &[&signature::ECDSA_P256_SHA512_ASN1],
            (Self::P384, ECDSA_SHA256) => &[&signature::ECDSA_P384_SHA256_ASN1],
            (Self::P384, ECDSA_SHA384) => &[&signature::ECDSA_P384_SHA384_ASN1],
            (Self::P384, ECDSA_SHA512) => &[&signature::ECDSA_P384_SHA512_ASN1],
            (Self::P521, ECDSA_SHA256) => &[&signature::ECDSA_P521_SHA256_ASN1],
            (Self::P521, ECDSA_SHA384) => &[&signature::ECDSA_P521_SHA384_ASN1],
            (Self::P521, ECDSA_SHA512) => &[&signature::ECDSA_P521_SHA512_ASN1],
            (Self::Rsa(_), RSA_SHA256) => &[&signature::RSA_PKCS1_2048_8192_SHA256],
            (Self::Rsa(_), RSA_SHA384) => &[&signature::RSA_PKCS1_2048_8192_SHA384],
            (Self::Rsa(_), RSA_SHA512) => &[&signature::RSA_PKCS1_2048_8192_SHA512],
            (Self::Rsa(_), RSA_PSS) => &[
                &signature::RSA_PSS_2048_8192_SHA256,
                &signature::RSA_PSS_2048_8192_SHA384,
                &signature::RSA_PSS_2048_8192_SHA512,
            ],
            _ => &[],
        }
    }
}

/// Public key of a request or certificate, which may be of an unsupported kind.
#[derive(Clone, Debug)]
pub(crate) struct PublicKey {
    /// `SubjectPublicKeyInfo` as DER.
    pub(crate) info: Vec<u8>,
    pub(crate) kind: Result<KeyKind, Error>,
    /// The key without its algorithm.
    bits: Vec<u8>,
}

impl PublicKey {
    pub(crate) fn new(info: &SubjectPublicKeyInfo<'_>) -> Result<Self, Error> {
        Ok(Self { info: whole(info.raw)?, kind: KeyKind::of(info), bits: info.subject_public_key.data.to_vec() })
    }

    pub(crate) fn verify(&self, signed: &Signed) -> Result<(), Error> {
        let verifiers = self.kind.clone()?.verifiers(&signed.algorithm);
        if verifiers.is_empty() {
            let arcs: Vec<_> = signed.algorithm.iter().map(u64::to_string).collect();
            return Err(Error::UnsupportedSignature(arcs.join(".")));
        }
        let mut keys = verifiers.iter().map(|verifier| UnparsedPublicKey::new(*verifier, &self.bits));
        keys.find_map(|key| key.verify(&signed.message, &signed.signature).ok()).ok_or(Error::WrongSignature)
    }
}

/// Message with its signature.
#[derive(Clone, Debug)]
pub(crate) struct Signed {
    message: Vec<u8>,
    algorithm: Vec<u64>,
    signature: Vec<u8>,
}

impl Signed {
    pub(crate) fn new(message: &[u8], algorithm: &AlgorithmIdentifier<'_>, signature: &[u8]) -> Self {
        let algorithm = algorithm.algorithm.iter().into_iter().flatten().collect();
        Self { message: message.to_vec(), algorithm, signature: signature.to_vec() }
    }
}

/// Identifier of a key as Consul makes it: the SHA-256 of its `SubjectPublicKeyInfo`.
pub(crate) fn key_id(info: &[u8]) -> Vec<u8> {
    digest(&SHA256, info).as_ref().to_vec()
}
