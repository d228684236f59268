//! Copies the newest Raft snapshot when a data directory is converted between Consul's format and this project's (proconsul's).
//!
//! Both programs keep a snapshot's data in a file `state.bin` with the same format, and never modify it, so only the metadata is rewritten.
use std::{
    io::{self, ErrorKind, Read},
    path::{Path, PathBuf},
};

use super::switch::{Program, staged_snapshots};
use crate::Position;
use crate::storage::{
    Disk, SnapshotMeta, SnapshotReader, StorageError,
    disk::{self, TEMPORARY},
    error::At,
    recovery::names,
    snapshots::{META, Name, SNAPSHOTS, STATE},
};

/// The size of one read of a snapshot's state file, in bytes.
const PIECE_BYTES: usize = 1 << 20;

/// Lists Consul's snapshots in its own order, the newest last: by term, by index, and then by name as a text.
pub(super) fn list(disk: &dyn Disk, raft: &Path) -> Result<Vec<(Position, String)>, StorageError> {
    let directory = raft.join(SNAPSHOTS);
    // Consul accepts a snapshot directory that is not named `TERM-INDEX-TIME` too, if the ID in its `meta.json` equals the directory's
    // name.
    let described = |name: &str| {
        let meta = SnapshotMeta::decode_consuls(&description(disk, &directory.join(name))?, &directory).ok()?;
        (meta.id == name && !name.ends_with(TEMPORARY)).then_some(meta.last)
    };
    let position = |name: &str| Name::parse(name).map(|name| name.last).or_else(|| described(name));
    let mut listed: Vec<_> =
        names(disk, &directory)?.into_iter().filter_map(|name| Some((position(&name)?, name))).collect();
    listed.sort_unstable();
    Ok(listed)
}

/// Returns the `meta.json` in a directory; `None`: the directory is no snapshot.
pub(super) fn description(disk: &dyn Disk, snapshot: &Path) -> Option<Vec<u8>> {
    disk::read(disk, &snapshot.join(META)).ok()?
}

/// Describes a listed snapshot. Consul falls back to an older snapshot if it cannot open the newest. That may lose entries which the
/// server has acknowledged, so it is an error here.
pub(super) fn describe(disk: &dyn Disk, raft: &Path, last: Position, id: &str) -> Result<SnapshotMeta, StorageError> {
    let directory = raft.join(SNAPSHOTS).join(id);
    if disk.is_symlink(&directory) {
        return Err(StorageError::consul_damaged(&directory, "it is a symbolic link, which Consul skips"));
    }
    let path = directory.join(META);
    let bytes =
        disk::read(disk, &path).at(&path)?.ok_or_else(|| StorageError::consul_damaged(&path, "it is missing"))?;
    let meta = SnapshotMeta::decode_consuls(&bytes, &path).map_err(as_consuls)?;
    if meta.id != id || meta.last != last || meta.configuration_at > last {
        return Err(StorageError::consul_damaged(
            &path,
            "its ID, term and indexes do not fit the name of its directory",
        ));
    }
    Ok(meta)
}

/// Relabels an error about a corrupt or missing file as `ConsulDamaged`, whose message tells the operator how to repair Consul's files
/// instead of proconsul's.
pub(super) fn as_consuls(error: StorageError) -> StorageError {
    match error {
        StorageError::Damaged { path, damage } => StorageError::ConsulDamaged { path, damage },
        StorageError::Missing(path) => StorageError::consul_damaged(&path, "it is missing"),
        other => other,
    }
}

/// Opens a snapshot's data file, `state.bin`. Returns a reader, which verifies the checksum at the end of the file, and the file's path.
pub(super) fn open(
    disk: &dyn Disk,
    raft: &Path,
    meta: &SnapshotMeta,
) -> Result<(SnapshotReader, PathBuf), StorageError> {
    let path = raft.join(SNAPSHOTS).join(&meta.id).join(STATE);
    let file = disk::found(disk.open(&path)).at(&path)?.ok_or_else(|| StorageError::Missing(path.clone()))?;
    match file.size().at(&path)? {
        size if size == meta.size => Ok((SnapshotReader::new(file.into(), path.clone(), meta), path)),
        size => Err(StorageError::damaged(&path, format!("it has {size} bytes instead of {}", meta.size))),
    }
}

/// Builds, under a temporary name, the `snapshots` directory for the program `to` (Consul or proconsul). It holds only the snapshot `meta`,
/// whose checksum is verified, with a `meta.json` in that program's format.
///
/// The data file is hard-linked where possible, so it needs no space. `advance` gets the number of bytes of each read, to report progress.
pub(super) fn stage(
    disk: &dyn Disk,
    raft: &Path,
    meta: Option<&SnapshotMeta>,
    to: Program,
    advance: &mut dyn FnMut(u64),
) -> Result<(), StorageError> {
    let directory = staged_snapshots(disk, raft);
    let Some(meta) = meta else { return disk::create_directories(disk, &directory).at(&directory) };
    // Name the snapshot `TERM-INDEX-0`. A later `peers.json` recovery may write a snapshot with the same term and index, which must sort as
    // newer. Consul compares the name's third part as text and proconsul as a number, and 0 is the lowest either way.
    let staged = SnapshotMeta { id: format!("{}-{}-0", meta.last.term, meta.last.index), ..meta.clone() };
    let directory = directory.join(&staged.id);
    disk::create_directories(disk, &directory).at(&directory)?;
    let path = directory.join(STATE);
    let (mut reader, original) = open(disk, raft, meta)?;
    let copy = disk.link(&original, &path).is_err().then(|| disk.create(&path)).transpose().at(&path)?;
    let mut piece = vec![0; PIECE_BYTES.min(meta.size as usize + 1)];
    let mut offset = 0;
    while let length @ 1.. = reader.read(&mut piece).map_err(|error| storage_error(error, &original))? {
        copy.iter().try_for_each(|file| file.write_at(offset, &piece[..length])).at(&path)?;
        offset += length as u64;
        advance(length as u64);
    }
    copy.iter().try_for_each(|file| file.sync()).at(&path)?;
    let path = directory.join(META);
    let encoded = if to == Program::Consul { staged.encode_consuls() } else { staged.encode() };
    encoded.and_then(|bytes| disk::write_synced(disk, &path, &bytes)).at(&path)?;
    disk::sync_directory(disk, &directory).at(&directory)
}

/// Returns the [`StorageError`] that a reader of log or snapshots has wrapped.
pub(super) fn storage_error(error: io::Error, path: &Path) -> StorageError {
    error.downcast().unwrap_or_else(|error: io::Error| match error.kind() {
        ErrorKind::InvalidData => StorageError::damaged(path, error.to_string()),
        _ => StorageError::Io { path: path.to_owned(), error },
    })
}
