//! The import of Consul's log stores, and the way back.
//!
//! raft-wal 0.4.1 with segments of 4 KiB, and raft-boltdb 2.2.2, wrote the fixtures with the same calls: entries 1 to 60 in term 1, 61 to
//! 80 in term 2, a truncation after 70, 71 to 90 in term 3, a compaction up to 25, and a vote for `b:8300` in term 4. hashicorp/raft
//! 1.7.3 wrote snapshots at 30 and 40. The BoltDB store has the times of go-msgpack 1.1.5; the binary's tests have those of Consul 1.21.
mod histories; // deleted logs, recoveries and volumes

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

use parking_lot::Mutex;
use proconsul_raft::{Image, Output, StateMachine};
use proconsul_raft::{
    internal::{
        consul::{export, import, inspect, is_consuls},
        read_file, write_durably,
    },
    storage::{FileSystem, StorageError},
};

use super::*;
use crate::{
    disk::{Drive, Faults, Trap},
    life::Life,
};

const FIXTURES: [&str; 2] = ["consul-wal", "consul-boltdb"];
const MARKER: &str = "/data/marker";
/// The open segment, with the batches of entries 87 and 88, and 89 and 90.
const OPEN_SEGMENT: &str = "wal/00000000000000000087-0000000000000006.wal";
const SEALED_SEGMENT: &str = "wal/00000000000000000053-0000000000000003.wal";

type Files = BTreeMap<PathBuf, Vec<u8>>;
type Damage = fn(&mut Vec<u8>);

fn fixture_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// Reads the files below a real directory, by their relative paths.
fn files_in(directory: &Path) -> Files {
    let read = |name: String| match directory.join(&name) {
        path if path.is_dir() => {
            files_in(&path).into_iter().map(|(at, bytes)| (Path::new(&name).join(at), bytes)).collect()
        }
        path => Files::from([(name.into(), fs::read(path).unwrap())]),
    };
    FileSystem.list(directory).unwrap().into_iter().flat_map(read).collect()
}

fn drive_with(files: &Files, seed: u64) -> Drive {
    let drive = Drive::new(seed);
    let disk = drive.mount(&Life::default());
    files.iter().for_each(|(path, bytes)| write_durably(&*disk, &Path::new(RAFT).join(path), bytes).unwrap());
    drive
}

/// Content of the fixtures. Entry 26 is the first that they have, so it becomes the start.
fn expected() -> Stored {
    let entry = |index: u64| Entry {
        index,
        term: 1 + u64::from(index > 60) + u64::from(index > 70),
        kind: Entry::COMMAND,
        data: format!("entry {index}").repeat(if index == 50 { 1200 } else { index as usize % 7 * 10 }).into(),
        extensions: if index.is_multiple_of(5) { "chunk" } else { "" }.into(),
        appended_at: Time::from_unix(1_700_000_000, index as u32),
    };
    Stored {
        vote: Vote { term: 4, candidate: "b".into() },
        start: at(1, 26),
        entries: (27..=90).map(entry).collect(),
        snapshot: Some((at(1, 40), "state at 40".into())),
    }
}

fn import_and_open(disk: &Arc<dyn Disk>, raft: &Path) -> io::Result<Stored> {
    let mut mark = || if raft == Path::new(RAFT) { write_durably(&**disk, MARKER.as_ref(), b"") } else { Ok(()) };
    import(&**disk, raft, 8000, &mut mark)?;
    Ok(open(disk, raft)?.2)
}

