//! The swap of one program's files in a `raft` directory for the other's, as one step.
//!
//! 1. The new files are written and synced as `NAME.new`. Until step 2 they mean nothing, and the next attempt removes them.
//! 2. The journal is written. From then on the switch has happened, and whoever finds the journal finishes it.
//! 3. Each old file is renamed to `NAME.consul` or `NAME.proconsul`, and each new file gets its name.
//! 4. The journal is removed.
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{boltdb, wal};
use crate::storage::{
    Disk, StorageError, disk, document,
    error::At,
    log::{LOG, VOTE},
    recovery::names,
    snapshots::SNAPSHOTS,
};

pub(super) const JOURNAL: &str = "switch";
const STAGED: &str = ".new";

/// Owner of a set of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Program {
    Consul,
    Proconsul,
}

impl Program {
    /// Names that only this program uses. Both use `snapshots`.
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Consul => &[boltdb::FILE, wal::DIRECTORY],
            Self::Proconsul => &[LOG, VOTE, "floor", "lease"],
        }
    }

    fn other(self) -> Self {
        if self == Self::Consul { Self::Proconsul } else { Self::Consul }
    }

    /// Ending of this program's files once they are set aside.
    fn ending(self) -> &'static str {
        if self == Self::Consul { ".consul" } else { ".proconsul" }
    }
}

/// Returns the path under which the new file `name` is written.
pub(super) fn staged(raft: &Path, name: &str) -> PathBuf {
    raft.join(format!("{name}{STAGED}"))
}

/// Returns the program whose log the directory has. An unfinished switch counts as finished.
pub(super) fn owner(disk: &dyn Disk, raft: &Path) -> Result<Option<Program>, StorageError> {
    let listed = names(disk, raft)?;
    let has = |name: &&str| listed.iter().any(|listed| listed == name);
    if has(&JOURNAL) {
        return document::load(disk, &raft.join(JOURNAL));
    }
    match (Program::Consul.names().iter().any(has), has(&LOG)) {
        (true, true) => Err(StorageError::TwoLogs(raft.to_owned())),
        (true, false) => Ok(Some(Program::Consul)),
        (false, has_log) => Ok(has_log.then_some(Program::Proconsul)),
    }
}

/// Returns true if a crash has interrupted a switch.
pub(super) fn is_unfinished(disk: &dyn Disk, raft: &Path) -> Result<bool, StorageError> {
    Ok(names(disk, raft)?.iter().any(|name| name == JOURNAL))
}

/// Runs step 1, which is `write`. After a failure the staged files are removed, so that they take no space.
pub(super) fn stage<T>(
    disk: &dyn Disk,
    raft: &Path,
    write: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    remove_all(disk, raft, STAGED)?;
    let written = write().and_then(|written| disk::sync_directory(disk, raft).at(raft).map(|()| written));
    written.inspect_err(|_| drop(remove_all(disk, raft, STAGED)))
}

/// Runs steps 2 to 4. The caller holds the directory's lock.
pub(super) fn commit(disk: &dyn Disk, raft: &Path, to: Program) -> Result<(), StorageError> {
    // Files that an earlier switch in this direction has set aside are two switches old, and their names are needed.
    remove_all(disk, raft, to.other().ending())?;
    document::save(disk, &raft.join(JOURNAL), &to)?;
    finish(disk, raft)
}

/// Runs the steps that remain of 3 and 4, if there is a journal. The caller holds the directory's lock.
pub(super) fn finish(disk: &dyn Disk, raft: &Path) -> Result<(), StorageError> {
    let journal = raft.join(JOURNAL);
    let Some(to) = document::load::<Program>(disk, &journal)? else { return Ok(()) };
    // A process that was killed may have left renames, the journal's too, that a power cut would still undo.
    disk::sync_directory(disk, raft).at(raft)?;
    let listed = names(disk, raft)?;
    let is_incoming = |name: &&str| to.names().contains(name) || *name == SNAPSHOTS;
    let incoming: Vec<_> = listed.iter().filter_map(|name| name.strip_suffix(STAGED)).filter(is_incoming).collect();
    // `snapshots` is the old program's for as long as the new program's is still staged.
    let is_outgoing = |name: &str| to.other().names().contains(&name) || incoming.contains(&name);
    let rename = |from: &Path, to: &Path| disk::rename_durably(disk, from, to).at(from);
    for name in listed.iter().filter(|name| is_outgoing(name)) {
        rename(&raft.join(name), &raft.join(format!("{name}{}", to.other().ending())))?;
    }
    for name in incoming {
        rename(&staged(raft, name), &raft.join(name))?;
    }
    disk.remove(&journal).and_then(|()| disk::sync_directory(disk, raft)).at(&journal)
}

/// Removes the files of either program that have this ending.
fn remove_all(disk: &dyn Disk, raft: &Path, ending: &str) -> Result<(), StorageError> {
    let known = [Program::Consul.names(), Program::Proconsul.names(), &[SNAPSHOTS]].concat();
    let mut has_removed = false;
    for name in names(disk, raft)? {
        if name.strip_suffix(ending).is_some_and(|name| known.contains(&name)) {
            disk.remove(&raft.join(&name)).at(&raft.join(&name))?;
            has_removed = true;
        }
    }
    if has_removed { disk::sync_directory(disk, raft).at(raft) } else { Ok(()) }
}
