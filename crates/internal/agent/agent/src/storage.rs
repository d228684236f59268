//! The files of registered services and checks in `data_dir`, in Consul's layout. Loading blocks; writes run in the background.
//!
//! | directory | holds |
//! |---|---|
//! | `services/` | a service that was registered through the API, with its token |
//! | `services/configs/` | the last known central settings of a proxy or gateway |
//! | `checks/` | a check that was registered through the API, with its token |
//! | `checks/state/` | the last status of a TTL check, and when it expires |
//! | `check-statuses.json` | proconsul's addition: the recent status of the other checks |
//!
//! A file's name is the SHA-256 of the ID in hexadecimal, so no ID can name a path.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, ErrorKind, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use proconsul_msgpack::GoStr;
use proconsul_os::set_aside;

use self::{backlog::Backlog, batch::Batch};
use crate::{
    LoadError, Settings,
    registrations::{Change, Changes, DEFINITION_BYTES_MAX, Registrations, Saved},
};

mod backlog; // changes that wait for the disk
mod batch; // writes the files of one change in a safe order
mod damaged_checks; // critical checks in the place of damaged files
mod format; // the JSON of the files
pub(crate) mod statuses; // the recent status of checks, for the next start
#[cfg(test)]
mod tests;

pub(crate) use backlog::Receipt;
pub(crate) use backlog::UNSAVED_CHANGES_MAX;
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

type Records<T> = Vec<(GoStr, T)>;

pub(crate) struct Storage {
    data_dir: PathBuf,
    backlog: Backlog,
}

/// The content of `data_dir`.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    pub(crate) saved: Saved,
    pub(crate) ttl_states: Vec<TtlState>,
    pub(crate) files: FileList,
    pub(crate) damaged_checks: Vec<PathBuf>,
}

