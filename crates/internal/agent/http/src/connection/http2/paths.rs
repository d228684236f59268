//! Percent-encodes the characters of a `:path` that Go accepts and the `h2` crate does not, as in `?filter=Node=="a"`.
//!
//! `h2` resets such a stream before its caller sees it, so the client's bytes are changed on their way in. A longer path in `h2`'s
//! dynamic table would evict other entries than in the client's. Therefore the table is kept here, and `h2` gets every field as a
//! literal that it does not index. Fields are copied in their encoded form; only a path that may need escapes is decoded.
//! Source: RFC 9113, section 6.2, and RFC 7541.
use std::collections::VecDeque;

use proconsul_http2::hpack::{decode_huffman, put_string};

use crate::connection::head::escape_target;

const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
/// Largest payload of a frame, which the server never raises.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

const STATIC_ENTRIES: usize = 61;
/// Size of the client's dynamic table, which the server never raises.
const TABLE_BYTES: usize = 4096;
/// The encoded names of `:path`: two entries of the static table, the plain text and its Huffman code.
const PATH_NAMES: [&[u8]; 4] = [b"\x04", b"\x05", b"\0\x05:path", b"\0\x84\xb9\x58\xd3\x3f"];
/// Longest encoded path that is escaped. It is the limit of a URL.
const PATH_BYTES_MAX: usize = 64 << 10;

/// The client has broken the rules of header blocks, or has sent a block far beyond the limit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("an HTTP/2 header block is malformed or too large")]
pub(super) struct BadBlock;

/// Rewrites the bytes that a client sends, from its preface on.
pub(super) struct PathEscaper {
    block_bytes_max: usize,
    /// Bytes that pass unchanged before the next frame.
    passing: usize,
    /// The incomplete head of a frame, or an incomplete frame of a header block.
    frame: Vec<u8>,
    block: Option<Block>,
    table: Table,
}

/// A header block that awaits its last frame.
struct Block {
    stream: [u8; 4],
    flags: u8,
    /// The payloads without padding. They begin with the priority, if `flags` has it.
    bytes: Vec<u8>,
    /// Also counts the heads and the padding of the frames.
    received_bytes: usize,
}

impl PathEscaper {
    /// A block of more than `block_bytes_max` bytes, as it arrives or as it is rewritten, is an error.
    pub(super) fn new(block_bytes_max: usize) -> Self {
        Self { block_bytes_max, passing: PREFACE_BYTES, frame: Vec::new(), block: None, table: Table::default() }
    }

    /// Takes bytes from `input`, and appends what `h2` gets for them. It stops after the first header block, and returns its new size.
    pub(super) fn feed(&mut self, input: &mut &[u8], output: &mut Vec<u8>) -> Result<usize, BadBlock> {
        loop {
            let passed = take_up_to(input, self.passing);
            self.passing -= passed.len();
            output.extend_from_slice(passed);
            let missing = FRAME_HEAD_BYTES.saturating_sub(self.frame.len());
            self.frame.extend_from_slice(take_up_to(input, missing));
            let Some(&[high, middle, low, kind, flags, ref stream @ ..]) = self.frame.first_chunk::<FRAME_HEAD_BYTES>()
            else {
                return Ok(0);
            };
            let (length, stream) = (u32::from_be_bytes([0, high, middle, low]) as usize, *stream);
            match &self.block {
                None if kind != HEADERS => {
                    output.append(&mut self.frame);
                    self.passing = length;
                    continue;
                }
                Some(block) if kind != CONTINUATION || block.stream != stream => return Err(BadBlock),
                _ if length > PAYLOAD_BYTES_MAX => return Err(BadBlock),
                _ => {}
            }
            let missing = FRAME_HEAD_BYTES + length - self.frame.len();
            self.frame.extend_from_slice(take_up_to(input, missing));
            if self.frame.len() < FRAME_HEAD_BYTES + length {
                return Ok(0);
            }
            let frame = std::mem::take(&mut self.frame);
            let mut block = self.block.take().unwrap_or(Block { stream, flags, bytes: Vec::new(), received_bytes: 0 });
            let payload = &frame[FRAME_HEAD_BYTES..];
            let is_padded = kind == HEADERS && flags & PADDED != 0;
            block.bytes.extend_from_slice(if is_padded { unpadded(payload).ok_or(BadBlock)? } else { payload });
            block.received_bytes += frame.len();
            if block.received_bytes > self.block_bytes_max {
                return Err(BadBlock);
            }
            if flags & END_HEADERS != 0 {
                return self.put_block(&block, output).ok_or(BadBlock);
            }
            self.block = Some(block);
        }
    }

