//! The log store `wal/`: a Bolt file with term, vote and the list of segments, and a file for each segment. Numbers are little-endian.
//!
//! A segment is a header and a sequence of frames. Each append is a batch of entry frames that ends in a commit frame with the CRC-32C
//! of the batch. The last batch of a sealed segment also has an index frame. Truncations change only the list of segments.
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use proconsul_msgpack::Time;
use serde::Deserialize;

use super::{
    bolt::Bolt,
    source::{StableStore, Visit},
};
use crate::{
    Entry,
    storage::{
        Disk, StorageError, disk,
        error::{At, cannot_switch},
    },
};

pub(super) const DIRECTORY: &str = "wal";
pub(super) const META_FILE: &str = "wal-meta.db";
const MAGIC: u64 = 0x58EB_6B0D;
/// The only encoding of entries that Consul uses.
const BINARY_CODEC: u64 = 1;
/// The size of a raft-wal segment's header, which has the magic number, the first index, the segment ID and the codec.
const FILE_HEADER_BYTES: usize = 32;
/// The size of a raft-wal frame's header: kind (1 byte), unused (3), length or checksum (4). Frames are padded to a multiple of this
/// size.
const FRAME_HEADER_BYTES: usize = 8;
const ENTRY: u32 = 1;
const INDEX: u32 = 2;
const COMMIT: u32 = 3;
/// Go's zero time in JSON, which is the `SealTime` of the open segment.
const NEVER: &str = "0001-01-01T00:00:00Z";

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WalManifest {
    segments: Option<Vec<WalSegment>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WalSegment {
    #[serde(rename = "ID")]
    id: u64,
    /// Index of the first entry in the file.
    base_index: u64,
    /// Index of the first entry in this segment file that log truncation has not removed. `max_index` is the last such entry, but is not
    /// set in the newest segment, which is still being appended to.
    min_index: u64,
    max_index: u64,
    codec: u64,
    seal_time: String,
}

/// An open raft-wal log store.
pub(super) struct Wal {
    directory: PathBuf,
    segments: Vec<WalSegment>,
}

impl Wal {
    pub(super) fn open(disk: &dyn Disk, raft: &Path) -> Result<(Self, StableStore), StorageError> {
        let directory = raft.join(DIRECTORY);
        let bolt = Bolt::open(disk, &directory.join(META_FILE))?;
        let stable = StableStore::read(&bolt, "stable", u64::from_le_bytes)?;
        let mut manifest = WalManifest::default();
        bolt.for_each("wal-meta", &mut |key, value| {
            if key == "m" {
                let parsed = serde_json::from_slice(&value);
                manifest = parsed.map_err(|error| bolt.damaged(format!("its list of segments is invalid: {error}")))?;
            }
            Ok(())
        })?;
        let segments = manifest.segments.unwrap_or_default();
        if let Some(other) = segments.iter().find(|segment| segment.codec != BINARY_CODEC) {
            return Err(bolt.damaged(format!("{} has the unknown codec {}", other.name(), other.codec)));
        }
        let follows = |pair: &[WalSegment]| pair[0].is_sealed() && pair[0].base_index < pair[1].base_index;
        if !segments.windows(2).all(follows) {
            return Err(bolt.damaged("its segments are out of order"));
        }
        Ok((Self { directory, segments }, stable))
    }

    /// Returns the total length of the segment files. The open segment has its full length from the start.
    pub(super) fn size(&self, disk: &dyn Disk) -> u64 {
        let size = |segment: &WalSegment| disk.open(&self.directory.join(segment.name())).ok()?.size().ok();
        self.segments.iter().filter_map(size).sum()
    }

    /// Calls `visit` with each entry. One segment at a time is in memory.
    ///
    /// A damaged batch whose entries are all in the snapshot at `snapshot_index` is left out. Consul starts on such a log too, and keeps
    /// thousands of entries before its snapshot, so no new snapshot would remove the damage.
    pub(super) fn for_each(&self, disk: &dyn Disk, snapshot_index: u64, visit: Visit<'_>) -> Result<(), StorageError> {
        for segment in &self.segments {
            let path = self.directory.join(segment.name());
            let bytes = disk::read(disk, &path).at(&path)?;
            segment.read(&bytes.ok_or_else(|| segment.missing(&path))?.into(), &path, snapshot_index, visit)?;
        }
        Ok(())
    }
}

impl WalSegment {
    fn name(&self) -> String {
        format!("{:020}-{:016x}.wal", self.base_index, self.id)
    }

    fn is_sealed(&self) -> bool {
        self.seal_time != NEVER
    }

    /// Returns the error for a segment without a file.
    ///
    /// Consul lists a new segment before it creates the file, and creates a missing one at its next start. A file that
    /// was deleted with its entries looks the same, so only the operator can decide.
    fn missing(&self, path: &Path) -> StorageError {
        // A segment that is marked as full (sealed), or whose first entries were truncated, must once have had a file with entries. So that
        // file was lost.
        if self.is_sealed() || self.min_index > self.base_index {
            return StorageError::consul_damaged(path, "it is missing");
        }
        let remedy = "If Consul was killed before it created this file, start and stop Consul once, which repairs the \
            log, and try again. If the file was deleted, do not start Consul: see docs/run/data-directory.md";
        cannot_switch(path, "the newest segment of Consul's log is missing", remedy)
    }

    fn read(&self, file: &Bytes, path: &Path, snapshot_index: u64, visit: Visit<'_>) -> Result<(), StorageError> {
        let damaged = |damage: String| StorageError::consul_damaged(path, damage);
        let header = [MAGIC, self.base_index, self.id, self.codec].map(u64::to_le_bytes);
        let last_wanted = if self.is_sealed() { self.max_index } else { u64::MAX };
        let mut next_index = self.base_index;
        let mut offset = 0;
        while next_index <= last_wanted {
            let Some((payloads, end)) = batch(file, offset) else {
                let is_in_snapshot = |last_lost: u64| last_lost <= snapshot_index;
                match later_batch(file, offset, next_index) {
                    Some((start, first_index)) if is_in_snapshot(first_index - 1) => {
                        (offset, next_index) = (start, first_index);
                        continue;
                    }
                    _ if is_in_snapshot(last_wanted) => return Ok(()),
                    // This is the end of the open segment, or an append that a crash has torn and that Consul never acknowledged.
                    None if !self.is_sealed() => break,
                    _ => return Err(damaged(format!("the checksum does not match at entry {next_index}"))),
                }
            };
            if !file.starts_with(header.as_flattened()) {
                return Err(damaged("its header belongs to another segment".to_owned()));
            }
            for payload in payloads {
                let entry = decode(payload).filter(|entry| entry.index == next_index && entry.index < u64::MAX);
                let entry = entry.ok_or_else(|| damaged(format!("entry {next_index} cannot be decoded")))?;
                if (self.min_index..=last_wanted).contains(&next_index) {
                    visit(entry, path)?;
                }
                next_index += 1;
            }
            offset = end;
        }
        // A truncation keeps at least one entry of the open segment, or else replaces the segment.
        if self.min_index > self.base_index && self.min_index >= next_index {
            return Err(damaged(format!("it ends before entry {}", self.min_index)));
        }
        Ok(())
    }
}

/// Returns the kind of the frame at `offset`, and its length or checksum.
fn frame_header(file: &[u8], offset: usize) -> Option<(u32, u32)> {
    let mut header = file.get(offset..)?.get(..FRAME_HEADER_BYTES)?;
    Some((header.get_u32_le(), header.get_u32_le()))
}

fn payload(file: &Bytes, frame: usize, length: u32) -> Option<Bytes> {
    Some(file.slice_ref(file.get(frame + FRAME_HEADER_BYTES..)?.get(..length as usize)?))
}

/// Parses one append (a batch of entries and their checksum) at offset `start` of a raft-wal segment file. Returns the encoded entries and
/// the offset after the batch, or `None` if it is incomplete or corrupt. The first batch's checksum also covers the file's header.
fn batch(file: &Bytes, start: usize) -> Option<(Vec<Bytes>, usize)> {
    let mut payloads = Vec::new();
    let mut offset = start.max(FILE_HEADER_BYTES);
    loop {
        match frame_header(file, offset)? {
            (COMMIT, sum) => {
                return (crc32c::crc32c(&file[start..offset]) == sum).then(|| (payloads, offset + FRAME_HEADER_BYTES));
            }
            (kind @ (ENTRY | INDEX), length) => {
                let payload = payload(file, offset, length)?;
                offset += FRAME_HEADER_BYTES + payload.len().next_multiple_of(FRAME_HEADER_BYTES);
                payloads.extend((kind == ENTRY).then_some(payload));
            }
            _ => return None,
        }
    }
}

/// Finds the batch that follows an invalid batch at `start`, which should begin with `index`, and returns its offset
/// and its first index. Consul begins a batch only when the previous one is synced. So if a later batch exists, the
/// invalid one was durable and is corrupt, and is not a torn append.
fn later_batch(file: &Bytes, start: usize, index: u64) -> Option<(usize, u64)> {
    (start..file.len()).step_by(FRAME_HEADER_BYTES).filter(|offset| file[*offset] == COMMIT as u8).find_map(|offset| {
        let next = offset + FRAME_HEADER_BYTES;
        let (Some((COMMIT, _)), Some((ENTRY, length))) = (frame_header(file, offset), frame_header(file, next)) else {
            return None;
        };
        let first = decode(payload(file, next, length)?)?;
        (first.index > index).then_some((next, first.index))
    })
}

/// Decodes varints of index, term and kind; data and extensions, each after its length; and the time.
fn decode(mut bytes: Bytes) -> Option<Entry> {
    let index = varint(&mut bytes)?;
    let term = varint(&mut bytes)?;
    let kind = u8::try_from(varint(&mut bytes)?).ok()?;
    let mut field = || {
        let length = usize::try_from(varint(&mut bytes)?).ok()?;
        (length <= bytes.len()).then(|| bytes.split_to(length))
    };
    let data = field()?;
    let extensions = field()?;
    Some(Entry { index, term, kind, data, extensions, appended_at: Time::from_binary(&bytes).ok()? })
}

fn varint(bytes: &mut Bytes) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
