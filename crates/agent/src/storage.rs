//! The files of registered services and checks in `data_dir`, in Consul's layout. Every function here blocks.
//!
//! | directory | holds |
//! |---|---|
//! | `services/` | a service that was registered through the API, with its token |
//! | `services/configs/` | the last known central settings of a proxy or gateway |
//! | `checks/` | a check that was registered through the API, with its token |
//! | `checks/state/` | the last status of a TTL check, and when it expires |
//!
//! A file's name is the SHA-256 of the ID in hexadecimal, so no ID can name a path.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use aws_lc_rs::digest::{SHA256, digest};
use proconsul_msgpack::GoStr;

use crate::{
    LoadError,
    registrations::{Changes, DEFINITION_BYTES_MAX, Registrations, Saved},
};

mod format; // the JSON of the files
#[cfg(test)]
mod tests;

pub(crate) use format::TtlState;
pub use format::decode_saved_file;

const SERVICES: &str = "services";
const CENTRAL_SETTINGS: &str = "services/configs";
const CHECKS: &str = "checks";
const TTL_STATES: &str = "checks/state";

/// Extension of a file that is being written. Consul uses the same.
const TEMPORARY: &str = "tmp";
/// Largest file that is read. JSON takes up to six bytes for one.
const FILE_BYTES_MAX: u64 = 8 * DEFINITION_BYTES_MAX as u64;

#[derive(Debug)]
pub(crate) struct Storage {
    data_dir: PathBuf,
}

/// The content of `data_dir`.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    pub(crate) saved: Saved,
    pub(crate) ttl_states: Vec<TtlState>,
    pub(crate) files: FileList,
}