    fn put_block(&mut self, block: &Block, output: &mut Vec<u8>) -> Option<usize> {
        let (priority, mut fields) =
            block.bytes.split_at_checked(if block.flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES })?;
        let mut payload = priority.to_vec();
        while !fields.is_empty() {
            self.table.put_field(&mut fields, &mut payload)?;
            if payload.len() > self.block_bytes_max {
                return None;
            }
        }
        let (mut rest, mut kind, mut flags) = (payload.as_slice(), HEADERS, block.flags & (END_STREAM | PRIORITY));
        while flags & END_HEADERS == 0 {
            let piece = take_up_to(&mut rest, PAYLOAD_BYTES_MAX);
            let last = if rest.is_empty() { END_HEADERS } else { 0 };
            output.extend_from_slice(&(piece.len() as u32).to_be_bytes()[1..]);
            output.extend_from_slice(&[kind, flags | last]);
            output.extend_from_slice(&block.stream);
            output.extend_from_slice(piece);
            (kind, flags) = (CONTINUATION, last);
        }
        Some(payload.len())
    }
}

/// The client's dynamic table, the newest entry first.
///
/// The true size of an entry is unknown without decoding it, so each counts with the least that it can be. The table may then keep
/// entries that the client has evicted. That does no harm, as indexes count from the newest entry.
#[derive(Default)]
struct Table {
    entries: VecDeque<Entry>,
    least_bytes: usize,
}

struct Entry {
    /// A literal field that is not indexed.
    literal: Box<[u8]>,
    name_bytes: usize,
    least_bytes: usize,
}

impl Table {
    /// Takes one field from `block`, and appends it in a form that needs no dynamic table.
    fn put_field(&mut self, block: &mut &[u8], output: &mut Vec<u8>) -> Option<()> {
        let (mask, is_added) = match *block.first()? {
            first @ 0x80.. => {
                match integer(block, 0x7f)? {
                    0..=STATIC_ENTRIES => output.push(first),
                    index => output.extend_from_slice(&self.get(index)?.literal),
                }
                return Some(());
            }
            0x40.. => (0x3f, true),
            0x20.. => return integer(block, 0x1f).filter(|size| *size <= TABLE_BYTES).map(drop),
            _ => (0x0f, false),
        };
        let start = output.len();
        match integer(block, mask)? {
            0 => {
                output.push(0);
                output.extend_from_slice(string(block)?.0);
            }
            // The index has a prefix of four bits, and the static table is so short that one more byte always suffices.
            index @ 1..15 => output.push(index as u8),
            index @ 15..=STATIC_ENTRIES => output.extend([15, index as u8 - 15]),
            index => output.extend_from_slice(self.get(index).map(|entry| &entry.literal[..entry.name_bytes])?),
        }
        let name_bytes = output.len() - start;
        let (encoded, text) = string(block)?;
        match PATH_NAMES.contains(&&output[start..]).then(|| escaped(text, encoded[0] >= 0x80)).flatten() {
            Some(path) => put_string(output, &path),
            None => output.extend_from_slice(encoded),
        }
        if is_added {
            // An entry counts 32 bytes beside its text. A byte has a code of at most 30 bits, and the lengths take at most 11 bytes.
            let least_bytes = 28 + (name_bytes + encoded.len()) / 4;
            self.least_bytes += least_bytes;
            self.entries.push_front(Entry { literal: output[start..].into(), name_bytes, least_bytes });
            while self.least_bytes > TABLE_BYTES {
                self.least_bytes -= self.entries.pop_back()?.least_bytes;
            }
        }
        Some(())
    }

    fn get(&self, index: usize) -> Option<&Entry> {
        self.entries.get(index - STATIC_ENTRIES - 1)
    }
}

/// Returns the plain text of a path with its escapes; `None`: it needs none, or is left for `h2` to refuse.
fn escaped(text: &[u8], is_huffman: bool) -> Option<Vec<u8>> {
    match is_huffman {
        _ if text.len() > PATH_BYTES_MAX => None,
        true if has_only_common_codes(text) => None,
        true => {
            let mut plain = Vec::new();
            decode_huffman(text, &mut plain)?;
            escape_target(&plain)
        }
        false => escape_target(text),
    }
}

/// Returns true if a Huffman string has only codes of up to 10 bits, and not that of `"`. None of those characters needs an escape,
/// and this is much faster than decoding. The code is canonical, so the first bits of a code give its length.
fn has_only_common_codes(text: &[u8]) -> bool {
    let byte = |at: usize| text.get(at).copied().unwrap_or(0xff);
    let mut bit = 0;
    while bit < 8 * text.len() {
        let window = u32::from_be_bytes([byte(bit / 8), byte(bit / 8 + 1), byte(bit / 8 + 2), 0]) << (bit % 8);
        bit += match window >> 22 {
            0..0x140 => 5,
            0x140..0x2e0 => 6,
            0x2e0..0x3e0 => 7,
            0x3e0..0x3f8 => 8,
            0x3f8 | 0x3fa..=0x3fc => 10,
            // Only the padding, which is shorter than a byte, may follow.
            _ => return 8 * text.len() - bit < 8,
        };
    }
    true
}

