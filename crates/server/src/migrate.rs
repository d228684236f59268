//! Converts a server's data directory between Consul and proconsul.
//!
//! A server imports Consul's Raft data when it starts. [`inspect`] tells beforehand whether that will work, and [`to_consul`] is the way
//! back. The files outside `raft/` have the same format in both programs. While the Raft data is proconsul's, a marker keeps Consul from
//! starting: it is written before the import takes effect, and removed after the export has.
pub(crate) mod differences; // what Consul will read differently
pub(crate) mod owner; // the user that Consul runs as
mod privacy; // restricts access to Consul's Raft files
pub(crate) mod resources; // permissions and free space
pub(crate) mod voters; // queries each voter's status

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

pub use differences::{Difference, differences};
pub use proconsul_raft::internal::consul::{LogStore, Summary};
use proconsul_raft::{
    Options,
    internal::{SummaryInternals, cannot_switch, consul, is_unfinished, remove_durably},
    storage::{Disk, FileSystem, StorageError},
};
use proconsul_state::{Snapshot, Store};
use proconsul_types::internal::metric;

use self::{
    owner::hand_over,
    resources::{check_access, check_space},
};
use crate::{
    ClusterConfig,
    cluster::{NodeIdentity, StoreMachine, canonical_id, data_dir},
};

const RAFT: &str = "raft";
const SNAPSHOTS: &str = "raft/snapshots";
/// Free bytes that a server needs after the import, for its first entries.
const SPARE_BYTES: u64 = 1 << 20;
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
    pub(crate) state: Arc<Snapshot>,
    /// Why the server would not be the voter that it was, with the remedy; `None`: its node ID is in the Raft configuration.
    pub identity_problem: Option<String>,
}

/// Reads and applies the Raft data of a Consul server in memory. A start with `node_id` begins with this call. No file is changed, and
/// Consul may be running. `None`: the directory has no Raft data of Consul. It blocks.
///
/// # Errors
/// The server would not start: it has lost its log or was offline for too long, a file is damaged or inaccessible, an entry cannot be applied, or the
/// import could lose data. The text has the remedy.
pub fn inspect(config: &ClusterConfig, node_id: Option<&str>) -> io::Result<Option<Inspected>> {
    let data_dir = &config.data_dir;
    let raft = data_dir.join(RAFT);
    data_dir::check(data_dir, config.rejoin_age_max)?;
    if consul::is_consuls(&FileSystem, &raft)? {
        check_access(data_dir)?;
    }
    let read = || {
        let store = Arc::new(Store::new());
        let summary = consul::inspect(&FileSystem, &raft, Some(&StoreMachine::new(Arc::clone(&store))))?;
        Ok::<_, StorageError>(summary.map(|summary| (summary, store.snapshot())))
    };
    let Some((summary, state)) = (1..INSPECTIONS_MAX).fold(read(), |read_before, _| read_before.or_else(|_| read()))?
    else {
        return Ok(None);
    };
    if config.consul_uses_boltdb && summary.store == LogStore::Wal {
        let cause =
            "with raft_logstore.backend = \"boltdb\", Consul would ignore this log, and start from its snapshot";
        let remedy = "If Consul last ran on this log, remove that key. Otherwise move the directory away";
        return Err(cannot_switch(&raft.join("wal"), cause, remedy).into());
    }
    // Beside Consul's data, loading the identity writes nothing.
    let identity = NodeIdentity::load(&FileSystem, data_dir, node_id, String::new())?;
    identity.check_spelling(summary.next_configuration())?;
    let id = identity.id;
    summary.check_peers(&raft, &id)?;
    let identity_problem = summary.next_configuration().server(&id).is_none().then(|| {
        format!("the node ID {id} is not part of the Raft configuration, so the server waits until a leader adds it")
    });
    Ok(Some(Inspected { summary, state, identity_problem }))
}

/// Imports the Raft data of Consul, if the directory has that, and closes what any import has left to other users. It blocks.
pub(crate) fn import(config: &ClusterConfig, node_id: Option<&str>) -> io::Result<()> {
    let data_dir = &config.data_dir;
    let raft = data_dir.join(RAFT);
    let _span = tracing::info_span!("import").entered();
    let began = Instant::now();
    if is_consuls(data_dir) {
        tracing::info!("verifying Consul's Raft data");
    }
    if let Some(inspected) = inspect(config, node_id)? {
        check_space(data_dir, &inspected.summary, SPARE_BYTES, 0)?;
    }
    let segment_bytes = Options::new("", "", raft.clone()).segment_bytes;
    let mut has_marked = false;
    let imported = consul::import(&FileSystem, &raft, segment_bytes, &mut || {
        has_marked = true;
        data_dir::write_marker(data_dir)
    });
    if imported.is_err()
        && has_marked
        && let Err(error) = admit_consul(data_dir)
    {
        tracing::warn!(%error, "Consul starts on this directory only after `proconsul migrate to-consul`");
    }
    if let Some(Summary { store, vote, last, snapshot, .. }) = imported? {
        let took = began.elapsed();
        metrics::gauge!(metric::RAFT_IMPORT_DURATION.name).set(took.as_secs_f64() * 1000.0);
        tracing::info!(
            %store, term = vote.term, snapshot = snapshot.index, last = last.index, ?took,
            "imported Consul's Raft data, and kept its files as raft/*.consul; the way back is `proconsul migrate to-consul`"
        );
    }
    privacy::close_to_others(&raft);
    Ok(())
}

/// Turns the data directory of a stopped server into one that Consul starts on, as the same voter and with the same log. `None`: the
/// Raft data was Consul's already. It blocks, for up to a lease of the cluster's leader.
///
/// Call [`differences`] first, as this function does not examine the data. Run as root, it gives the agent's files to Consul's user. That
/// is all that it does on the directory of a client agent.
///
/// # Errors
/// No agent has run on the directory, the server runs, Consul could not use its node ID, a file is damaged, or the disk failed. Nothing is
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
    // With `node_id` in its configuration, an agent has no file `node-id`.
    let has_run = !node_id.is_empty() || data_dir.join("serf").is_dir();
    let is_client = has_run && !raft.try_exists()? && !data_dir::is_marked(data_dir);
    if !is_client && !consul::is_consuls(&FileSystem, &raft)? {
        let text = format!("{} has no Raft data: it is not the data_dir of a server that has run", data_dir.display());
        return Err(io::Error::new(io::ErrorKind::NotFound, text));
    }
    hand_over(data_dir)?;
    if !is_client {
        admit_consul(data_dir)?;
    }
    Ok(exported)
}

/// Removes the marker, provided that Consul's files are durably in place.
fn admit_consul(data_dir: &Path) -> io::Result<()> {
    let raft = data_dir.join(RAFT);
    fs::File::open(&raft)?.sync_all()?;
    if is_unfinished(&FileSystem, &raft)? || !consul::is_consuls(&FileSystem, &raft)? {
        return Err(io::Error::other("the switch has taken effect"));
    }
    remove_durably(&FileSystem, &data_dir.join(data_dir::MARKER))
}

/// Lists the paths in a directory; none if it cannot be listed.
fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
