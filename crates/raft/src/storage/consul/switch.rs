//! A *switch* replaces Consul's files in a `raft` directory with proconsul's, or the reverse. A journal makes it atomic
//! across crashes:
//!
//! 1. The new files are written and synced as `NAME.new`. Until step 2 they mean nothing, and the next attempt removes them.
//! 2. The journal is written. From then on the switch has happened, and whoever finds the journal finishes it.
//! 3. Each old file is renamed to `NAME.consul` or `NAME.proconsul`, and each new file gets its name.
//! 4. The journal is removed.
//!
//! If an old file cannot be renamed, the renames and the journal are taken back. A `snapshots` that is a mount point or a symbolic link
//! stays where it is, and its content is swapped: `snapshots.new` and `snapshots.consul` are then inside it.
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{boltdb, snapshot, wal};
use crate::storage::{
    Disk, SnapshotMeta, StorageError, disk, document,
    error::{At, cannot_switch},
    log::{LOG, VOTE},
    recovery::names,
    snapshots::{Name, SNAPSHOTS},
};

pub(super) const JOURNAL: &str = "switch";
const STAGED: &str = ".new";

/// The program, Consul or proconsul, whose format a set of files has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Program {
    Consul,
    Proconsul,
}

impl Program {
    /// Returns the names in the `raft` directory that belong to this program (Consul or proconsul) alone. The `snapshots` directory is not
    /// listed, because both programs have one.
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Consul => &[boltdb::FILE, wal::DIRECTORY],
            Self::Proconsul => &[LOG, VOTE, "floor", "lease"],
        }
    }

    fn other(self) -> Self {
        if self == Self::Consul { Self::Proconsul } else { Self::Consul }
    }

    /// The suffix that this program's files get when a conversion renames them to make way for the other program's.
    fn ending(self) -> &'static str {
        if self == Self::Consul { ".consul" } else { ".proconsul" }
    }
}

/// Returns the path under which the new file `name` is written.
pub(super) fn staged(raft: &Path, name: &str) -> PathBuf {
    raft.join(format!("{name}{STAGED}"))
}

/// Returns the temporary directory into which a conversion between Consul's and proconsul's formats writes the converted snapshot. It is on
/// the same file system as the existing snapshots, so that links and renames work.
pub(super) fn staged_snapshots(disk: &dyn Disk, raft: &Path) -> PathBuf {
    let snapshots = raft.join(SNAPSHOTS);
    let stays = disk.is_mount_point(&snapshots) || disk.is_symlink(&snapshots);
    staged(if stays { &snapshots } else { raft }, SNAPSHOTS)
}

/// Refuses a directory layout in which the files could not be safely swapped for the files of the program `to`.
pub(super) fn check(disk: &dyn Disk, raft: &Path, to: Program) -> Result<(), StorageError> {
    for name in to.other().names().iter().chain(&[SNAPSHOTS]) {
        let path = raft.join(name);
        if *name != SNAPSHOTS && disk.is_mount_point(&path) {
            let remedy = format!(
                "Stop the server, and mount the volume at {} instead, with all files of that directory",
                raft.display()
            );
            return Err(cannot_switch(
                &path,
                "it is a mount point, and the new log would not be on its volume",
                remedy,
            ));
        }
        if disk.is_symlink(&path) && disk::found(disk.open_directory(&path)).at(&path)?.is_none() {
            return Err(cannot_switch(&path, "it is a symbolic link without a target", "Mount its disk"));
        }
    }
    Ok(())
}

/// Returns the program, Consul or proconsul, whose log the directory has. An interrupted conversion counts as finished.
pub(super) fn owner(disk: &dyn Disk, raft: &Path) -> Result<Option<Program>, StorageError> {
    let listed = names(disk, raft)?;
    let has = |name: &&str| listed.iter().any(|listed| listed == name);
    if has(&JOURNAL) {
        return document::load(disk, &raft.join(JOURNAL));
    }
    match (Program::Consul.names().iter().any(has), has(&LOG)) {
        (true, true) => Err(StorageError::TwoLogs(raft.to_owned())),
        (true, false) => Ok(Some(Program::Consul)),
        (false, true) => Ok(Some(Program::Proconsul)),
        (false, false) => {
            let newest = snapshot::list(disk, raft)?.pop().filter(|_| !has(&VOTE));
            let description = newest.and_then(|(_, id)| snapshot::description(disk, &raft.join(SNAPSHOTS).join(id)));
            Ok(description.filter(|bytes| SnapshotMeta::is_consuls(bytes)).map(|_| Program::Consul))
        }
    }
}

