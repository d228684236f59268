//! HPACK, the compression of header fields.
//!
//! The decoder is complete. The encoder has no state: a gRPC response has some 35 bytes of constant fields, and a dynamic table would
//! cost each connection more memory and time than it saves in bytes.
//! Source: RFC 7541.
mod huffman; // the Huffman code of strings
mod table; // the static and the dynamic table

use http::{HeaderMap, StatusCode};

use super::frame::{ErrorCode, Violation};
use table::Table;

/// Size of the client's dynamic table at most, and initial size of both tables: the protocol's default.
pub(super) const TABLE_BYTES: usize = 4096;
/// Bytes that a field counts in addition to its name and value, in a table and in a header list.
pub(super) const FIELD_OVERHEAD_BYTES: usize = 32;
/// Instruction that sets the size of the server's dynamic table to zero.
pub(super) const EMPTY_TABLE: u8 = 0x20;

const INVALID: Violation = Violation::new(ErrorCode::Compression, "a header block is not valid HPACK");

/// Receiver of decoded fields, by name and value. An error ends the decoding.
pub(super) type FieldSink<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Violation> + 'a;

/// Decoder of one connection's header blocks.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    table: Table,
}

impl Decoder {
    /// Decodes a whole block. After an error the decoder is out of step with the client, and the connection must close.
    pub(super) fn decode(&mut self, mut block: &[u8], sink: &mut FieldSink<'_>) -> Result<(), Violation> {
        // Changes of the table's size come before the first field.
        while let [0x20..0x40, ..] = block {
            let size = integer(&mut block, 0x1f).filter(|size| *size <= TABLE_BYTES).ok_or(INVALID)?;
            self.table.resize(size);
        }
        let mut literal = Vec::new();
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
            let name_bytes = self.literal(&mut block, mask, &mut literal).ok_or(INVALID)?;
            let (name, value) = literal.split_at(name_bytes);
            sink(name, value)?;
            if is_added {
                self.table.insert(name, value);
            }
        }
        Ok(())
    }

    /// Decodes a literal field into `field`, first the name and then the value. Returns the length of the name.
    fn literal(&self, block: &mut &[u8], mask: u8, field: &mut Vec<u8>) -> Option<usize> {
        field.clear();
        field.reserve(128);
        match integer(block, mask)? {
            0 => string(block, field)?,
            index => field.extend_from_slice(self.table.get(index)?.0),
        }
        let name_bytes = field.len();
        string(block, field)?;
        Some(name_bytes)
    }
}

/// Takes an integer whose first byte has its bits under `mask`. `None`: it is cut off, or has more than five bytes.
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

/// Takes a string, and appends it to `text`.
fn string(block: &mut &[u8], text: &mut Vec<u8>) -> Option<()> {
    let is_huffman = block.first()? & 0x80 != 0;
    let length = integer(block, 0x7f)?;
    let bytes = block.split_off(..length)?;
    if is_huffman {
        return huffman::decode(bytes, text);
    }
    text.extend_from_slice(bytes);
    Some(())
}

/// Appends the field `:status`.
pub(super) fn put_status(block: &mut Vec<u8>, status: StatusCode) {
    // Index 8 of the static table is `:status: 200`.
    if status == StatusCode::OK {
        block.push(0x88);
    } else {
        block.push(0x08);
        put_string(block, status.as_str().as_bytes());
    }
}

/// Appends header fields, except those that HTTP/2 forbids in a response.
pub(super) fn put_fields(block: &mut Vec<u8>, fields: &HeaderMap) {
    for (name, value) in fields {
        let (name, is_sensitive, value) = (name.as_str().as_bytes(), value.is_sensitive(), value.as_bytes());
        match (name, value) {
            (b"content-type", b"application/grpc") => block.extend_from_slice(b"\x0f\x10\x10application/grpc"),
            (b"grpc-status", b"0") => block.extend_from_slice(b"\x00\x0bgrpc-status\x010"),
            _ if name == b"te" || super::request::is_connection_specific(name) => {}
            _ => {
                // A sensitive field is marked as never indexed, which binds proxies too.
                block.push(if is_sensitive { 0x10 } else { 0x00 });
                put_string(block, name);
                put_string(block, value);
            }
        }
    }
}

/// Appends a string without Huffman coding.
pub(super) fn put_string(block: &mut Vec<u8>, text: &[u8]) {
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
