//! HPACK, the compression of header fields.
//!
//! The decoder is complete. The encoder has no state: a gRPC request has some 120 bytes of constant fields and a response 35, and a
//! dynamic table would cost each connection more memory and time than it saves in bytes.
//! Source: RFC 7541.
mod huffman; // the Huffman code of strings
mod table; // the static and the dynamic table

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::frame::{ErrorCode, Violation};
pub use huffman::decode as decode_huffman;
use table::Table;

/// The protocol's default size of an HPACK dynamic table, in bytes. Both directions start with it, and the peer's
/// encoder may not exceed it.
pub const TABLE_BYTES: usize = 4096;
/// Bytes that a field counts in addition to its name and value, in a table and in a header list.
pub const FIELD_OVERHEAD_BYTES: usize = 32;
/// Instruction that sets the size of the encoder's dynamic table to zero.
pub const EMPTY_TABLE: u8 = 0x20;

const INVALID: Violation = Violation::new(ErrorCode::Compression, "a header block is not valid HPACK");

/// Size of the encoder's dynamic table, as the peer knows it. The table is always empty, but a peer that reduces
/// `SETTINGS_HEADER_TABLE_SIZE` expects the next header block to confirm a size within its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EncoderTable {
    /// The peer allows HPACK's default dynamic table size of 4,096 bytes, so no size update has to be sent.
    #[default]
    Initial,
    /// The peer has lowered its limit, so the next block begins with a size update to 0.
    MustShrink,
    /// A size update to 0 has been sent, which satisfies every limit that the peer may set later.
    Zero,
}

impl EncoderTable {
    pub(crate) fn limit(&mut self, bytes: u32) {
        if (bytes as usize) < TABLE_BYTES && *self == Self::Initial {
            *self = Self::MustShrink;
        }
    }

    /// Begins a header block with an HPACK dynamic table size update to 0, if the peer has lowered its limit and still awaits that update.
    #[inline]
    pub fn begin_block(&mut self, block: &mut Vec<u8>) {
        if *self == Self::MustShrink {
            *self = Self::Zero;
            block.push(EMPTY_TABLE);
        }
    }
}

/// Decoder of one connection's header blocks.
#[derive(Debug, Default)]
pub struct Decoder {
    table: Table,
}

impl Decoder {
    /// Decodes a whole block, and passes each name and value to `sink`.
    /// After an error the decoder is out of step with the peer, and the connection must close.
    #[inline]
    pub fn decode(
        &mut self,
        block: &[u8],
        sink: &mut impl FnMut(&[u8], &[u8]) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        self.decode_within(TABLE_BYTES, block, sink)
    }

    /// As [`decode`](Self::decode), for a connection from a packet capture, whose receiver may have allowed a dynamic
    /// table of up to 64 KiB.
    pub fn decode_captured(
        &mut self,
        block: &[u8],
        sink: &mut impl FnMut(&[u8], &[u8]) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        self.decode_within(table::BYTES_MAX, block, sink)
    }

    fn decode_within(
        &mut self,
        table_bytes_max: usize,
        mut block: &[u8],
        sink: &mut impl FnMut(&[u8], &[u8]) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        // Changes of the table's size come before the first field.
        while let [0x20..0x40, ..] = block {
            let size = integer(&mut block, 0x1f).filter(|size| *size <= table_bytes_max).ok_or(INVALID)?;
            self.table.resize(size);
        }
        let mut name_buffer = Vec::new();
        let mut value_buffer = Vec::new();
        while let Some(&first) = block.first() {
            let (mask, is_added) = match first {
                0x80.. => {
                    let (name, value) = integer(&mut block, 0x7f).and_then(|at| self.table.get(at)).ok_or(INVALID)?;
                    sink(name, value)?;
                    continue;
                }
                0x40.. => (0x3f, true),
                0x20.. => return Err(INVALID),
                _ => (0x0f, false),
            };
            let name = match integer(&mut block, mask).ok_or(INVALID)? {
                0 => string(&mut block, &mut name_buffer),
                index => self.table.get(index).map(|(name, _)| name),
            };
            let name = name.ok_or(INVALID)?;
            let value = string(&mut block, &mut value_buffer).ok_or(INVALID)?;
            sink(name, value)?;
            if is_added {
                // Copy the name first, because it may be borrowed from a table entry that the insertion evicts.
                let name = name.to_vec();
                self.table.insert(&name, value);
            }
        }
        Ok(())
    }
}

