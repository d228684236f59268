//! Segments of the log. `docs/run/data-directory.md` has their format.
use std::{io, path::Path, sync::Arc};

use proconsul_raft::{
    Entry,
    internal::{Log, Recovered},
    storage::{Disk, StorageError},
};

use super::{
    disk::{Content, FixedFiles},
    sample_log,
};

const SEGMENT: &str = "raft/log/000000000001.seg";
/// First bytes of every frame.
const SALT: [u8; 8] = *b"acegikmo";
/// Salt, checksum, length of the records, commit hint.
const FRAME_HEADER_BYTES: usize = 28;
/// Zeros behind the input, so that one more entry needs no new file.
const ROOM_BYTES: usize = 128;

/// Flag: the checksums of frames are corrected, so that changed records reach their parser.
const MEND: u8 = 1;
/// Flag: a second segment follows entry 3 of term 2.
const SEALED: u8 = 2;

/// Input: a byte of flags, then the start of a log's first segment.
///
/// Damage is reported with the file's name. A log that opens has every entry up to its last, and keeps them and one more over a restart.
pub fn raft_log(data: &[u8]) {
    let Some((flags, bytes)) = data.split_first() else { return };
    let mut segment = bytes.to_vec();
    if flags & MEND != 0 {
        mend(&mut segment);
    }
    let (disk, _) = directory(segment, flags & SEALED != 0);
    let read = |log: &Log| log.reader().read(1..u64::MAX, usize::MAX);
    let opened = open(&disk).map_err(io::Error::from).and_then(|(log, recovered)| Ok((read(&log)?, log, recovered)));
    let (mut entries, mut log, Recovered { last, terms, .. }) = match opened {
        Ok(opened) => opened,
        Err(error) => {
            assert!(error.to_string().contains(SEGMENT), "{error}");
            return;
        }
    };
    assert!(entries.iter().map(|entry| entry.index).eq(1..=last.index));
    assert!(entries.chunk_by(|a, b| a.term == b.term).map(|term| term[0].position()).eq(terms));

    let next = [Entry { index: last.index + 1, term: last.term, ..Entry::default() }];
    log.append(&next, 0).expect("there is room");
    entries.extend(next);
    drop(log);
    assert_eq!(read(&open(&disk).expect("it opened before").0).expect("it was read before"), entries);
}

fn open(disk: &Arc<dyn Disk>) -> Result<(Log, Recovered), StorageError> {
    Log::open(Arc::clone(disk), Path::new("raft"), 0)
}

/// Corrects checksums up to the first frame that is not whole.
fn mend(mut rest: &mut [u8]) -> Option<()> {
    loop {
        let records = usize::try_from(u64::from_le_bytes(*rest.get(12..)?.first_chunk()?)).ok()?;
        let frame;
        (frame, rest) = rest.split_at_mut_checked(records.checked_add(FRAME_HEADER_BYTES)?)?;
        let checksum = crc32fast::hash(&frame[12..]);
        frame[8..12].copy_from_slice(&checksum.to_le_bytes());
    }
}

/// Returns a directory around a first segment, and that file.
fn directory(mut segment: Vec<u8>, sealed: bool) -> (Arc<dyn Disk>, Content) {
    let document = |content: &str| {
        let json = format!(r#"{{"format":1,"content":{content}}}"#);
        format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes())).into_bytes()
    };
    let describe = |number: u64, term: u64, index: u64, size: usize| {
        let salt = u64::from_le_bytes(SALT);
        format!(r#"{{"number":{number},"after_term":{term},"after_index":{index},"size":{size},"salt":{salt}}}"#)
    };
    segment.extend([0; ROOM_BYTES]);
    let (mut files, mut listed) = (FixedFiles::default(), vec![describe(1, 0, 0, segment.len())]);
    if sealed {
        listed.push(describe(2, 2, 3, ROOM_BYTES));
        files.add("raft/log/000000000002.seg", vec![0; ROOM_BYTES]);
    }
    files.add("raft/vote", document(r#"{"term":3,"candidate":"a"}"#));
    files.add("raft/log/manifest", document(&format!(r#"{{"committed":0,"segments":[{}]}}"#, listed.join(","))));
    let segment = files.add(SEGMENT, segment);
    (Arc::new(files), segment)
}

/// Returns the used part of a segment after appends of `batch` entries each.
fn written(entries: &[Entry], batch: usize) -> Vec<u8> {
    let (disk, segment) = directory(vec![0; 1024], false);
    let (mut log, _) = open(&disk).expect("an empty log opens");
    entries.chunks(batch).for_each(|batch| log.append(batch, 2).expect("there is room"));
    let bytes = segment.bytes();
    bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)].to_vec()
}

pub(super) fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let log = sample_log();
    let (one, frames, batch) = (written(&log[..1], 1), written(&log, 1), written(&log, 4));
    let unproven = &one[..one.len() - SALT.len()];
    let seeds: [(_, _, &[u8]); 10] = [
        ("empty", 0, &[]),
        ("salt", 0, &SALT),
        ("frames", 0, &frames),
        ("frames-mended", MEND, &frames),
        ("batch-mended", MEND, &batch),
        ("unproven", 0, unproven),
        ("torn", 0, &one[..40]),
        ("frame-twice", MEND, &[unproven, &one].concat()),
        ("sealed-within-a-frame", SEALED | MEND, &batch),
        ("sealed-and-empty", SEALED, &[]),
    ];
    seeds.map(|(name, flags, bytes)| (name, [&[flags], bytes].concat())).into()
}
