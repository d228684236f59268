//! Log, vote and snapshots by themselves.
mod consul; // the import of Consul's log stores, and the way back
mod crashes; // a fault at every disk operation, against a model
mod damage; // files that changed or went
mod files; // the real file system, and the format's fixture

use std::{
    io::{self, Read, Write},
    path::Path,
    sync::Arc,
};

use proconsul_msgpack::{Offset, Time};
use proconsul_raft::{
    Configuration, Entry, Position, Server,
    internal::{Log, SnapshotMeta, Snapshots, Vote},
    storage::Disk,
};

const RAFT: &str = "/data/raft";
const SEGMENT_BYTES: u64 = 400;

/// All that a directory holds.
#[derive(Clone, Debug, Default, PartialEq)]
struct Stored {
    vote: Vote,
    start: Position,
    entries: Vec<Entry>,
    snapshot: Option<(Position, Vec<u8>)>,
}

impl Stored {
    fn last(&self) -> Position {
        self.entries.last().map_or(self.start, Entry::position)
    }
}

/// Opens a directory and reads all of it.
fn open(disk: &Arc<dyn Disk>, raft: impl AsRef<Path>) -> io::Result<(Log, Snapshots, Stored)> {
    let (log, recovered) = Log::open(disk.clone(), raft.as_ref(), SEGMENT_BYTES)?;
    let snapshots = Snapshots::open(disk.clone(), raft.as_ref())?;
    let entries = log.reader().read(recovered.start.index + 1..u64::MAX, usize::MAX)?;
    let mut stored = Stored { vote: recovered.vote, start: recovered.start, entries, snapshot: None };
    if let Some(meta) = snapshots.newest() {
        assert_eq!((&meta.configuration, meta.configuration_at), (&configuration(), at(1, 2)));
        snapshots.read(&meta)?.read_to_end(&mut stored.snapshot.insert((meta.last, Vec::new())).1)?;
    }
    let mut terms: Vec<_> = stored.entries.iter().map(Entry::position).collect();
    terms.dedup_by_key(|position| position.term);
    assert_eq!((recovered.last, recovered.terms), (stored.last(), terms));
    assert!(recovered.committed <= recovered.last.index);
    Ok((log, snapshots, stored))
}

fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

fn entry(term: u64, index: u64, data_bytes: usize) -> Entry {
    let appended_at = Time::from_unix(1_700_000_000, index as u32).with_offset(Offset::East(3600));
    let (data, extensions) = (vec![index as u8 % 4; data_bytes].into(), vec![7; index as usize % 3].into());
    Entry { index, term, kind: index as u8 % 2, data, extensions, appended_at }
}

fn configuration() -> Configuration {
    let server = |id: &str, voter| Server { id: id.into(), address: format!("{id}:8300"), voter };
    Configuration { servers: vec![server("a", true), server("b", false)] }
}

fn save_snapshot(snapshots: &Snapshots, last: Position, state: &[u8]) -> io::Result<SnapshotMeta> {
    let mut writer = snapshots.create(last, configuration(), at(1, 2))?;
    writer.write_all(state)?;
    writer.finish()
}

/// Content of the fixture, and of the directories that are damaged.
fn sample() -> Stored {
    Stored {
        vote: Vote { term: 3, candidate: "a".into() },
        start: at(1, 4),
        entries: (5..=12).map(|index| entry(index / 4, index, 20)).collect(),
        snapshot: Some((at(1, 6), b"123456789".to_vec())),
    }
}

/// Writes [`sample`] into two segments, with a truncated entry left at the end of the first.
fn write_sample(disk: &Arc<dyn Disk>, raft: impl AsRef<Path>) {
    let ((mut log, snapshots, _), sample) = (open(disk, raft).unwrap(), sample());
    log.save_vote(&sample.vote).unwrap();
    log.reset(sample.start).unwrap();
    log.append(&sample.entries[..4], 4).unwrap();
    log.append(&[entry(2, 9, 1)], 6).unwrap();
    log.truncate_after(8).unwrap();
    log.append(&sample.entries[4..6], 8).unwrap();
    log.append(&sample.entries[6..], 10).unwrap();
    let (last, state) = sample.snapshot.unwrap();
    save_snapshot(&snapshots, last, &state).unwrap();
}
