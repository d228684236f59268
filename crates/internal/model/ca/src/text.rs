//! PEM, DER and hexadecimal forms.
use aws_lc_rs::digest::{SHA256, digest};
use pem::{EncodeConfig, LineEnding, Pem};

use crate::Error;

/// Longest PEM text. The request of an ingress gateway names all its hosts.
pub const PEM_BYTES_MAX: usize = 1 << 20;

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";
pub(crate) const REQUEST: &str = "CERTIFICATE REQUEST";

/// Formats a serial number as Consul does: `01:2c` for 300.
pub fn serial_text(serial: u64) -> String {
    hex(&serial.to_be_bytes()[serial.leading_zeros() as usize / 8..])
}

/// Returns the SHA-256 of `bytes` in hexadecimal pairs with colons.
pub fn sha256_text(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

pub(crate) fn first_block(text: &[u8]) -> Result<Pem, Error> {
    pem::parse(bounded(text)?).map_err(|_| Error::NoPem)
}

pub(crate) fn all_blocks(text: &[u8]) -> Result<Vec<Pem>, Error> {
    pem::parse_many(bounded(text)?).map_err(|_| Error::NoPem)
}

/// Returns the content of the first block, which must have this label.
pub(crate) fn decode(label: &'static str, text: &[u8]) -> Result<Vec<u8>, Error> {
    let block = first_block(text)?;
    if block.tag() == label { Ok(block.into_contents()) } else { Err(Error::Label(label)) }
}

pub(crate) fn encode(label: &str, der: impl Into<Vec<u8>>) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Copies one complete DER value. x509-parser cuts a name or key off where it stops understanding it, and in a new certificate
/// such a piece would swallow the fields behind it.
pub(crate) fn whole(der: &[u8]) -> Result<Vec<u8>, Error> {
    yasna::parse_der(der, |value| value.read_der()).map_err(|_| Error::Malformed("name or public key"))
}

fn bounded(text: &[u8]) -> Result<&[u8], Error> {
    if text.len() > PEM_BYTES_MAX { Err(Error::TooLong) } else { Ok(text) }
}