/// Reads an HPACK integer (RFC 7541, 5.1) from the front of `block`. `mask` selects its prefix bits in the first byte. Returns `None` if it
/// is cut off, or has more than five bytes.
#[inline]
fn integer(block: &mut &[u8], mask: u8) -> Option<usize> {
    let mut value = usize::from(block.split_off_first()? & mask);
    if value < usize::from(mask) {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = block.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Reads an HPACK string literal from the front of `block`. A Huffman-coded string is decoded into `buffer`, and any other is borrowed.
#[inline]
fn string<'t, 'b: 't>(block: &mut &'b [u8], buffer: &'t mut Vec<u8>) -> Option<&'t [u8]> {
    let is_huffman = block.first()? & 0x80 != 0;
    let length = integer(block, 0x7f)?;
    let bytes = block.split_off(..length)?;
    if !is_huffman {
        return Some(bytes);
    }
    buffer.clear();
    // The shortest Huffman code has five bits, which bounds the decoded length.
    buffer.reserve(length * 8 / 5);
    huffman::decode(bytes, buffer)?;
    Some(buffer)
}

/// Returns true if a block of this module's encoder stands for a header list of more than `limit` bytes.
pub fn exceeds(block: &[u8], limit: u32) -> bool {
    // In this module's HPACK encoding, one byte expands to at most the size of the field `:scheme: https`. So a small block cannot exceed
    // the limit, and need not be decoded.
    const EXPANSION_MAX: usize = ":scheme".len() + "https".len() + FIELD_OVERHEAD_BYTES;
    let mut left = limit as usize;
    let mut count = |name: &[u8], value: &[u8]| {
        left = left.checked_sub(name.len() + value.len() + FIELD_OVERHEAD_BYTES).ok_or(Violation::BLOCK_TOO_LARGE)?;
        Ok(())
    };
    block.len() > limit as usize / EXPANSION_MAX && Decoder::default().decode(block, &mut count).is_err()
}

/// Appends the pseudo-header fields of a request, and `te: trailers`, which every gRPC request has.
pub fn put_request(block: &mut Vec<u8>, method: &str, scheme: &str, authority: &str, path: &str) {
    // The numbers are indexes of the static table. With the high bit they stand for a whole field, and without it for its name.
    for (name, value) in [(2, method), (6, scheme), (1, authority), (4, path)] {
        match (name, value) {
            (2, "POST") => block.push(0x83),
            (6, "http") => block.push(0x86),
            (6, "https") => block.push(0x87),
            _ => {
                block.push(name);
                put_string(block, value.as_bytes());
            }
        }
    }
    block.extend_from_slice(b"\x00\x02te\x08trailers");
}

/// Appends the field `:status`.
pub fn put_status(block: &mut Vec<u8>, status: StatusCode) {
    // Index 8 of the static table is `:status: 200`.
    if status == StatusCode::OK {
        block.push(0x88);
    } else {
        block.push(0x08);
        put_string(block, status.as_str().as_bytes());
    }
}

/// Appends each field with [`put_field`].
pub fn put_fields(block: &mut Vec<u8>, fields: &HeaderMap) {
    fields.iter().for_each(|(name, value)| put_field(block, name, value));
}

/// Appends a header field, unless it is `te` or belongs to an HTTP/1 connection.
pub fn put_field(block: &mut Vec<u8>, name: &HeaderName, value: &HeaderValue) {
    match (name.as_str().as_bytes(), value.as_bytes()) {
        (b"content-type", b"application/grpc") => block.extend_from_slice(b"\x0f\x10\x10application/grpc"),
        (b"grpc-status", b"0") => block.extend_from_slice(b"\x00\x0bgrpc-status\x010"),
        (name, _) if name == b"te" || crate::fields::is_connection_specific(name) => {}
        (name, text) => put_literal(block, name, text, value.is_sensitive()),
    }
}

/// Appends a field whose name and value are valid.
#[inline]
pub fn put_literal(block: &mut Vec<u8>, name: &[u8], value: &[u8], is_sensitive: bool) {
    // A sensitive field is marked as never indexed, which binds proxies too.
    block.push(if is_sensitive { 0x10 } else { 0x00 });
    put_string(block, name);
    put_string(block, value);
}

/// Appends a string without Huffman coding.
pub fn put_string(block: &mut Vec<u8>, text: &[u8]) {
    match text.len().checked_sub(0x7f) {
        None => block.push(text.len() as u8),
        Some(mut rest) => {
            block.push(0x7f);
            while rest >= 0x80 {
                block.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            block.push(rest as u8);
        }
    }
    block.extend_from_slice(text);
}

#[cfg(test)]
mod tests;