#[test]
fn a_compacted_and_truncated_store_is_imported_whole_and_set_aside_unchanged() {
    for name in FIXTURES {
        let (disk, raft): (Arc<dyn Disk>, _) = (Arc::new(FileSystem), tempfile::tempdir().unwrap());
        files::copy(&fixture_path(name), raft.path());
        let before = files_in(raft.path());
        let summary = inspect(&*disk, raft.path(), None).unwrap().unwrap();
        assert_eq!((summary.vote, summary.last, summary.is_locked), (expected().vote, at(3, 90), false));
        assert_eq!(files_in(raft.path()), before, "inspecting changes nothing");

        assert_eq!(import_and_open(&disk, raft.path()).unwrap(), expected(), "{name}");
        let after = files_in(raft.path());
        for (path, bytes) in before {
            let mut parts: Vec<_> = path.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
            parts[0] += ".consul";
            assert!(after[&PathBuf::from_iter(parts)] == bytes, "{}", path.display());
        }
        assert_eq!(import(&*disk, raft.path(), 8000, &mut || panic!("no switch")).unwrap(), None);
    }
}

#[test]
fn a_directory_in_use_is_refused_in_both_directions() {
    for (name, locked) in FIXTURES.into_iter().zip(["wal/wal-meta.db", "raft.db"]) {
        let (disk, raft): (Arc<dyn Disk>, _) = (Arc::new(FileSystem), tempfile::tempdir().unwrap());
        files::copy(&fixture_path(name), raft.path());
        let (before, locked) = (files_in(raft.path()), raft.path().join(locked));
        let lock = disk.lock(&locked).unwrap();
        let error = import(&*disk, raft.path(), 8000, &mut || panic!("no switch")).unwrap_err();
        assert!(matches!(&error, StorageError::LockedByConsul(path) if *path == locked), "{error}");
        assert!(inspect(&*disk, raft.path(), None).unwrap().unwrap().is_locked);
        assert_eq!(files_in(raft.path()), before);
        drop(lock);

        import_and_open(&disk, raft.path()).unwrap();
        let _running = open(&disk, &raft).unwrap();
        assert!(matches!(export(&disk, raft.path(), &mut drop), Err(StorageError::Locked(_))));
    }
}

/// Runs `attempt` with a fault at each of its disk operations in turn, and then `check` on the drive.
fn with_every_fault(prepare: impl Fn(u64) -> Drive, attempt: impl Fn(&Arc<dyn Disk>), check: impl Fn(&Drive, &str)) {
    for (trap, cuts_power) in [(Trap::Crash, true), (Trap::Crash, false), (Trap::Full, false), (Trap::Error, true)] {
        for step in 0.. {
            let drive = prepare(step.into());
            *drive.faults() = Faults { trap: Some((step, trap)), ..Faults::default() };
            attempt(&drive.mount(&Life::default()));
            let is_beyond_the_end = std::mem::take(&mut *drive.faults()).trap.is_some();
            if cuts_power {
                drive.cut_power();
            }
            check(&drive, &format!("{trap:?} at step {step}"));
            if is_beyond_the_end {
                assert!(step > 20, "only {step} steps");
                break;
            }
        }
    }
}

#[test]
fn a_fault_at_any_step_of_an_import_loses_nothing_and_never_lets_consul_start_on_a_part() {
    let files = files_in(&fixture_path("consul-wal"));
    let attempt = |disk: &Arc<dyn Disk>| drop(import_and_open(disk, RAFT.as_ref()));
    with_every_fault(
        |seed| drive_with(&files, seed),
        attempt,
        |drive, case| {
            let disk = drive.mount(&Life::default());
            let is_in_place = |(path, bytes): (&PathBuf, &Vec<u8>)| {
                read_file(&*disk, &Path::new(RAFT).join(path)).unwrap().as_ref() == Some(bytes)
            };
            assert!(drive.has(MARKER) || files.iter().all(is_in_place), "{case}");
            assert_eq!(import_and_open(&disk, RAFT.as_ref()).expect(case), expected(), "{case}");
        },
    );
}