/// Returns true if a crash has interrupted a conversion of this `raft` directory between Consul's and proconsul's formats while its files
/// were being renamed.
///
/// # Errors
/// The disk failed.
pub fn is_unfinished(disk: &dyn Disk, raft: &Path) -> Result<bool, StorageError> {
    Ok(names(disk, raft)?.iter().any(|name| name == JOURNAL))
}

/// Calls `write`, which writes the new files under temporary names. After a failure those files are removed, so that they take no space.
pub(super) fn stage<T>(
    disk: &dyn Disk,
    raft: &Path,
    write: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    // An earlier conversion that was killed may have deleted its journal (the file that says the `.new` files are complete) without a sync.
    // Make that deletion durable before touching the `.new` files.
    disk::sync_directory(disk, raft).at(raft)?;
    remove_all(disk, raft, STAGED)?;
    let written = write().and_then(|written| disk::sync_directory(disk, raft).at(raft).map(|()| written));
    written.inspect_err(|_| drop(remove_all(disk, raft, STAGED)))
}

/// Replaces the directory's Raft files by the converted `NAME.new` files for the program `to`. A journal file exists during the renames, so
/// that they can be finished after a crash. The caller holds the directory's lock.
///
/// After an error, either that journal still exists, or the old files are in place.
pub(super) fn commit(disk: &dyn Disk, raft: &Path, to: Program) -> Result<(), StorageError> {
    let begun = begin(disk, raft, to);
    // Sync before deleting the converted `.new` files. Otherwise a power cut could bring back the deleted journal file, which tells the
    // next start to rename those files into place.
    if begun.is_err() && !is_unfinished(disk, raft)? && disk::sync_directory(disk, raft).is_ok() {
        // An error is ignored, because the next conversion begins by removing leftover `.new` files.
        let _ = remove_all(disk, raft, STAGED);
    }
    begun.and_then(|()| finish(disk, raft))
}

/// Begins to switch the Raft files to the format of the program `to`: writes the journal file that records this intent, and renames the current
/// files to backup names.
///
/// If a rename fails, it undoes those steps, in an order such that [`finish`] can complete the replacement after a crash at any point.
fn begin(disk: &dyn Disk, raft: &Path, to: Program) -> Result<(), StorageError> {
    // Delete the backups (such as `raft.db.consul`) that an earlier conversion to the same program has left. They are outdated, and the new
    // backups need their names.
    remove_all(disk, raft, to.other().ending())?;
    let Renames { outgoing, .. } = Renames::remaining(disk, raft, to)?;
    document::save(disk, &raft.join(JOURNAL), &to)?;
    for (done, (old, aside)) in outgoing.iter().enumerate() {
        if let Err(error) = disk.rename(old, aside) {
            outgoing[..done].iter().rev().try_for_each(|(old, aside)| rename(disk, aside, old))?;
            remove_journal(disk, raft)?;
            return Err(cannot_switch(old, format!("renaming it failed: {error}"), "Remove the cause, and try again"));
        }
        sync_rename(disk, old, aside)?;
    }
    Ok(())
}

/// Completes an unfinished conversion between Consul's and proconsul's formats, if its journal file exists: does the remaining renames, and
/// removes that file. The caller holds the directory's lock.
pub(super) fn finish(disk: &dyn Disk, raft: &Path) -> Result<(), StorageError> {
    let Some(to) = document::load::<Program>(disk, &raft.join(JOURNAL))? else { return Ok(()) };
    // A conversion that was killed may have renamed files, including its journal file, without a sync. Make those renames durable before
    // relying on them.
    for directory in [raft, &raft.join(SNAPSHOTS)] {
        disk::found(disk::sync_directory(disk, directory)).at(directory)?;
    }
    let Renames { outgoing, incoming } = Renames::remaining(disk, raft, to)?;
    // The conversion was begun earlier, so a file that it must still rename may be a mount point by now, which cannot be renamed.
    if let Some((path, _)) = outgoing.iter().find(|(old, _)| disk.is_mount_point(old)) {
        let remedy = "Unmount it, and try again: the unfinished switch has a copy of its data";
        return Err(cannot_switch(path, "it is a mount point", remedy));
    }
    outgoing.iter().chain(&incoming).try_for_each(|(from, to)| rename(disk, from, to))?;
    remove_all(disk, raft, STAGED)?;
    remove_journal(disk, raft)
}

