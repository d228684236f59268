//! Consul's log stores: Bolt files, and the segments of raft-wal.
use std::path::Path;

use bytes::BufMut;
use proconsul_raft::{Entry, internal::consul, storage::StorageError};

use super::{disk::FixedFiles, sample_log};

/// The smallest pages that Bolt files have, so that inputs stay short.
const PAGE_BYTES: usize = 512;
const SEGMENT: &str = "raft/wal/00000000000000000001-0000000000000000.wal";

/// Flag: the checksums of batches are corrected, so that changed entries reach their parser.
const MEND: u8 = 1;
/// Flag: the segment is sealed after entry 3.
const SEALED: u8 = 2;

/// Input: the pages of `raft.db` after its meta pages. The first is the root.
///
/// The file is a log, or damage is reported with its name.
pub fn consul_boltdb(data: &[u8]) {
    let mut files = FixedFiles::default();
    files.add("raft/raft.db", bolt_file(data));
    inspect(&files, "raft/raft.db");
}

/// Input: a byte of flags, then the only segment of a raft-wal store.
///
/// The segment is a log, which ends where the list of segments says, or damage is reported with its name.
pub fn consul_wal(data: &[u8]) {
    let Some((flags, bytes)) = data.split_first() else { return };
    let mut segment = bytes.to_vec();
    if flags & MEND != 0 {
        mend(&mut segment);
    }
    let is_sealed = flags & SEALED != 0;
    let year = if is_sealed { "2026" } else { "0001" };
    let listed = format!(
        r#"{{"Segments":[{{"ID":0,"BaseIndex":1,"MinIndex":1,"MaxIndex":3,"Codec":1,"SealTime":"{year}-01-01T00:00:00Z"}}]}}"#
    );
    let buckets = [("stable".into(), inline(&[])), ("wal-meta".into(), inline(&[("m".into(), listed.into())]))];
    let mut files = FixedFiles::default();
    files.add("raft/wal/wal-meta.db", bolt_file(&leaf(2, 1, &buckets)));
    files.add(SEGMENT, segment);
    assert!(inspect(&files, SEGMENT).is_none_or(|last_index| !is_sealed || last_index == 3));
}

/// Returns the index of the log's last entry; `None`: the file is damaged.
fn inspect(files: &FixedFiles, file: &str) -> Option<u64> {
    match consul::inspect(files, Path::new("raft"), None) {
        Ok(summary) => {
            let summary = summary.expect("the directory is Consul's");
            assert!(summary.start <= summary.last && summary.last.term <= summary.vote.term, "{summary:?}");
            Some(summary.last.index)
        }
        Err(error) => {
            assert!(matches!(&error, StorageError::ConsulDamaged { path, .. } if path == Path::new(file)), "{error}");
            None
        }
    }
}

/// Corrects the checksums up to the first frame that is not whole.
fn mend(segment: &mut [u8]) -> Option<()> {
    let mut batch_start = 0;
    let mut offset = 32;
    loop {
        let header: [u8; 8] = *segment.get(offset..)?.first_chunk()?;
        if header[0] == 3 {
            let checksum = crc32c::crc32c(&segment[batch_start..offset]);
            segment[offset + 4..offset + 8].copy_from_slice(&checksum.to_le_bytes());
            batch_start = offset + 8;
        } else {
            offset += (u32::from_le_bytes(*header.last_chunk()?) as usize).next_multiple_of(8);
        }
        offset += 8;
    }
}

/// Puts two meta pages in front of pages, and fills up the last one.
fn bolt_file(pages: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    for transaction in [0, 1] {
        let mut meta = Vec::new();
        [0xED0C_DAED, 2, PAGE_BYTES as u32, 0].into_iter().for_each(|field| meta.put_u32_le(field));
        [2, 0, 0, 0, transaction].into_iter().for_each(|field| meta.put_u64_le(field));
        let fnv = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        meta.put_u64_le(meta.iter().fold(0xcbf2_9ce4_8422_2325, fnv));
        file.extend(padded([page_header(transaction, 4, 0), meta].concat()));
    }
    padded([&file, pages].concat())
}

fn padded(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
    bytes
}