#[test]
fn a_fault_at_any_step_of_the_way_back_loses_nothing_whichever_direction_comes_next() {
    let files = files_in(&fixture_path("consul-wal"));
    let prepare = |seed| {
        let drive = drive_with(&files, seed);
        let disk = drive.mount(&Life::default());
        import_and_open(&disk, RAFT.as_ref()).unwrap();
        open(&disk, RAFT).unwrap().0.append(&[entry(4, 91, 5000)], 0).unwrap();
        drive
    };
    let attempt = |disk: &Arc<dyn Disk>| drop(export(disk, RAFT.as_ref(), &mut drop));
    let turns_back = std::cell::Cell::new(false);
    with_every_fault(prepare, attempt, |drive, case| {
        let disk = drive.mount(&Life::default());
        if turns_back.replace(!turns_back.get()) {
            export(&disk, RAFT.as_ref(), &mut drop).expect(case);
            assert!(is_consuls(&*disk, RAFT.as_ref()).unwrap() && !drive.has("/data/raft/log"), "{case}");
        }
        let found = import_and_open(&disk, RAFT.as_ref()).expect(case);
        let mut expected = expected();
        expected.entries.push(entry(4, 91, 5000));
        // Each import turns the first entry into the start.
        expected.entries.retain(|entry| entry.index > found.start.index);
        assert!(found.start.index <= 27, "{case}");
        assert_eq!(Stored { start: expected.start, ..found }, expected, "{case}");
    });
}

#[test]
fn a_log_of_several_levels_of_pages_survives_the_way_back_and_forth() {
    let (disk, raft): (Arc<dyn Disk>, _) = (Arc::new(FileSystem), tempfile::tempdir().unwrap());
    let entries: Vec<_> = (1..=600).map(|index| entry(1, index, index as usize * 37 % 9000)).collect();
    open(&disk, &raft).unwrap().0.append(&entries, 0).unwrap();
    let mut waits = Vec::<Duration>::new();
    assert_eq!(export(&disk, raft.path(), &mut |lease| waits.push(lease)).unwrap().unwrap().last, at(1, 600));
    assert_eq!(export(&disk, raft.path(), &mut |lease| waits.push(lease)).unwrap(), None);
    assert_eq!((import_and_open(&disk, raft.path()).unwrap().entries, waits), (entries, vec![]));
}

#[test]
fn a_server_below_its_vote_floor_is_not_handed_back() {
    let drive = drive_with(&files_in(&fixture_path("consul-wal")), 0);
    let disk = drive.mount(&Life::default());
    import_and_open(&disk, RAFT.as_ref()).unwrap();
    let json = r#"{"format":1,"content":{"term":3,"index":91,"voters":["a"]}}"#;
    let floor = format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes()));
    write_durably(&*disk, &Path::new(RAFT).join("floor"), floor.as_bytes()).unwrap();
    assert!(matches!(export(&disk, RAFT.as_ref(), &mut drop), Err(StorageError::BelowVoteFloor(_))));
}

#[test]
fn only_the_last_batch_may_be_torn() {
    let whole = files_in(&fixture_path("consul-wal"));
    let segment = &whole[Path::new(OPEN_SEGMENT)];
    let find = |text: &str| segment.windows(text.len()).position(|bytes| bytes == text.as_bytes()).unwrap();
    let with = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut files = whole.clone();
        change(files.get_mut(Path::new(OPEN_SEGMENT)).unwrap());
        import_and_open(&drive_with(&files, 0).mount(&Life::default()), RAFT.as_ref()).map(|stored| stored.last())
    };
    let (in_last, in_earlier) = (find("entry 90"), find("entry 87"));
    assert_eq!(with(&|bytes| bytes[in_last..].fill(0)).unwrap(), at(3, 88));
    assert_eq!(with(&|bytes| bytes.truncate(in_last)).unwrap(), at(3, 88));
    assert_eq!(with(&|bytes| bytes[find("entry 89")..in_last].fill(0)).unwrap(), at(3, 88), "sectors out of order");
    assert_eq!(with(&|bytes| bytes.fill(0)).unwrap(), at(3, 86));
    for damage in [0..8, in_earlier..in_earlier + 1, 32..in_earlier] {
        let error = with(&|bytes| bytes[damage.clone()].fill(0)).unwrap_err().to_string();
        assert!(error.contains(OPEN_SEGMENT) && error.contains("at entry 87"), "{error}");
    }
}