/// Files by their directory and the ID of their record.
#[derive(Debug, Default)]
pub(crate) struct FileList(Vec<(&'static str, GoStr)>);

impl FileList {
    /// Returns the files that a change writes or removes.
    pub(crate) fn of(changes: &Changes) -> Self {
        let mut files: Vec<_> = changes.discarded.iter().map(|id| (CHECKS, id.clone())).collect();
        for Change { id, old, new } in &changes.checks {
            if old.iter().chain(new).any(|entry| entry.source.is_saved()) {
                files.push((CHECKS, id.clone()));
            }
            if old.as_ref().is_some_and(|old| old.is_ttl()) {
                files.push((TTL_STATES, id.clone()));
            }
        }
        for change @ Change { id, old, new } in &changes.services {
            if old.as_ref().and_then(|old| old.central.as_ref()) != new.as_ref().and_then(|new| new.central.as_ref()) {
                files.push((CENTRAL_SETTINGS, id.clone()));
            }
            if change.is_redefined() && old.iter().chain(new).any(|entry| entry.source.is_saved()) {
                files.push((SERVICES, id.clone()));
            }
        }
        Self(files)
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }
}

impl Storage {
    pub(crate) fn new(data_dir: PathBuf) -> Self {
        Self { data_dir, backlog: Backlog::new() }
    }

    pub(crate) fn path(&self, directory: &str, id: &[u8]) -> PathBuf {
        let name: String = digest(&SHA256, id).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        self.data_dir.join(directory).join(name)
    }

    /// Reads all files. A damaged file is logged, skipped and kept.
    pub(crate) fn load(&self) -> Result<Stored, LoadError> {
        let Stored { mut saved, mut ttl_states, mut files, .. } = Stored::default();
        let (services, damaged) = self.read_all(SERVICES, &mut files, format::decode_service)?;
        saved.services = services.into_iter().map(|(_, entry)| entry).collect();
        saved.has_damaged_service = !damaged.is_empty();
        let central = self.read_all(CENTRAL_SETTINGS, &mut files, format::decode_central)?.0;
        saved.central.extend(central.into_iter().map(|(id, central)| (id, Arc::new(central))));
        let (checks, damaged_checks) = self.read_all(CHECKS, &mut files, format::decode_check)?;
        saved.checks.extend(checks.into_iter().map(|(_, entry)| entry));
        ttl_states
            .extend(self.read_all(TTL_STATES, &mut files, format::decode_ttl_state)?.0.into_iter().map(|it| it.1));
        Ok(Stored { saved, ttl_states, files, damaged_checks })
    }

    /// Returns the registrations that an agent would start with, and a text for each damaged file and each definition that it would leave
    /// out. Unlike [`load`](Self::load), it changes no file.
    pub(crate) fn peek(settings: &Settings) -> Result<(Registrations, Vec<String>), LoadError> {
        let (storage, mut left_out) = (settings.data_dir.clone().map(Self::new), Vec::new());
        let (mut saved, mut damaged_checks) = (Saved::default(), Vec::new());
        if let Some(storage) = &storage {
            saved.services = storage.peek_all(SERVICES, format::decode_service, &mut left_out)?.0;
            saved.has_damaged_service = !left_out.is_empty();
            (saved.checks, damaged_checks) = storage.peek_all(CHECKS, format::decode_check, &mut left_out)?;
        }
        let (mut loaded, problems) = Registrations::new(GoStr::EMPTY, settings).loaded(settings, saved);
        storage.iter().try_for_each(|storage| storage.stand_in_for(&damaged_checks, &mut loaded))?;
        left_out.extend(problems);
        Ok((loaded, left_out))
    }

    /// Returns the records of a directory, and the damaged files, each of which gets a text in `faults`.
    fn peek_all<T>(
        &self,
        directory: &str,
        decode: fn(&[u8]) -> format::Decoded<T>,
        faults: &mut Vec<String>,
    ) -> Result<(Vec<T>, Vec<PathBuf>), LoadError> {
        let (mut records, mut damaged) = (Vec::new(), Vec::new());
        for path in paths_in(&self.data_dir.join(directory))?.into_iter().filter(|path| is_record(path)) {
            match read(&path).map_err(|error| error.to_string()).and_then(|bytes| decode(&bytes)) {
                Ok((_, record)) => records.push(record),
                Err(error) => {
                    faults.push(format!("{} cannot be used: {error}", path.display()));
                    damaged.push(path);
                }
            }
        }
        Ok((records, damaged))
    }

    /// Returns the records of a directory by their IDs, and the damaged files.
    fn read_all<T>(
        &self,
        directory: &'static str,
        files: &mut FileList,
        decode: fn(&[u8]) -> format::Decoded<T>,
    ) -> Result<(Records<T>, Vec<PathBuf>), LoadError> {
        let mut records = Vec::new();
        let mut damaged = Vec::new();
        let paths = match list(&self.data_dir.join(directory)) {
            // The servers and the next heartbeat supply these records again.
            Err(error) if [CENTRAL_SETTINGS, TTL_STATES].contains(&directory) => {
                tracing::warn!(%error, "skipped a directory of data_dir");
                BTreeSet::new()
            }
            listed => listed?,
        };
        for path in paths {
            match read(&path).map_err(|error| error.to_string()).and_then(|bytes| decode(&bytes)) {
                Ok((id, record)) => {
                    if move_to_own_name(&path, &self.path(directory, &id)) {
                        files.0.push((directory, id.clone()));
                        records.push((id, record));
                    }
                }
                Err(error) => {
                    tracing::warn!(file = %path.display(), ?error, "skipped a damaged file; repair or delete it");
                    damaged.push(path);
                }
            }
        }
        Ok((records, damaged))
    }

    /// Removes the files whose records were not taken over at start: a configuration file replaces them, or their owner is gone.
    pub(crate) fn remove_obsolete(&self, mut files: FileList, loaded: &Registrations) -> io::Result<Receipt> {
        files.0.retain(|(directory, id)| !is_in_use(directory, id, loaded));
        self.save(&files, loaded)
    }

    /// Writes or removes these files, so that they agree with `all`. It fails only if a record cannot be encoded.
    pub(crate) fn save(&self, files: &FileList, all: &Registrations) -> io::Result<Receipt> {
        let mut batch = Batch::new(true);
        for (directory, id) in &files.0 {
            if !is_in_use(directory, id, all) {
                batch.set(directory, id, self.path(directory, id), None);
            } else if let Some(content) = encode(directory, id, all) {
                batch.set(directory, id, self.path(directory, id), Some(content?));
            }
        }
        Ok(if batch.is_empty() { Receipt::default() } else { self.backlog.submit(batch) })
    }

    /// Saves the status of a TTL check. A heartbeat that only extends the status need not be flushed: if it is lost, the status
    /// expires earlier.
    pub(crate) fn save_ttl_state(&self, state: &TtlState, must_flush: bool) -> Receipt {
        let id = &state.check_id;
        let mut batch = Batch::new(must_flush);
        batch.set(TTL_STATES, id, self.path(TTL_STATES, id), Some(format::encode_ttl_state(state)));
        self.backlog.submit(batch)
    }

    /// Retries all unsaved changes now. The receipt covers all of them.
    pub(crate) fn flush(&self) -> Receipt {
        self.backlog.flush()
    }

    /// Returns true if [`UNSAVED_CHANGES_MAX`] changes wait for the disk.
    pub(crate) fn is_backlog_full(&self) -> bool {
        self.backlog.is_full()
    }
}

fn is_in_use(directory: &str, id: &GoStr, all: &Registrations) -> bool {
    match directory {
        SERVICES => all.services.get(id).is_some_and(|entry| entry.source.is_saved()),
        CENTRAL_SETTINGS => all.services.get(id).is_some_and(|entry| entry.central.is_some()),
        CHECKS => all.saved_check(id).is_some(),
        _ => all.checks.get(id).is_some_and(|entry| entry.is_ttl()),
    }
}

/// Returns the content of a file that is in use; `None` for the status of a TTL check, which is no part of the registrations.
fn encode(directory: &str, id: &GoStr, all: &Registrations) -> Option<io::Result<Vec<u8>>> {
    Some(match directory {
        SERVICES => format::encode_service(all.services.get(id)?),
        CENTRAL_SETTINGS => format::encode_central(id, all.services.get(id)?.central.as_ref()?),
        CHECKS => {
            let entry = all.saved_check(id)?;
            format::encode_check(entry, all.services.get(&entry.check.service_id).map(|entry| &*entry.service))
        }
        _ => return None,
    })
}

/// Lists the records of a directory, and removes the temporary files that a crash has left.
fn list(directory: &Path) -> Result<BTreeSet<PathBuf>, LoadError> {
    // A file in the place of `checks/` stays, and fails the start: the services would run without their checks.
    if directory.is_file() && !directory.ends_with(CHECKS) {
        set_aside(directory, &io::Error::from(ErrorKind::NotADirectory));
        return Ok(BTreeSet::new());
    }
    let mut paths = paths_in(directory)?;
    paths.iter().filter(|path| is_temporary(path)).for_each(|path| drop(fs::remove_file(path)));
    paths.retain(|path| is_record(path));
    Ok(paths)
}

/// Lists a directory. A missing directory is empty.
fn paths_in(directory: &Path) -> Result<BTreeSet<PathBuf>, LoadError> {
    match fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        listed => listed.map_err(|error| LoadError(format!("failed to read {}: {error}", directory.display()))),
    }
}

/// True for a regular file, and for anything else that has a hash as its name, such as a dangling link.
fn is_record(path: &Path) -> bool {
    let is_hash = path.file_name().is_some_and(|name| name.len() == 2 * SHA256_OUTPUT_LEN);
    !is_temporary(path) && !path.ends_with(TTL_STATES) && (is_hash || path.is_file())
}

fn is_temporary(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == TEMPORARY)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a FIFO would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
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
