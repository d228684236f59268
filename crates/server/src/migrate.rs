//! A server's data directory that changes between Consul and proconsul.
//!
//! A server imports Consul's Raft data when it starts. [`inspect`] tells beforehand whether that will work, and [`to_consul`] is the way
//! back. The files outside `raft/` have the same format in both programs. While the Raft data is proconsul's, a marker keeps Consul from
//! starting: it is written before the import takes effect, and removed after the export has.
use std::{
    fs, io,
    os::unix::fs::{MetadataExt, lchown},
    path::Path,
    sync::Arc,
    time::Instant,
};

pub use proconsul_raft::storage::consul::{LogStore, Summary};
use proconsul_raft::{
    Options,
    storage::{Disk, FileSystem, StorageError, consul, remove_durably},
};
use proconsul_state::{Snapshot, Store};
use proconsul_types::metric;

use crate::{
    ClusterConfig,
    cluster::{NodeIdentity, StoreMachine, canonical_id, data_dir},
};

const RAFT: &str = "raft";
/// Reads before an error is believed. A running Consul may replace what is being read.
const INSPECTIONS_MAX: usize = 3;

/// Returns true if a data directory has the Raft data of a Consul server.
pub fn is_consuls(data_dir: &Path) -> bool {
    consul::is_consuls(&FileSystem, &data_dir.join(RAFT)).unwrap_or(false)
}

/// Consul's Raft data, and the state that it holds.
#[derive(Debug)]
#[non_exhaustive]
pub struct Inspected {
    /// Term, vote, and the extent of log and snapshot.
    pub summary: Summary,
    /// The state after the last entry, committed or not.
    pub state: Arc<Snapshot>,
    /// Why the server would not be the voter that it was, with the remedy; `None`: its node ID is in the Raft configuration.
    pub identity_problem: Option<String>,
}

/// Reads and applies the Raft data of a Consul server in memory, as a start with `node_id` would. No file is changed, and Consul may be
/// running. `None`: the directory has no Raft data of Consul. It blocks.
///
/// # Errors
/// The server would not start: it was offline for too long, a file is damaged or unreadable, or an entry cannot be applied. The text
/// has the remedy.
pub fn inspect(config: &ClusterConfig, node_id: Option<&str>) -> io::Result<Option<Inspected>> {
    let data_dir = &config.data_dir;
    data_dir::check_rejoin_age(data_dir, config.rejoin_age_max)?;
    let read = || {
        let store = Arc::new(Store::new());
        let summary = consul::inspect(&FileSystem, &data_dir.join(RAFT), Some(&StoreMachine::new(Arc::clone(&store))))?;
        Ok::<_, StorageError>(summary.map(|summary| (summary, store.snapshot())))
    };
    let Some((summary, state)) = (1..INSPECTIONS_MAX).fold(read(), |read_before, _| read_before.or_else(|_| read()))?
    else {
        return Ok(None);
    };
    // Beside a log, loading the identity writes nothing.
    let id = NodeIdentity::load(&FileSystem, data_dir, node_id, String::new())?.id;
    let identity_problem = summary.configuration.server(&id).is_none().then(|| {
        format!("the node ID {id} is not part of the Raft configuration, so the server waits until a leader adds it")
    });
    Ok(Some(Inspected { summary, state, identity_problem }))
}

/// Imports the Raft data of Consul, if the directory has that. It blocks.
pub(crate) fn import(data_dir: &Path) -> Result<(), StorageError> {
    let raft = data_dir.join(RAFT);
    let _span = tracing::info_span!("import").entered();
    let began = Instant::now();
    let segment_bytes = Options::new("", "", raft.clone()).segment_bytes;
    let imported = consul::import(&FileSystem, &raft, segment_bytes, &mut || data_dir::write_marker(data_dir))?;
    if let Some(Summary { store, vote, last, snapshot, .. }) = imported {
        let took = began.elapsed();
        metrics::gauge!(metric::RAFT_IMPORT_DURATION.name).set(took.as_secs_f64() * 1000.0);
        tracing::info!(
            %store, term = vote.term, snapshot = snapshot.index, last = last.index, ?took,
            "imported Consul's Raft data, and kept its files as raft/*.consul; the way back is `proconsul migrate to-consul`"
        );
    }
    Ok(())
}

/// Turns the data directory of a stopped server into one that Consul starts on, as the same voter and with the same log. `None`: the
/// Raft data was Consul's already. It blocks, for up to a lease of the cluster's leader.
///
/// # Errors
/// The directory has no Raft data, the server runs, Consul could not use its node ID, a file is damaged, or the disk failed. Nothing is
/// lost, and Consul does not start until a call has succeeded.
pub fn to_consul(data_dir: &Path) -> io::Result<Option<Summary>> {
    let began = Instant::now();
    let raft = data_dir.join(RAFT);
    let node_id = data_dir::read_side_file(&data_dir.join("node-id"))?.unwrap_or_default();
    let node_id = String::from_utf8_lossy(&node_id).trim().to_ascii_lowercase();
    if canonical_id(&node_id) != node_id {
        let text = format!("Consul cannot use the node ID {node_id}, which has no dashes: replace this server instead");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let disk: Arc<dyn Disk> = Arc::new(FileSystem);
    let exported =
        consul::export(&disk, &raft, &mut |lease| std::thread::sleep(lease.saturating_sub(began.elapsed())))?;
    if !consul::is_consuls(&FileSystem, &raft)? {
        let text = format!("{} has no Raft data: it is not the data_dir of a server that has run", data_dir.display());
        return Err(io::Error::new(io::ErrorKind::NotFound, text));
    }
    if rustix::process::geteuid().is_root() {
        // Under `sudo` the new files are root's, and private. Consul runs as the owner of the directory.
        let owner = fs::metadata(&raft)?;
        give_to(&raft, owner.uid(), owner.gid())?;
    }
    remove_durably(&FileSystem, &data_dir.join(data_dir::MARKER))?;
    Ok(exported)
}

/// Changes the owner of the files below `directory` that belong to root. It follows no symbolic link below it.
fn give_to(directory: &Path, user: u32, group: u32) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            give_to(&entry.path(), user, group)?;
        }
        if metadata.uid() == 0 && user != 0 {
            lchown(entry.path(), Some(user), Some(group))?;
        }
    }
    Ok(())
}
