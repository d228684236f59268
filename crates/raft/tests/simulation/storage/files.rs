//! Storage on the real file system.
use std::{fs, io::ErrorKind, os::unix::fs::PermissionsExt};

use proconsul_raft::storage::{FileSystem, StorageError};
use tempfile::TempDir;

use super::*;

fn directory() -> (Arc<dyn Disk>, TempDir) {
    (Arc::new(FileSystem), tempfile::tempdir().unwrap())
}

pub(super) fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        FileSystem.list(from).unwrap().iter().for_each(|name| copy(&from.join(name), &to.join(name)));
    } else {
        fs::write(to, fs::read(from).unwrap()).unwrap();
    }
}

/// [`write_sample`] made the fixture. It is never made again: a new format gets another one.
#[test]
fn a_directory_of_format_1_opens() {
    let (disk, raft) = directory();
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/format-1"), raft.path());
    assert_eq!(open(&disk, &raft).unwrap().2, sample());
    let (mut log, recovered) = Log::open(disk, raft.path(), SEGMENT_BYTES).unwrap();
    assert_eq!(recovered.committed, 10);
    log.append(&[entry(3, 13, 1)], 12).unwrap();
}

#[test]
fn a_directory_is_private_and_has_one_user() {
    let (disk, raft) = directory();
    let first = open(&disk, &raft).unwrap();
    assert!(matches!(Log::open(disk.clone(), raft.path(), SEGMENT_BYTES), Err(StorageError::Locked(_))));
    drop(first);
    open(&disk, &raft).unwrap();
    for name in ["vote", "log", "log/000000000001.seg", "snapshots"] {
        assert_eq!(fs::metadata(raft.path().join(name)).unwrap().permissions().mode() & 0o077, 0, "{name}");
    }
}

#[test]
fn ranges_are_read_across_frames_and_segments_until_they_are_purged() {
    let (disk, raft) = directory();
    let (mut log, _) = Log::open(disk.clone(), raft.path(), 100_000).unwrap();
    let entries: Vec<_> = (1..=240).map(|index| entry(1, index, 1000)).collect();
    entries.chunks(40).for_each(|group| log.append(group, 0).unwrap());
    let reader = log.reader();
    for from in 0..240 {
        let range = from as u64 + 1..from as u64 + 51;
        assert_eq!(reader.read(range.clone(), usize::MAX).unwrap(), entries[from..240.min(from + 50)]);
        assert_eq!(reader.read(range.clone(), 3500).unwrap(), entries[from..240.min(from + 3)]);
        assert_eq!(reader.read(range, 0).unwrap(), entries[from..=from]);
    }
    log.purge(at(1, 159)).unwrap();
    assert_eq!([80, 81, 240, 241].map(|from| reader.read(from..300, 0).unwrap().len()), [0, 1, 1, 0]);
    assert_eq!(disk.list(&raft.path().join("log")).unwrap().len(), 3, "two segments and the manifest");
    assert_eq!(log.append(&[entry(1, 242, 0)], 0).unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[test]
fn the_newest_two_snapshots_are_kept_with_the_checksum_of_go() {
    let (disk, raft) = directory();
    let ((_log, snapshots, _), directory) = (open(&disk, &raft).unwrap(), raft.path().join("snapshots"));
    let oldest = save_snapshot(&snapshots, at(1, 5), b"old").unwrap();
    let reader = snapshots.read(&oldest).unwrap();
    let mut unfinished = snapshots.create(at(9, 99), configuration(), at(1, 2)).unwrap();
    let newest = save_snapshot(&snapshots, at(1, 10), b"123456789").unwrap();
    save_snapshot(&snapshots, at(1, 9), b"late").unwrap();
    unfinished.write_all(b"part").unwrap();
    assert_eq!(io::read_to_string(unfinished.read_back().unwrap()).unwrap(), "part");
    drop(unfinished);

    assert_eq!((snapshots.newest().as_ref(), disk.list(&directory).unwrap().len()), (Some(&newest), 2));
    assert_eq!(io::read_to_string(reader).unwrap(), "old");
    assert_eq!(snapshots.read(&oldest).err().unwrap().kind(), ErrorKind::NotFound);
    // 0x995dc9bbdf1939fa, the check value of CRC-64/XZ, which Go calls ECMA.
    assert!(
        fs::read_to_string(directory.join(newest.id).join("meta.json")).unwrap().contains(r#""CRC":"mV3Ju98ZOfo=""#)
    );
}
