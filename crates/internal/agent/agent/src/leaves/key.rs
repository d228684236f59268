//! The private key of a leaf, in the form that Consul's clients parse.
use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_ca::{Error, PrivateKey};

/// DER of an `ECPrivateKey` (RFC 5915) up to its scalar: version 1, and the header of 32 octets.
const BEFORE_SCALAR: &[u8] = &[0x02, 0x01, 0x01, 0x04, 0x20];

/// DER between the scalar and the public point: the curve P-256, and the header of the point's bit string.
const BEFORE_POINT: &[u8] =
    &[0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0xa1, 0x44, 0x03, 0x42, 0x00];

/// Returns a P-256 key as an `EC PRIVATE KEY` block (SEC 1). Clients that parse it as such cannot read PKCS #8.
///
/// PKCS #8 wraps the same structure, but omits the curve, so it is assembled anew. All its parts have fixed sizes.
pub(super) fn sec1_pem(key: &PrivateKey) -> Result<String, Error> {
    let (pkcs8, public_info) = (key.reveal_pkcs8()?, key.public_info()?);
    let scalar =
        pkcs8.windows(BEFORE_SCALAR.len() + 32).find(|part| part.starts_with(BEFORE_SCALAR)).ok_or(Error::Crypto)?;
    let point = public_info.last_chunk::<65>().ok_or(Error::Crypto)?;
    let der = [&[0x30, 0x77], scalar, BEFORE_POINT, point].concat();
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    Ok(format!("-----BEGIN EC PRIVATE KEY-----\n{}\n-----END EC PRIVATE KEY-----\n", lines.join("\n")))
}

#[cfg(test)]
mod tests {
    use proconsul_ca::KeyKind;

    use super::*;

    #[test]
    fn the_key_is_read_back_as_the_same_key() {
        let key = PrivateKey::generate(KeyKind::P256).unwrap();
        let read = PrivateKey::parse(sec1_pem(&key).unwrap().as_bytes()).unwrap();
        assert_eq!(read.reveal_pkcs8().unwrap(), key.reveal_pkcs8().unwrap());
    }
}
