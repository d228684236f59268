//! Directories that operators have worked on: a deleted log, `peers.json`, snapshots on a volume of their own.
use std::{any::Any, os::unix::fs::symlink};

use proconsul_raft::storage::File;
use serde_json::{Value, json};

use super::*;

/// Returns the BoltDB fixture with its newest snapshot at another position, and with only the first `servers` servers.
fn with_snapshot_at(Position { term, index }: Position, number: u64, servers: usize) -> Files {
    let mut files = files_in(&fixture_path("consul-boltdb"));
    let newest = |file: &str| files.iter().rfind(|(path, _)| path.ends_with(file)).unwrap().1.clone();
    let state = newest("state.bin");
    let mut meta: Value = serde_json::from_slice(&newest("meta.json")).unwrap();
    let id = format!("{term}-{index}-{number}");
    meta["ID"] = json!(id);
    meta["Term"] = json!(term);
    meta["Index"] = json!(index);
    meta["Configuration"]["Servers"].as_array_mut().unwrap().truncate(servers);
    files.retain(|path, _| !path.starts_with("snapshots"));
    files.insert(format!("snapshots/{id}/meta.json").into(), meta.to_string().into());
    files.insert(format!("snapshots/{id}/state.bin").into(), state);
    files
}

fn without_log(mut files: Files) -> Files {
    files.remove(Path::new("raft.db"));
    files
}

/// Returns the term, the snapshot and the last entry after an import.
fn imported(files: &Files) -> (u64, SnapshotMeta, Position) {
    let disk = drive_with(files, 0).mount(&Life::default());
    import(&*disk, RAFT.as_ref(), 8000, &mut || Ok(())).unwrap().unwrap();
    let (_log, recovered) = Log::open(disk.clone(), RAFT.as_ref(), 8000).unwrap();
    (recovered.vote.term, Snapshots::open(disk, RAFT.as_ref()).unwrap().newest().unwrap(), recovered.last)
}