/// The renames that convert a directory from Consul's format to proconsul's or back, as pairs of source and destination. `outgoing` gives
/// the current files backup names, and `incoming` gives the converted files their final names.
struct Renames {
    outgoing: Vec<(PathBuf, PathBuf)>,
    incoming: Vec<(PathBuf, PathBuf)>,
}

impl Renames {
    /// Lists the renames that are still needed to convert the directory to the format of `to`, and creates the backup directory that they
    /// need. While the converted `snapshots.new` still exists, the content of `snapshots` is unconverted and must be moved aside.
    fn remaining(disk: &dyn Disk, raft: &Path, to: Program) -> Result<Self, StorageError> {
        let ending = to.other().ending();
        let listed = names(disk, raft)?;
        let is_new = |name: &&str| to.names().contains(name) || *name == SNAPSHOTS;
        let new: Vec<_> = listed.iter().filter_map(|name| name.strip_suffix(STAGED)).filter(is_new).collect();
        let old =
            listed.iter().map(String::as_str).filter(|name| to.other().names().contains(name) || new.contains(name));
        let mut outgoing: Vec<_> = old.map(|name| (raft.join(name), raft.join(format!("{name}{ending}")))).collect();
        let mut incoming: Vec<_> = new.iter().map(|name| (staged(raft, name), raft.join(name))).collect();

        let snapshots = raft.join(SNAPSHOTS);
        let staged_inside = staged(&snapshots, SNAPSHOTS);
        if let Some(id) = names(disk, &staged_inside)?.pop() {
            let aside = snapshots.join(format!("{SNAPSHOTS}{ending}"));
            disk::create_directories(disk, &aside).at(&aside)?;
            // A volume may have other content, such as `lost+found`.
            let is_snapshot = |name: &String| {
                Name::parse(name).is_some() || snapshot::description(disk, &snapshots.join(name)).is_some()
            };
            let old = names(disk, &snapshots)?.into_iter().filter(is_snapshot);
            outgoing.extend(old.map(|name| (snapshots.join(&name), aside.join(&name))));
            incoming.push((staged_inside.join(&id), snapshots.join(&id)));
        }
        Ok(Self { outgoing, incoming })
    }
}

fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), StorageError> {
    disk.rename(from, to).at(from)?;
    sync_rename(disk, from, to)
}

fn sync_rename(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), StorageError> {
    let mut directories = vec![disk::parent(to), disk::parent(from)];
    directories.dedup();
    directories.into_iter().try_for_each(|directory| disk::sync_directory(disk, directory).at(directory))
}

fn remove_journal(disk: &dyn Disk, raft: &Path) -> Result<(), StorageError> {
    let journal = raft.join(JOURNAL);
    disk.remove(&journal).and_then(|()| disk::sync_directory(disk, raft)).at(&journal)
}

/// Removes each of Consul's and proconsul's Raft files and directories whose name has this suffix appended, such as `raft.db.new`.
fn remove_all(disk: &dyn Disk, raft: &Path, ending: &str) -> Result<(), StorageError> {
    let all = [Program::Consul.names(), Program::Proconsul.names(), &[SNAPSHOTS]].concat();
    for (directory, known) in [(raft, &all[..]), (&raft.join(SNAPSHOTS), &[SNAPSHOTS])] {
        for name in names(disk, directory)? {
            if name.strip_suffix(ending).is_some_and(|name| known.contains(&name)) {
                let path = directory.join(name);
                disk.remove(&path).and_then(|()| disk::sync_directory(disk, directory)).at(&path)?;
            }
        }
    }
    Ok(())
}
