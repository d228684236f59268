//! The newest snapshot in a switch between the programs. Both store the same `state.bin`, and neither ever changes one.
use std::{
    io::{self, ErrorKind, Read},
    path::{Path, PathBuf},
};

use super::switch::staged;
use crate::storage::{
    Disk, SnapshotMeta, SnapshotReader, StorageError, disk,
    error::At,
    recovery::names,
    snapshots::{META, Name, SNAPSHOTS, STATE},
};

/// Bytes of one read of the state.
const PIECE_BYTES: usize = 1 << 20;

/// Describes Consul's newest snapshot. Consul falls back to an older snapshot if the newest is damaged. That may lose entries which the
/// server has acknowledged, so damage is an error here.
pub(super) fn newest_of_consul(disk: &dyn Disk, raft: &Path) -> Result<Option<SnapshotMeta>, StorageError> {
    let listed = names(disk, &raft.join(SNAPSHOTS))?;
    let Some((_, id)) = listed.into_iter().filter_map(|name| Some((Name::parse(&name)?, name))).max() else {
        return Ok(None);
    };
    let path = raft.join(SNAPSHOTS).join(&id).join(META);
    let bytes =
        disk::read(disk, &path).at(&path)?.ok_or_else(|| StorageError::consul_damaged(&path, "it is missing"))?;
    let meta = SnapshotMeta::decode_consuls(&bytes, &path).map_err(as_consuls)?;
    if !id.starts_with(&format!("{}-{}-", meta.last.term, meta.last.index)) || meta.configuration_at > meta.last {
        return Err(StorageError::consul_damaged(&path, "its term and indexes do not fit the name of its directory"));
    }
    Ok(Some(SnapshotMeta { id, ..meta }))
}

/// Gives damage the remedy for a file of Consul.
pub(super) fn as_consuls(error: StorageError) -> StorageError {
    match error {
        StorageError::Damaged { path, damage } => StorageError::ConsulDamaged { path, damage },
        StorageError::Missing(path) => StorageError::consul_damaged(&path, "it is missing"),
        other => other,
    }
}

/// Returns a reader of the state, which verifies the checksum at its end, and the file's path.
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

/// Stages a directory of snapshots that has only this one, verified, with a description that both programs read. The state is a hard
/// link where the file system has those, so it needs no space. `advance` gets the number of bytes that were read.
pub(super) fn stage(
    disk: &dyn Disk,
    raft: &Path,
    meta: Option<&SnapshotMeta>,
    advance: &mut dyn FnMut(u64),
) -> Result<(), StorageError> {
    let directory = staged(raft, SNAPSHOTS);
    let Some(meta) = meta else { return disk::create_directories(disk, &directory).at(&directory) };
    let directory = directory.join(&meta.id);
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
    meta.encode().and_then(|bytes| disk::write_synced(disk, &path, &bytes)).at(&path)?;
    disk::sync_directory(disk, &directory).at(&directory)
}

/// Returns the [`StorageError`] that a reader of log or snapshots has wrapped.
pub(super) fn storage_error(error: io::Error, path: &Path) -> StorageError {
    error.downcast().unwrap_or_else(|error: io::Error| match error.kind() {
        ErrorKind::InvalidData => StorageError::damaged(path, error.to_string()),
        _ => StorageError::Io { path: path.to_owned(), error },
    })
}
