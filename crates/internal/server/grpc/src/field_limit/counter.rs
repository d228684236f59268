//! Counts the elements of repeated fields in gRPC messages that arrive in pieces. Malformed messages are left to the decoder.
use proconsul_types::internal::GRPC_PREFIX_BYTES;

use super::{MESSAGE_ELEMENTS_MAX, schema::Schema};

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED32: u64 = 5;

/// Meaning of the varint that comes next.
#[derive(Clone, Copy)]
enum Varint {
    Tag,
    Value,
    /// The length of a message of this type, or of other bytes.
    Length(Option<&'static str>),
}

pub(super) struct FieldCounter {
    schema: &'static Schema,
    request: &'static str,
    /// Offset of the next byte in the stream.
    at: u64,
    /// Offset up to which bytes are content that is not counted.
    skip_to: u64,
    /// End and type of each open message, the outermost first. Empty between requests.
    open: Vec<(u64, &'static str)>,
    next: Varint,
    /// The incomplete varint or prefix, and the number of its bytes so far.
    partial: (u64, u32),
    elements: usize,
}

impl FieldCounter {
    pub(super) fn new(schema: &'static Schema, request: &'static str) -> Self {
        Self { schema, request, at: 0, skip_to: 0, open: Vec::new(), next: Varint::Tag, partial: (0, 0), elements: 0 }
    }

    /// Reads the next bytes of the stream. Returns false if a message has too many elements.
    pub(super) fn admits(&mut self, piece: &[u8]) -> bool {
        let (start, end) = (self.at, self.at + piece.len() as u64);
        while self.elements <= MESSAGE_ELEMENTS_MAX {
            self.at = self.at.max(self.skip_to.min(end));
            let Some(&byte) = piece.get((self.at - start) as usize) else { return true };
            while self.open.pop_if(|(end, _)| *end <= self.at).is_some() {
                (self.next, self.partial) = (Varint::Tag, (0, 0));
            }
            self.at += 1;
            match self.open.last() {
                Some(&message) => self.read_field(byte, message),
                None => self.read_prefix(byte),
            }
        }
        false
    }

    fn read_prefix(&mut self, byte: u8) {
        self.partial = (self.partial.0 << 8 | u64::from(byte), self.partial.1 + 1);
        if self.partial.1 as usize == GRPC_PREFIX_BYTES {
            let length = std::mem::take(&mut self.partial).0 & u64::from(u32::MAX);
            self.open.push((self.at + length, self.request));
            self.elements = 0;
        }
    }

    fn read_field(&mut self, byte: u8, (message_end, message): (u64, &'static str)) {
        let (value, bytes) = self.partial;
        let bits = u64::from(byte & 0x7f).checked_shl(bytes.saturating_mul(7)).unwrap_or(0);
        self.partial = (value | bits, bytes.saturating_add(1));
        if byte >= 0x80 {
            return;
        }
        let (value, at) = (std::mem::take(&mut self.partial).0, self.at);
        let after = |length: u64| at.saturating_add(length).min(message_end);
        match std::mem::replace(&mut self.next, Varint::Tag) {
            Varint::Tag => {
                match value & 7 {
                    VARINT => self.next = Varint::Value,
                    DELIMITED => {
                        // Any other field replaces or merges into its earlier value, so it takes no further memory.
                        let field = self.schema.field(message, value >> 3);
                        self.elements += usize::from(field.is_some_and(|field| field.is_repeated));
                        self.next = Varint::Length(field.and_then(|field| field.message.as_deref()));
                    }
                    FIXED64 => self.skip_to = after(8),
                    FIXED32 => self.skip_to = after(4),
                    _ => {} // the start or end of a group, whose fields count as the message's
                }
            }
            Varint::Value => {}
            Varint::Length(Some(nested)) => self.open.push((after(value), nested)),
            Varint::Length(None) => self.skip_to = after(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_proto_public::pbresource::{Condition, Status, WriteStatusRequest};
    use prost::Message;

    use super::{super::SCHEMA, *};

    fn admits(stream: &[u8], piece_bytes: usize) -> bool {
        let request = SCHEMA.request_of("/hashicorp.consul.resource.ResourceService/WriteStatus");
        let mut counter = FieldCounter::new(&SCHEMA, request);
        stream.chunks(piece_bytes).all(|piece| counter.admits(piece))
    }

    /// The key looks like more conditions.
    fn framed(conditions: usize) -> Vec<u8> {
        let status = Status { conditions: vec![Condition::default(); conditions], ..Status::default() };
        let request = WriteStatusRequest { key: "\x12\0".repeat(1 << 17), status: Some(status), ..Default::default() };
        [&[0][..], &u32::try_from(request.encoded_len()).unwrap().to_be_bytes(), &request.encode_to_vec()].concat()
    }

    #[test]
    fn each_message_may_have_the_limit_of_nested_elements_and_no_more() {
        let (most, beyond) = (framed(MESSAGE_ELEMENTS_MAX), framed(MESSAGE_ELEMENTS_MAX + 1));
        for piece_bytes in [1, 7, usize::MAX] {
            assert!(admits(&most.repeat(2), piece_bytes));
            assert!(!admits(&[&most[..], &beyond].concat(), piece_bytes));
        }
    }

    #[test]
    fn a_malformed_message_does_not_hide_the_next() {
        for byte in 0..=u8::MAX {
            let malformed = [&[0, 0, 0, 0, 24, 0x22, byte][..], &[byte | 0x80; 12], &[byte; 10]].concat();
            assert!(admits(&malformed, 3));
            assert!(byte % 32 != 2 || !admits(&[malformed, framed(MESSAGE_ELEMENTS_MAX + 1)].concat(), 1000), "{byte}");
        }
    }
}