#[test]
fn damage_is_refused_by_the_name_of_its_file_and_changes_nothing() {
    for (name, locked) in FIXTURES.into_iter().zip(["wal/wal-meta.db", "raft.db"]) {
        let whole = files_in(&fixture_path(name));
        let newest = |file: &str| whole.keys().rfind(|path| path.ends_with(file)).unwrap().clone();
        let mut cases: Vec<(PathBuf, Damage)> = vec![
            (newest("state.bin"), |bytes| bytes[0] ^= 1),
            (newest("state.bin"), |bytes| bytes.truncate(5)),
            (newest("meta.json"), Vec::clear),
            (locked.into(), |bytes| bytes[..8192].fill(0)),
            (locked.into(), |bytes| bytes.truncate(8192)),
        ];
        if name == "consul-wal" {
            cases.push((SEALED_SEGMENT.into(), |bytes| bytes[100] ^= 1));
            cases.push((SEALED_SEGMENT.into(), |bytes| bytes.truncate(4000)));
        }
        for (file, damage) in cases {
            let mut files = whole.clone();
            damage(files.get_mut(&file).unwrap());
            assert_refused_unchanged(&files, &file);
        }
    }
    for missing in [SEALED_SEGMENT, "wal/wal-meta.db"].map(Path::new) {
        let mut files = files_in(&fixture_path("consul-wal"));
        files.remove(missing);
        assert_refused_unchanged(&files, missing);
    }
    let mut files = files_in(&fixture_path("consul-boltdb"));
    files.retain(|path, _| !path.starts_with("snapshots"));
    assert_refused_unchanged(&files, "raft.db".as_ref());
}

#[test]
fn a_missing_newest_segment_is_refused_with_the_advice_to_start_consul_once() {
    let mut files = files_in(&fixture_path("consul-wal"));
    files.remove(Path::new(OPEN_SEGMENT));
    for text in refusals_without_a_change(&files).map(|error| error.to_string()) {
        assert!(text.contains(OPEN_SEGMENT) && text.contains("start and stop Consul once"), "{text}");
    }
}

#[test]
fn damage_before_the_snapshot_costs_no_entry_after_it() {
    let after_snapshot =
        |stored: Stored| (stored.snapshot, Vec::from_iter(stored.entries.into_iter().filter(|entry| entry.index > 40)));
    let import_damaged = |files: &Files, file: &str, offset: usize| {
        let mut files = files.clone();
        files.get_mut(Path::new(file)).unwrap()[offset] ^= 0x80;
        import_and_open(&drive_with(&files, 0).mount(&Life::default()), RAFT.as_ref()).map(after_snapshot)
    };
    let find = |bytes: &[u8], text: &[u8]| bytes.windows(text.len()).position(|window| window == text).unwrap();

    // The first segment ends at entry 36. The second has entries on both sides of the snapshot.
    let files = files_in(&fixture_path("consul-wal"));
    let whole = "wal/00000000000000000021-0000000000000001.wal";
    let shared = "wal/00000000000000000037-0000000000000002.wal";
    for offset in (32..files[Path::new(whole)].len()).step_by(37) {
        assert_eq!(import_damaged(&files, whole, offset).unwrap(), after_snapshot(expected()), "byte {offset}");
    }
    let offset_of = |index: u64| find(&files[Path::new(shared)], format!("entry {index}").as_bytes());
    assert_eq!(import_damaged(&files, shared, offset_of(37)).unwrap(), after_snapshot(expected()));
    assert!(import_damaged(&files, shared, offset_of(41)).is_err());

    // BoltDB has no checksums, so the damage hits the entry's index, which then differs from its key.
    let files = files_in(&fixture_path("consul-boltdb"));
    for (index, is_imported) in [(33, true), (41, false)] {
        let field = [b"Index", &[index][..]].concat();
        let mut damaged = files.clone();
        let file = damaged.get_mut(Path::new("raft.db")).unwrap();
        let copies: Vec<_> = (0..file.len()).filter(|offset| file[*offset..].starts_with(&field)).collect();
        copies.into_iter().for_each(|offset| file[offset + 5] = 127);
        let imported = import_and_open(&drive_with(&damaged, 0).mount(&Life::default()), RAFT.as_ref());
        assert_eq!(imported.ok().map(after_snapshot), is_imported.then(|| after_snapshot(expected())), "entry {index}");
    }
}

