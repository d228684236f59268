//! Public keys, and the signature algorithms of RFC 7518 and RFC 8037 that fit each.
use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use base64::alphabet::URL_SAFE;
use serde_json::Value;
use x509_parser::{
    oid_registry::OID_SIG_ED25519, parse_x509_certificate, pem::parse_x509_pem, prelude::FromDer,
    public_key::PublicKey as Parsed, x509::SubjectPublicKeyInfo,
};

use crate::gotext;

/// Names that `JWTSupportedAlgs` may have.
pub(crate) const CONFIGURABLE_ALGORITHMS: [&str; 9] =
    ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"];

/// Algorithm that is verified although `JWTSupportedAlgs` cannot name it.
pub(super) const EDDSA: &str = "EdDSA";

/// First byte of an uncompressed point (SEC 1).
const UNCOMPRESSED: u8 = 4;

pub(super) enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// Uncompressed point. Verification checks that it is on the algorithm's curve.
    Ecdsa(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl PublicKey {
    /// Reads the first PEM block: a PKIX public key or a certificate.
    pub(super) fn from_pem(text: &str) -> Result<Self, &'static str> {
        const NO_KEY: &str = "data does not contain any valid RSA, ECDSA, or ED25519 public keys";
        // Keys in HCL heredocs and YAML are often indented.
        let text: String = text.lines().flat_map(|line| [line.trim(), "\n"]).collect();
        let (_, block) = parse_x509_pem(text.as_bytes()).map_err(|_| NO_KEY)?;
        let info = match SubjectPublicKeyInfo::from_der(&block.contents) {
            Ok((_, info)) => info,
            Err(_) => {
                parse_x509_certificate(&block.contents)
                    .map_err(|_| "x509: malformed certificate")?
                    .1
                    .tbs_certificate
                    .subject_pki
            }
        };
        match info.parsed() {
            Ok(Parsed::RSA(key)) => Ok(Self::rsa(key.modulus, key.exponent)),
            Ok(Parsed::EC(point)) => Ok(Self::Ecdsa(point.data().into())),
            _ if info.algorithm.algorithm == OID_SIG_ED25519 => {
                Ok(Self::Ed25519(info.subject_public_key.data.to_vec()))
            }
            _ => Err(NO_KEY),
        }
    }

    /// Reads a key of RFC 7517; `None` for a malformed or symmetric one.
    pub(super) fn from_jwk(jwk: &Value) -> Option<Self> {
        let bytes = |name: &str| gotext::base64(&URL_SAFE, jwk[name].as_str()?).ok();
        match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => Some(Self::rsa(&bytes("n")?, &bytes("e")?)),
            ("EC", Some("P-256" | "P-384" | "P-521")) => {
                Some(Self::Ecdsa([vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat()))
            }
            ("OKP", Some("Ed25519")) => bytes("x").map(Self::Ed25519),
            _ => None,
        }
    }

    fn rsa(modulus: &[u8], exponent: &[u8]) -> Self {
        let minimal = |number: &[u8]| number.iter().copied().skip_while(|byte| *byte == 0).collect();
        Self::Rsa(RsaPublicKeyComponents { n: minimal(modulus), e: minimal(exponent) })
    }

    /// True if the algorithm fits this key and the signature is right. `none` and the HMACs fit no key.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], proof: &[u8]) -> bool {
        let on_curve =
            |by: &'static dyn VerificationAlgorithm, point| UnparsedPublicKey::new(by, point).verify(message, proof);
        let verdict = match (self, algorithm) {
            (Self::Rsa(key), "RS256") => key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, message, proof),
            (Self::Rsa(key), "RS384") => key.verify(&signature::RSA_PKCS1_2048_8192_SHA384, message, proof),
            (Self::Rsa(key), "RS512") => key.verify(&signature::RSA_PKCS1_2048_8192_SHA512, message, proof),
            (Self::Rsa(key), "PS256") => key.verify(&signature::RSA_PSS_2048_8192_SHA256, message, proof),
            (Self::Rsa(key), "PS384") => key.verify(&signature::RSA_PSS_2048_8192_SHA384, message, proof),
            (Self::Rsa(key), "PS512") => key.verify(&signature::RSA_PSS_2048_8192_SHA512, message, proof),
            (Self::Ecdsa(point), "ES256") => on_curve(&signature::ECDSA_P256_SHA256_FIXED, point),
            (Self::Ecdsa(point), "ES384") => on_curve(&signature::ECDSA_P384_SHA384_FIXED, point),
            (Self::Ecdsa(point), "ES512") => on_curve(&signature::ECDSA_P521_SHA512_FIXED, point),
            (Self::Ed25519(point), EDDSA) => on_curve(&signature::ED25519, point),
            _ => return false,
        };
        verdict.is_ok()
    }
}