fn page_header(number: u64, kind: u16, elements: usize) -> Vec<u8> {
    [&number.to_le_bytes()[..], &kind.to_le_bytes(), &(elements as u16).to_le_bytes(), &[0; 4]].concat()
}

fn leaf(number: u64, flags: u32, items: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    let mut page = page_header(number, 2, items.len());
    let mut data = Vec::new();
    for (at, (key, value)) in items.iter().enumerate() {
        let offset = (items.len() - at) * 16 + data.len();
        [flags, offset as u32, key.len() as u32, value.len() as u32].into_iter().for_each(|it| page.put_u32_le(it));
        data.extend([&key[..], value].concat());
    }
    [page, data].concat()
}

/// Value of a bucket whose only page is inside the value.
fn inline(items: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    [vec![0; 16], leaf(0, 0, items)].concat()
}

pub(super) fn boltdb_seeds() -> Vec<(&'static str, Vec<u8>)> {
    let item = |entry: &Entry| (entry.index.to_be_bytes().into(), proconsul_msgpack::to_vec(entry).expect("an entry"));
    let items: Vec<_> = sample_log().iter().map(item).collect();
    let term = 3_u64.to_be_bytes().to_vec();
    let stable = [("CurrentTerm", term.clone()), ("LastVoteCand", "a:8300".into()), ("LastVoteTerm", term)];
    let stable = inline(&stable.map(|(key, value)| (key.into(), value)));
    let root = |logs| leaf(2, 1, &[("conf".into(), stable.clone()), ("logs".into(), logs)]);
    let tree = |children: [u64; 2]| {
        let elements = children.map(|page| [[0; 8], page.to_le_bytes()].concat());
        let branch = [page_header(3, 1, 2), elements.concat()].concat();
        let pages = [root([3_u64.to_le_bytes(), [0; 8]].concat()), branch, leaf(4, 0, &items[..2])];
        [pages.map(padded).concat(), leaf(5, 0, &items[2..])].concat()
    };
    vec![
        ("empty-log", root(inline(&[]))),
        ("inline", root(inline(&items[..1]))),
        ("compacted", root(inline(&items[1..2]))),
        ("gap", root(inline(&[items[0].clone(), items[2].clone()]))),
        ("no-buckets", leaf(2, 1, &[])),
        ("tree", tree([4, 5])),
        ("out-of-order", tree([5, 4])),
        ("leaf-twice", tree([4, 4])),
        ("cycle", tree([4, 3])),
        ("beyond-the-end", tree([4, 9])),
    ]
}

pub(super) fn wal_seeds() -> Vec<(&'static str, Vec<u8>)> {
    let mut segment = [0x58EB_6B0D_u64, 1, 0, 1].map(u64::to_le_bytes).concat();
    for Entry { index, term, kind, data, extensions, appended_at } in sample_log() {
        let (time, time_bytes) = appended_at.to_binary();
        // Every number is below 128, so each varint is one byte.
        let head = [index as u8, term as u8, kind, data.len() as u8];
        let payload = [&head[..], &data, &[extensions.len() as u8], &extensions, &time[..time_bytes]].concat();
        segment.put_u32_le(1);
        segment.put_u32_le(payload.len() as u32);
        segment.put_slice(&payload);
        segment.resize(segment.len().next_multiple_of(8), 0);
        segment.put_u64_le(3);
    }
    mend(&mut segment);
    let seeds: [(_, _, &[u8]); 10] = [
        ("empty", 0, &[]),
        ("only-a-header", 0, &segment[..32]),
        ("preallocated", 0, &[&segment[..], &[0; 64]].concat()),
        ("batches-twice", MEND, &[&segment[..], &segment[32..]].concat()),
        ("sealed", SEALED, &segment),
        ("sealed-and-cut", SEALED, &segment[..160]),
        ("open", 0, &segment),
        ("open-mended", MEND, &segment),
        ("sealed-mended", SEALED | MEND, &segment),
        ("torn", 0, &segment[..segment.len() - 12]),
    ];
    seeds.map(|(name, flags, bytes)| (name, [&[flags], bytes].concat())).into()
}