#[track_caller]
fn assert_refused(files: &Files, remedy: &str) {
    let disk = drive_with(files, 0).mount(&Life::default());
    let imported = import(&*disk, RAFT.as_ref(), 8000, &mut || panic!("no switch"));
    for error in [inspect(&*disk, RAFT.as_ref(), None).unwrap_err(), imported.unwrap_err()] {
        assert!(error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn terms_that_began_again_are_imported_by_a_single_server_and_refused_in_a_cluster() {
    let (term, snapshot, last) = imported(&with_snapshot_at(at(9, 25), 1, 1));
    assert_eq!((term, snapshot.last, last), (4, at(1, 25), at(3, 90)));
    assert_refused(&with_snapshot_at(at(9, 25), 1, 2), "transfer-leader");

    let (term, snapshot, last) = imported(&without_log(with_snapshot_at(at(9, 25), 1, 1)));
    assert_eq!((term, snapshot.last, last), (1, at(1, 25), at(1, 25)));
    assert_refused(&without_log(with_snapshot_at(at(9, 25), 1, 2)), "transfer-leader");
}

#[test]
fn a_later_snapshot_of_a_lower_term_is_left_behind_only_if_the_log_goes_on_without_it() {
    let both =
        |index| Files::from_iter([at(9, index), at(1, 40)].into_iter().flat_map(|at| with_snapshot_at(at, 1, 1)));
    assert_eq!(imported(&both(25)).2, at(3, 90));
    for files in [both(10), without_log(both(25))] {
        assert_refused(&files, "1-40-1 has a higher index");
    }
}

#[test]
fn snapshots_at_one_position_are_ranked_by_their_names_as_texts_in_both_directions() {
    let mut files = with_snapshot_at(at(1, 40), 1_798_511_544_836, 1);
    files.extend(with_snapshot_at(at(1, 40), 2, 2));
    let disk = drive_with(&files, 0).mount(&Life::default());
    assert_eq!(import_and_open(&disk, RAFT.as_ref()).unwrap(), expected());
    save_snapshot(&open(&disk, RAFT).unwrap().1, at(3, 90), b"state").unwrap();
    export(&disk, RAFT.as_ref(), &mut drop).unwrap();
    assert_eq!(disk.list(&Path::new(RAFT).join("snapshots")).unwrap(), ["3-90-0"]);
}

#[test]
fn a_pending_recovery_is_checked_and_decides_whether_the_server_is_alone() {
    let mut files = with_snapshot_at(at(9, 25), 1, 2);
    files.insert("peers.json".into(), r#"[{"id": "a", "address": "a:8300"}]"#.into());
    assert_refused(&files, "delete it unread");
    files.insert("peers.info".into(), Vec::new());
    assert_eq!(imported(&files).2, at(3, 90));
    files.insert("peers.json".into(), "[".into());
    assert_refused(&files, "Correct or remove");
}

#[test]
fn the_advice_for_a_damaged_snapshot_writes_a_snapshot_on_a_follower_too() {
    let mut files = with_snapshot_at(at(1, 40), 1, 2);
    files.insert("snapshots/1-40-1/state.bin".into(), Vec::new());
    assert_refused(&files, "`consul snapshot save -stale FILE`");
}

/// The real file system, on which some renames fail.
struct FailingRenames {
    /// For each coming rename, whether it fails.
    fails: Mutex<Box<dyn Iterator<Item = bool> + Send>>,
}

impl Disk for FailingRenames {
    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        FileSystem.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        FileSystem.open(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        FileSystem.create_directory(path)
    }

    fn open_directory(&self, path: &Path) -> io::Result<Box<dyn File>> {
        FileSystem.open_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        FileSystem.list(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.fails.lock().next() == Some(true) {
            Err(io::ErrorKind::ResourceBusy.into())
        } else {
            FileSystem.rename(from, to)
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        FileSystem.remove(path)
    }

    fn is_symlink(&self, path: &Path) -> bool {
        path.is_symlink()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send + Sync>> {
        FileSystem.lock(path)
    }
}

#[test]
fn linked_snapshots_stay_on_their_volume_whichever_renames_fail() {
    let disk: Arc<dyn Disk> = Arc::new(FileSystem);
    let mut taken_back = 0;
    // A second failure in a row stops the renames that take the switch back, as a crash would.
    for failing in (0..10).flat_map(|first| [first..=first, first..=first + 1]) {
        let folder = tempfile::tempdir().unwrap();
        let [raft, volume] = ["raft", "volume"].map(|name| folder.path().join(name));
        fs::create_dir(&raft).unwrap();
        files::copy(&fixture_path("consul-boltdb"), &raft);
        fs::rename(raft.join("snapshots"), &volume).unwrap();
        symlink(&volume, raft.join("snapshots")).unwrap();
        fs::write(volume.join("unrelated"), "").unwrap();
        fs::write(raft.join("lock"), "").unwrap();
        let before = files_in(&raft);

        let faulty = FailingRenames { fails: Mutex::new(Box::new((0..).map(move |at| failing.contains(&at)))) };
        if let Err(StorageError::CannotSwitch { .. }) = import(&faulty, &raft, 80_000, &mut || Ok(())) {
            assert!(files_in(&raft) == before);
            taken_back += 1;
        }
        assert_eq!(import_and_open(&disk, &raft).unwrap(), expected());
        export(&disk, &raft, &mut drop).unwrap();
        let mut names = disk.list(&volume).unwrap();
        names.sort();
        assert_eq!(names, ["1-40-0", "snapshots.consul", "snapshots.proconsul", "unrelated"]);
        assert_eq!(files_in(&volume.join("snapshots.consul")), files_in(&fixture_path("consul-boltdb/snapshots")));
    }
    assert!(taken_back >= 3, "the log store and two snapshots");
}
