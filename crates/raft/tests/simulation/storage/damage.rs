//! Durable files that change or go are named with a remedy, and never served.
use std::{io::ErrorKind, path::PathBuf};

use proconsul_raft::internal::{read_file, write_durably};

use super::*;
use crate::{disk::Drive, life::Life};

const FILES: [&str; 6] = [
    "vote",
    "log/manifest",
    "log/000000000002.seg",
    "log/000000000003.seg",
    "snapshots/1-6-2/meta.json",
    "snapshots/1-6-2/state.bin",
];

fn sample_with(file: &str) -> (Arc<dyn Disk>, PathBuf) {
    let disk = Drive::new(0).mount(&Life::default());
    write_sample(&disk, RAFT);
    (disk, Path::new(RAFT).join(file))
}

fn flip(disk: &Arc<dyn Disk>, path: &Path, offset: u64) {
    let (file, mut byte) = (disk.open(path).unwrap(), [0]);
    file.read_at(offset, &mut byte).unwrap();
    file.write_at(offset, &[byte[0] ^ (1 << (offset % 8))]).unwrap();
}

#[track_caller]
fn assert_refused<T>(result: io::Result<T>, path: &Path, remedy: &str) {
    let error = result.err().unwrap_or_else(|| panic!("{path:?} is accepted"));
    let text = error.to_string();
    assert!(
        error.kind() == ErrorKind::InvalidData && text.starts_with(path.to_str().unwrap()) && text.contains(remedy),
        "{text}"
    );
}

#[test]
fn a_flipped_bit_is_refused_unless_its_byte_is_unused() {
    for file in FILES {
        let (disk, path) = sample_with(file);
        let (reader, bytes) = (open(&disk, RAFT).unwrap().0.reader(), read_file(&*disk, &path).unwrap().unwrap());
        for offset in 0..bytes.len() as u64 {
            flip(&disk, &path, offset);
            match reader.read(5..13, usize::MAX) {
                Ok(entries) => assert_eq!(entries, sample().entries),
                refused => assert_refused(refused, &path, "remove-peer"),
            }
            match open(&disk, RAFT) {
                Ok((.., stored)) => {
                    assert!(stored == sample() && file.ends_with(".seg") && offset > 280, "{file} at {offset}")
                }
                refused => assert_refused(refused, &path, "remove-peer"),
            }
            disk.open(&path).unwrap().write_at(0, &bytes).unwrap();
        }
    }
}

#[test]
fn a_missing_file_is_refused() {
    for file in FILES.into_iter().chain(["log"]) {
        let (disk, path) = sample_with(file);
        disk.remove(&path).unwrap();
        assert_refused(open(&disk, RAFT), &path, "is missing. Put it back");
    }
}

#[test]
fn a_shortened_file_is_refused() {
    for file in FILES {
        let (disk, path) = sample_with(file);
        let file = disk.open(&path).unwrap();
        for size in (0..file.size().unwrap()).rev() {
            file.resize(size).unwrap();
            assert_refused(open(&disk, RAFT), &path, "remove-peer");
        }
    }
}

#[test]
fn zeroed_entries_are_not_taken_for_the_end_of_the_log() {
    let (disk, path) = sample_with(FILES[3]);
    disk.open(&path).unwrap().write_at(0, &[0; 256]).unwrap();
    assert_refused(open(&disk, RAFT), &path, "at entry 9");
}

#[test]
fn a_damaged_snapshot_withholds_its_end_and_outranks_the_parser() {
    let (disk, directory) = sample_with("snapshots");
    let (_, snapshots, _) = open(&disk, RAFT).unwrap();
    let meta = save_snapshot(&snapshots, at(3, 12), &vec![1; 300_000]).unwrap();
    let path = directory.join(&meta.id).join("state.bin");
    flip(&disk, &path, 0);
    assert_refused(snapshots.read(&meta).unwrap().read_exact(&mut vec![0; 300_000]), &path, "remove-peer");
    assert_refused(
        snapshots.read(&meta).unwrap().parse::<()>(|_| Err(io::Error::other("no image"))),
        &path,
        "remove-peer",
    );
}

#[test]
fn a_later_format_is_refused() {
    let ((disk, path), json) = (sample_with("log/manifest"), r#"{"format":2,"content":[]}"#);
    write_durably(&*disk, &path, format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes())).as_bytes()).unwrap();
    assert_refused(open(&disk, RAFT), &path, "Start the version that wrote it");
}

#[test]
fn a_directory_of_consul_is_refused_and_left_alone() {
    for (file, name) in [("raft.db", "raft.db"), ("wal/wal-meta.db", "wal")] {
        let (disk, raft) = (Drive::new(0).mount(&Life::default()), Path::new(RAFT));
        write_durably(&*disk, &raft.join(file), b"").unwrap();
        assert_refused(open(&disk, raft), &raft.join(name), "docs/replace-consul.md");
        assert_eq!(disk.list(raft).unwrap(), [name]);
    }
}