#[track_caller]
fn assert_refused_unchanged(files: &Files, file: &Path) {
    for error in refusals_without_a_change(files) {
        assert!(matches!(&error, StorageError::ConsulDamaged { path, .. } if path.ends_with(file)), "{error}");
    }
}

/// Returns the errors of an inspection and of an import.
fn refusals_without_a_change(files: &Files) -> [StorageError; 2] {
    let disk = drive_with(files, 0).mount(&Life::default());
    let before = disk.list(RAFT.as_ref()).unwrap();
    let imported = import(&*disk, RAFT.as_ref(), 8000, &mut || panic!("no switch"));
    let errors = [inspect(&*disk, RAFT.as_ref(), None).unwrap_err(), imported.unwrap_err()];
    assert_eq!(disk.list(RAFT.as_ref()).unwrap(), before);
    errors
}

#[test]
fn a_bolt_file_wins_over_a_wal_and_two_programs_logs_are_refused() {
    let mut files = files_in(&fixture_path("consul-boltdb"));
    files.insert("wal/wal-meta.db".into(), "unused".into());
    let disk = drive_with(&files, 0).mount(&Life::default());
    assert_eq!(import_and_open(&disk, RAFT.as_ref()).unwrap(), expected());
    write_durably(&*disk, &Path::new(RAFT).join("raft.db"), &files[Path::new("raft.db")]).unwrap();
    assert!(matches!(import(&*disk, RAFT.as_ref(), 8000, &mut || Ok(())), Err(StorageError::TwoLogs(_))));
}

/// Stands in for a running Consul: when the inspection applies entry 100, the whole file gets another layout.
struct Rewriter {
    file: PathBuf,
    content: Vec<u8>,
    applied: Mutex<Vec<u64>>,
}

impl StateMachine for Rewriter {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        self.applied.lock().extend(entries.iter().map(|entry| entry.index));
        if entries[0].index == 100 {
            fs::write(&self.file, &self.content).unwrap();
        }
        Ok(Vec::new())
    }

    fn image(&self) -> Arc<dyn Image> {
        unreachable!("an inspection takes no snapshot")
    }

    fn read(&self, _: &mut dyn Read) -> io::Result<Arc<dyn Image>> {
        unreachable!("the directory has no snapshot")
    }

    fn replace(&self, _: u64, _: Arc<dyn Image>) {}
}

#[test]
fn an_inspection_follows_a_bolt_file_whose_pages_are_reused_meanwhile() {
    let disk: Arc<dyn Disk> = Arc::new(FileSystem);
    let [raft, later] = [(300, 3000), (400, 5000)].map(|(count, bytes)| {
        let raft = tempfile::tempdir().unwrap();
        let entries: Vec<_> = (1..=count).map(|index| entry(1, index, bytes)).collect();
        open(&disk, &raft).unwrap().0.append(&entries, 0).unwrap();
        export(&disk, raft.path(), &mut drop).unwrap();
        raft
    });
    let file = raft.path().join("raft.db");
    let _running = disk.lock(&file).unwrap();
    let consul = Rewriter { file, content: fs::read(later.path().join("raft.db")).unwrap(), applied: Mutex::default() };
    assert_eq!(inspect(&*disk, raft.path(), Some(&consul)).unwrap().unwrap().last, at(1, 400));
    assert_eq!(*consul.applied.lock(), Vec::from_iter(1..=400));
}
