//! Defines a frame, the on-disk form of one append to the log: a header, then a record for each entry. Numbers are little-endian.
//!
//! A frame begins with its segment's salt, a random number that no client knows. A salt is written only after
//! everything before it has been synced. So if a salt occurs anywhere after an invalid frame, that frame was durable
//! and has been corrupted. Otherwise the frame is an append that a crash has torn, which was never acknowledged.
//!
//! The frame's checksum makes the append atomic. A record's checksum lets a reader verify a part of a large frame.
use std::io;

use bytes::{Buf, BufMut, Bytes};
use proconsul_msgpack::Time;

use crate::{Entry, Position};

pub(super) const SALT_BYTES: usize = 8;
/// The size of the header before each append (a frame) in a log file. It holds the file's random marker, a checksum of all that follows,
/// the length of the entries' records, and the commit index.
pub(super) const HEADER_BYTES: usize = SALT_BYTES + 4 + 8 + 8;
/// The size of a record's header: a checksum of all that follows, the entry's index, term and kind, and the lengths of its time, data and
/// extensions.
const RECORD_HEADER_BYTES: usize = 4 + 8 + 8 + 1 + 1 + 4 + 4;

pub(super) type Salt = [u8; SALT_BYTES];

/// Encodes the entries of one append as a frame, with zeros in place of the segment's random marker (its salt).
pub(super) fn encode(entries: &[Entry], committed: u64) -> io::Result<Vec<u8>> {
    let length =
        |bytes: &Bytes| u32::try_from(bytes.len()).map_err(|_| io::Error::other("an entry is larger than 4 GiB"));
    let mut frame = Vec::with_capacity(HEADER_BYTES + entries.iter().map(Entry::size).sum::<usize>());
    frame.resize(HEADER_BYTES, 0);
    for entry in entries {
        let (start, (time, time_bytes)) = (frame.len(), entry.appended_at.to_binary());
        frame.put_u32_le(0);
        frame.put_u64_le(entry.index);
        frame.put_u64_le(entry.term);
        frame.put_slice(&[entry.kind, time_bytes as u8]);
        frame.put_u32_le(length(&entry.data)?);
        frame.put_u32_le(length(&entry.extensions)?);
        frame.put_slice(&time[..time_bytes]);
        frame.put_slice(&entry.data);
        frame.put_slice(&entry.extensions);
        set_checksum(&mut frame[start..]);
    }
    let records_bytes = frame.len() - HEADER_BYTES;
    let mut header = &mut frame[SALT_BYTES + 4..];
    header.put_u64_le(records_bytes as u64);
    header.put_u64_le(committed);
    set_checksum(&mut frame[SALT_BYTES..]);
    Ok(frame)
}

/// A frame whose checksum matches.
pub(super) struct Frame<'a> {
    pub(super) committed: u64,
    pub(super) records: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns the frame with which `bytes` begin, if it is whole. No frame is written without a record, and readers count on that.
    pub(super) fn parse(bytes: &'a [u8], salt: Salt) -> Option<Self> {
        let (header, rest) = bytes.split_at_checked(HEADER_BYTES)?;
        let mut header = &header.strip_prefix(&salt)?[4..];
        let records = rest.get(..usize::try_from(header.get_u64_le()).ok()?).filter(|records| !records.is_empty())?;
        has_checksum(&bytes[SALT_BYTES..HEADER_BYTES + records.len()])
            .then(|| Self { committed: header.get_u64_le(), records })
    }
}

/// A stored entry, not yet verified.
pub(super) struct Record<'a> {
    pub(super) position: Position,
    /// The entry as it is encoded in the log file, including its header and checksum.
    pub(super) bytes: &'a [u8],
    kind: u8,
    time: &'a [u8],
    data: &'a [u8],
    extensions: &'a [u8],
}

impl<'a> Record<'a> {
    /// Takes a record from the front of `from`.
    pub(super) fn take(from: &mut &'a [u8]) -> Option<Self> {
        let (mut header, rest) = from.split_at_checked(RECORD_HEADER_BYTES)?;
        header.advance(4);
        let position = Position { index: header.get_u64_le(), term: header.get_u64_le() };
        let kind = header.get_u8();
        let (time, rest) = rest.split_at_checked(header.get_u8().into())?;
        let (data, rest) = rest.split_at_checked(header.get_u32_le() as usize)?;
        let (extensions, rest) = rest.split_at_checked(header.get_u32_le() as usize)?;
        let bytes = &from[..from.len() - rest.len()];
        *from = rest;
        Some(Self { position, bytes, kind, time, data, extensions })
    }

    /// Returns the entry if the checksum matches. Its content is a copy: a value in the state must not pin a read buffer.
    pub(super) fn entry(&self) -> Option<Entry> {
        let appended_at = Time::from_binary(self.time).ok()?;
        has_checksum(self.bytes).then(|| Entry {
            index: self.position.index,
            term: self.position.term,
            kind: self.kind,
            data: Bytes::copy_from_slice(self.data),
            extensions: Bytes::copy_from_slice(self.extensions),
            appended_at,
        })
    }
}

/// True if `salt`, the random marker that begins each append in a log file, occurs anywhere in `bytes`. Blocks of zeros, the unused part of
/// the file, are skipped, because no marker has a zero byte.
pub(super) fn contains_salt(bytes: &[u8], salt: Salt) -> bool {
    const BLOCK: usize = 512;
    (0..bytes.len())
        .step_by(BLOCK)
        .map(|start| &bytes[start..])
        .any(|rest| !rest.starts_with(&[0; BLOCK]) && rest.windows(SALT_BYTES).take(BLOCK).any(|window| window == salt))
}

fn set_checksum(bytes: &mut [u8]) {
    let (checksum, rest) = bytes.split_at_mut(4);
    checksum.copy_from_slice(&crc32fast::hash(rest).to_le_bytes());
}

fn has_checksum(bytes: &[u8]) -> bool {
    bytes.split_first_chunk().is_some_and(|(checksum, rest)| u32::from_le_bytes(*checksum) == crc32fast::hash(rest))
}