/// The directory and the ID of each file that was read.
#[derive(Debug, Default)]
pub(crate) struct FileList(Vec<(&'static str, GoStr)>);

/// Files to write and to remove, each in order.
#[derive(Default)]
struct Batch {
    writes: Vec<(PathBuf, Vec<u8>)>,
    removals: Vec<PathBuf>,
}

impl Storage {
    pub(crate) fn new(data_dir: PathBuf) -> Self {
        Self { data_dir }
    }

    fn path(&self, directory: &str, id: &[u8]) -> PathBuf {
        let name: String = digest(&SHA256, id).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        self.data_dir.join(directory).join(name)
    }

    /// Reads all files. A damaged file is logged, skipped and kept.
    pub(crate) fn load(&self) -> Result<Stored, LoadError> {
        let Stored { mut saved, mut ttl_states, mut files } = Stored::default();
        let (services, damaged) = self.read_all(SERVICES, &mut files, format::decode_service)?;
        saved.services = services.into_iter().map(|(_, entry)| entry).collect();
        saved.has_damaged_service = damaged > 0;
        let central = self.read_all(CENTRAL_SETTINGS, &mut files, format::decode_central)?.0;
        saved.central.extend(central.into_iter().map(|(id, central)| (id, Arc::new(central))));
        saved.checks.extend(self.read_all(CHECKS, &mut files, format::decode_check)?.0.into_iter().map(|it| it.1));
        ttl_states
            .extend(self.read_all(TTL_STATES, &mut files, format::decode_ttl_state)?.0.into_iter().map(|it| it.1));
        Ok(Stored { saved, ttl_states, files })
    }

    /// Returns the records of a directory by their IDs, and the number of damaged files.
    fn read_all<T>(
        &self,
        directory: &'static str,
        files: &mut FileList,
        decode: fn(&[u8]) -> format::Decoded<T>,
    ) -> Result<(Vec<(GoStr, T)>, usize), LoadError> {
        let (mut records, mut damaged) = (Vec::new(), 0);
        for path in list(&self.data_dir.join(directory))? {
            match read(&path).map_err(|error| error.to_string()).and_then(|bytes| decode(&bytes)) {
                Ok((id, record)) => {
                    if move_to_own_name(&path, &self.path(directory, &id)) {
                        files.0.push((directory, id.clone()));
                        records.push((id, record));
                    }
                }
                Err(error) => {
                    damaged += 1;
                    tracing::error!(file = %path.display(), ?error, "skipped a damaged file; repair or delete it");
                }
            }
        }
        Ok((records, damaged))
    }

    /// Removes the files whose records were not taken over at start: a configuration file replaces them, or their owner is gone.
    pub(crate) fn remove_obsolete(&self, files: &FileList, loaded: &Registrations) -> io::Result<()> {
        let is_in_use = |(directory, id): &&(&str, GoStr)| match *directory {
            SERVICES => loaded.services.get(id).is_some_and(|entry| entry.source.is_saved()),
            CENTRAL_SETTINGS => loaded.services.get(id).is_some_and(|entry| entry.central.is_some()),
            CHECKS => loaded.is_check_saved(id),
            _ => loaded.checks.get(id).is_some_and(|entry| entry.is_ttl()),
        };
        let removals = files.0.iter().filter(|file| !is_in_use(file)).map(|(directory, id)| self.path(directory, id));
        Batch { writes: Vec::new(), removals: removals.collect() }.commit()
    }

    /// Makes a change durable.
    ///
    /// Checks are written before their service and removed after it, so a crash in between never leaves a service without a check,
    /// which would count as healthy. A check without its service is dropped at the next start.
    pub(crate) fn save(&self, changes: &Changes, next: &Registrations) -> io::Result<()> {
        let mut batch = Batch::default();
        let mut later_removals: Vec<_> = changes.discarded.iter().map(|id| self.path(CHECKS, id)).collect();
        for change in &changes.checks {
            if let Some(entry) = change.new.as_ref().filter(|entry| entry.source.is_saved()) {
                let service = next.services.get(&entry.check.service_id).map(|entry| &*entry.service);
                batch.writes.push((self.path(CHECKS, &change.id), format::encode_check(entry, service)?));
            } else if change.old.as_ref().is_some_and(|old| old.source.is_saved()) && !next.is_check_saved(&change.id) {
                later_removals.push(self.path(CHECKS, &change.id));
            }
            if change.old.as_ref().is_some_and(|old| old.is_ttl())
                && !change.new.as_ref().is_some_and(|new| new.is_ttl())
            {
                later_removals.push(self.path(TTL_STATES, &change.id));
            }
        }
        for change in &changes.services {
            let (old, new) = (change.old.as_deref(), change.new.as_deref());
            let path = self.path(CENTRAL_SETTINGS, &change.id);
            match (old.and_then(|old| old.central.as_ref()), new.and_then(|new| new.central.as_ref())) {
                (old, Some(new)) if old != Some(new) => {
                    batch.writes.push((path, format::encode_central(&change.id, new)?))
                }
                (Some(_), None) => later_removals.push(path),
                _ => {}
            }
            let path = self.path(SERVICES, &change.id);
            match (old.filter(|old| old.source.is_saved()), new.filter(|new| new.source.is_saved())) {
                (_, Some(new)) if change.is_redefined() => batch.writes.push((path, format::encode_service(new)?)),
                // A sidecar's ID sorts after the ID of its service, and the sidecar must not outlive the service.
                (Some(_), None) => batch.removals.insert(0, path),
                _ => {}
            }
        }
        batch.removals.append(&mut later_removals);
        batch.commit()
    }

    /// Saves the status of a TTL check. A heartbeat that only extends the status need not be flushed: if it is lost, the status
    /// expires earlier.
    pub(crate) fn save_ttl_state(&self, state: &TtlState, must_flush: bool) -> io::Result<()> {
        let (path, content) = (self.path(TTL_STATES, &state.check_id), format::encode_ttl_state(state));
        if must_flush {
            return Batch { writes: vec![(path, content)], removals: Vec::new() }.commit();
        }
        write_temporary(&path, &content)?;
        fs::rename(path.with_extension(TEMPORARY), path)
    }
}

impl Batch {
    /// Writes all contents before it replaces any file, so a full disk changes nothing.
    fn commit(self) -> io::Result<()> {
        let written = self.writes.iter().try_for_each(|(path, content)| write_temporary(path, content)?.sync_all());
        if let Err(error) = written {
            self.writes.iter().for_each(|(path, _)| drop(fs::remove_file(path.with_extension(TEMPORARY))));
            return Err(error);
        }
        let mut flusher = DirectoryFlusher::default();
        for (path, _) in &self.writes {
            flusher.prepare(path)?;
            fs::rename(path.with_extension(TEMPORARY), path)?;
        }
        for path in self.removals.iter().filter(|path| path.symlink_metadata().is_ok()) {
            flusher.prepare(path)?;
            fs::remove_file(path)?;
        }
        flusher.flush()
    }
}

/// Flushes a directory before the next one is changed, so that changes reach the disk in their order.
#[derive(Default)]
struct DirectoryFlusher<'a>(Option<&'a Path>);

impl<'a> DirectoryFlusher<'a> {
    /// Call it before changing the directory entry of `file`.
    fn prepare(&mut self, file: &'a Path) -> io::Result<()> {
        if self.0 != file.parent() {
            self.flush()?;
            self.0 = file.parent();
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.take().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    }
}

/// Writes the temporary file that will replace `path`. Only its owner can read it, since it holds a token.
fn write_temporary(path: &Path, content: &[u8]) -> io::Result<File> {
    let open =
        || OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path.with_extension(TEMPORARY));
    let mut file = match (open(), path.parent()) {
        (Err(error), Some(directory)) if error.kind() == ErrorKind::NotFound => {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            // The directory, and possibly its parent, is new.
            let parents = directory.ancestors().skip(1).take(2).filter(|parent| !parent.as_os_str().is_empty());
            for parent in parents {
                // The parent of `data_dir` need not be readable.
                File::open(parent).map_or(Ok(()), |parent| parent.sync_all())?;
            }
            open()?
        }
        (opened, _) => opened?,
    };
    file.write_all(content)?;
    Ok(file)
}

/// Lists the regular files of a directory, and removes the temporary files that a crash has left.
fn list(directory: &Path) -> Result<BTreeSet<PathBuf>, LoadError> {
    let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: BTreeSet<PathBuf> = match paths {
        Err(error) if error.kind() == ErrorKind::NotFound => BTreeSet::new(),
        listed => listed.map_err(|error| LoadError(format!("failed to read {}: {error}", directory.display())))?,
    };
    paths.retain(|path| {
        let is_temporary = path.extension().is_some_and(|extension| extension == TEMPORARY);
        if is_temporary {
            drop(fs::remove_file(path));
        }
        !is_temporary && path.is_file()
    });
    Ok(paths)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("the file is larger than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Renames a file that has another name than its ID's, as the files of Consul before 1.11 have. Returns false if a file of the right
/// name exists: that one counts, and the other is removed, or it would bring the record back after its deregistration.
fn move_to_own_name(path: &Path, own_name: &Path) -> bool {
    if path == own_name {
        return true;
    }
    let is_duplicate = own_name.exists();
    if let Err(error) = if is_duplicate { fs::remove_file(path) } else { fs::rename(path, own_name) } {
        tracing::warn!(file = %path.display(), %error, "failed to rename a file after the hash of its ID");
    }
    !is_duplicate
}
