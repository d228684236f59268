//! Converts private keys between the forms in PEM files: Consul writes SEC 1, the cryptographic providers read PKCS #8.
use base64::{Engine, prelude::BASE64_STANDARD};
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::der::{INTEGER, SEQUENCE, take, value};

const OCTETS: u8 = 0x04;
const BITS: u8 = 0x03;
const CONTEXT_0: u8 = 0xa0;
const CONTEXT_1: u8 = 0xa1;
/// `id-ecPublicKey`, with tag and length.
const OID_EC: &[u8] = &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
/// `prime256v1`, with tag and length.
const OID_P256: &[u8] = &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
/// `rsaEncryption` and its NULL, with tags and lengths.
const RSA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01, 0x05, 0x00];

/// Converts a P-256 key from PKCS #8 to SEC 1, with curve and public key, as Go writes it. `public_info` is the key's
/// `SubjectPublicKeyInfo`. `None` if either is malformed.
pub(crate) fn sec1_of_p256(pkcs8: &[u8], public_info: &[u8]) -> Option<Vec<u8>> {
    let (pkcs8, _) = take(SEQUENCE, pkcs8)?;
    let (_version, rest) = take(INTEGER, pkcs8)?;
    let (_algorithm, rest) = take(SEQUENCE, rest)?;
    let (inner, _) = take(OCTETS, rest)?;
    let (inner, _) = take(SEQUENCE, inner)?;
    let (_version, rest) = take(INTEGER, inner)?;
    let (secret, _) = take(OCTETS, rest)?;
    let (public_info, _) = take(SEQUENCE, public_info)?;
    let (_algorithm, rest) = take(SEQUENCE, public_info)?;
    let (public, _) = take(BITS, rest)?;
    let parts = [
        value(INTEGER, &[1]),
        value(OCTETS, secret),
        value(CONTEXT_0, OID_P256),
        value(CONTEXT_1, &value(BITS, public)),
    ];
    Some(value(SEQUENCE, &parts.concat()))
}

/// Converts any key of a PEM file to PKCS #8. A SEC 1 key without a curve is taken for a P-256 key.
pub(crate) fn pkcs8(key: &PrivateKeyDer<'_>) -> Option<PrivatePkcs8KeyDer<'static>> {
    let wrapped = |algorithm: &[u8], key: &[u8]| {
        value(SEQUENCE, &[value(INTEGER, &[0]), value(SEQUENCE, algorithm), value(OCTETS, key)].concat())
    };
    Some(PrivatePkcs8KeyDer::from(match key {
        PrivateKeyDer::Pkcs8(key) => key.secret_pkcs8_der().to_vec(),
        PrivateKeyDer::Pkcs1(key) => wrapped(RSA, key.secret_pkcs1_der()),
        PrivateKeyDer::Sec1(key) => {
            let key = key.secret_sec1_der();
            wrapped(&[OID_EC, curve(key)?.unwrap_or(OID_P256)].concat(), key)
        }
        _ => return None,
    }))
}

/// Returns the curve that a SEC 1 key names, with tag and length.
fn curve(sec1: &[u8]) -> Option<Option<&[u8]>> {
    let (inner, _) = take(SEQUENCE, sec1)?;
    let (_version, rest) = take(INTEGER, inner)?;
    let (_secret, rest) = take(OCTETS, rest)?;
    Some(take(CONTEXT_0, rest).map(|(curve, _)| curve))
}

/// Encodes one PEM block.
pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    let text = BASE64_STANDARD.encode(der);
    let mut out = format!("-----BEGIN {label}-----\n");
    for line in text.as_bytes().chunks(64) {
        out.extend(line.iter().map(|byte| char::from(*byte)));
        out.push('\n');
    }
    out.push_str(&format!("-----END {label}-----\n"));
    out
}
