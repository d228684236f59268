//! Reads and writes the DER values of a certificate's fields and extensions. Each value keeps its original encoding.
use x509_parser::asn1_rs::{Any, FromDer};

pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OBJECT_ID: u8 = 0x06;
/// Tag of a certificate's extensions.
pub(crate) const EXTENSIONS: u8 = 0xa3;
const BOOLEAN: u8 = 0x01;
const OCTET_STRING: u8 = 0x04;

/// One DER value: a tag, a length and the content.
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// The value with its tag and length.
    pub(crate) encoded: &'a [u8],
}

/// An extension of a certificate.
pub(crate) struct Extension<'a> {
    pub(crate) id: &'a [u8],
    pub(crate) content: &'a [u8],
    /// The whole extension, with its tag and length.
    pub(crate) encoded: &'a [u8],
}

impl Extension<'_> {
    /// Encodes the extension without a critical flag.
    pub(crate) fn not_critical(&self) -> Vec<u8> {
        value(SEQUENCE, &[value(OBJECT_ID, self.id), value(OCTET_STRING, self.content)].concat())
    }
}

/// Splits bytes into the values that they consist of.
pub(crate) fn values(mut der: &[u8]) -> Option<Vec<Value<'_>>> {
    let mut all = Vec::new();
    while let Some(&tag) = der.first() {
        let (content, rest) = take(tag, der)?;
        all.push(Value { tag, content, encoded: der.get(..der.len() - rest.len())? });
        der = rest;
    }
    Some(all)
}

/// Returns the content of the only value, which must have this tag.
pub(crate) fn only(tag: u8, der: &[u8]) -> Option<&[u8]> {
    take(tag, der).filter(|(_, rest)| rest.is_empty()).map(|(content, _)| content)
}

/// Reads the content of a certificate's field [`EXTENSIONS`].
pub(crate) fn extensions(field: &[u8]) -> Option<Vec<Extension<'_>>> {
    let mut all = Vec::new();
    for Value { encoded, .. } in values(only(SEQUENCE, field)?)? {
        let (id, rest) = take(OBJECT_ID, only(SEQUENCE, encoded)?)?;
        let rest = take(BOOLEAN, rest).map_or(rest, |(_, rest)| rest);
        all.push(Extension { id, content: only(OCTET_STRING, rest)?, encoded });
    }
    Some(all)
}

/// Encodes one ASN.1 DER value: `tag`, the length of `content`, and `content`.
pub(crate) fn value(tag: u8, content: &[u8]) -> Vec<u8> {
    // Encode the content as an OCTET STRING and replace the tag. The length and the content are encoded the same way
    // for every tag.
    let mut encoded = yasna::construct_der(|writer| writer.write_bytes(content));
    encoded[0] = tag;
    encoded
}

/// Splits off the first value, which must have this tag. Returns its content and the bytes after it.
pub(crate) fn take(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, value) = Any::from_der(der).ok().filter(|_| der.first() == Some(&tag))?;
    Some((value.data, rest))
}