fn take_up_to<'a>(input: &mut &'a [u8], count: usize) -> &'a [u8] {
    input.split_off(..count.min(input.len())).unwrap_or_default()
}

fn unpadded(payload: &[u8]) -> Option<&[u8]> {
    let (padding, rest) = payload.split_first()?;
    rest.get(..rest.len().checked_sub(usize::from(*padding))?)
}

/// Takes an integer whose first byte has the bits of `mask`.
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

/// Takes a string, and returns it with its length and without.
fn string<'a>(block: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let whole = *block;
    let length = integer(block, 0x7f)?;
    let text = block.split_off(..length)?;
    Some((&whole[..whole.len() - block.len()], text))
}

/// Rewrites what follows a preface, which arrives in pieces of `piece_bytes`.
fn rewrite(frames: &[u8], piece_bytes: usize) -> Result<Vec<u8>, BadBlock> {
    let mut escaper = PathEscaper { passing: 0, ..PathEscaper::new(1 << 20) };
    let mut output = Vec::new();
    for mut piece in frames.chunks(piece_bytes) {
        while !piece.is_empty() {
            escaper.feed(&mut piece, &mut output)?;
        }
    }
    Ok(output)
}

/// Checks the rewriting of HTTP/2 frames on any bytes, for property tests and fuzzing.
///
/// # Panics
/// The result depends on where the reads end.
pub fn check_http2_frames(frames: &[u8]) {
    assert_eq!(rewrite(frames, 1), rewrite(frames, usize::MAX));
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    #[test]
    fn a_path_in_huffman_code_is_escaped_also_when_it_comes_from_the_table() {
        // `/?"` and `/?a`, both indexed.
        for (field, expected) in [
            (&b"\x44\x84\x63\xfc\xfe\x7f"[..], &b"\x04\x05/?%22"[..]),
            (b"\x44\x83\x63\xfc\x1f", b"\x04\x83\x63\xfc\x1f"),
        ] {
            let input = [frame(HEADERS, END_HEADERS, field), frame(HEADERS, END_HEADERS, b"\xbe")].concat();
            assert_eq!(rewrite(&input, 1).unwrap(), frame(HEADERS, END_HEADERS, expected).repeat(2));
        }
    }

    #[test]
    fn a_block_is_limited_as_it_arrives_and_as_it_expands() {
        let endless = [frame(HEADERS, 0, b""), frame(CONTINUATION, 0, b"").repeat(1 << 17)].concat();
        let large_entry = [&b"\x41"[..], &loona_hpack::encoder::encode_integer(4000, 7), &[b'a'; 4000]].concat();
        let expanding = frame(HEADERS, END_HEADERS, &[large_entry, vec![0xbe; 1000]].concat());
        let interrupted = [frame(HEADERS, 0, b""), frame(0, 0, b"")].concat();
        for input in [endless, expanding, interrupted] {
            assert_eq!(rewrite(&input, 4096), Err(BadBlock));
        }
    }

    proptest! {
        #[test]
        fn a_decoder_without_a_table_reads_the_fields_that_another_library_encoded(
            requests in vec(vec((":path|:method|a|b", "GET|/[a\"<é]{0,2}|/\"{300}|x{900}"), 1..6), 1..30),
            cut: prop::sample::Index,
        ) {
            let mut encoder = loona_hpack::Encoder::new();
            let mut escaper = PathEscaper { passing: 0, ..PathEscaper::new(1 << 20) };
            for fields in requests {
                let block = encoder.encode(fields.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())));
                let (first, second) = block.split_at(cut.index(block.len()));
                let padded = [&[2, 0, 0, 0, 0, 7], first, &[0, 0]].concat();
                let input = [frame(HEADERS, PADDED | PRIORITY, &padded), frame(CONTINUATION, END_HEADERS, second)].concat();
                let mut output = Vec::new();
                escaper.feed(&mut input.as_slice(), &mut output).unwrap();
                let expected: Vec<(Vec<u8>, Vec<u8>)> = fields.into_iter().map(|(name, value)| {
                    let escaped = escape_target(value.as_bytes()).filter(|_| name == ":path");
                    (name.into(), escaped.unwrap_or(value.into()))
                }).collect();
                let decoded = loona_hpack::Decoder::new().decode(&output[FRAME_HEAD_BYTES + PRIORITY_BYTES..]);
                prop_assert_eq!(decoded.unwrap(), expected);
            }
        }

        #[test]
        fn where_a_read_ends_does_not_matter(frames in vec((0..10u8, any::<u8>(), vec(any::<u8>(), 0..8)), 0..6)) {
            let frames = frames.iter().flat_map(|(kind, flags, payload)| frame(*kind, *flags, payload));
            check_http2_frames(&frames.collect::<Vec<_>>());
        }
    }
}
