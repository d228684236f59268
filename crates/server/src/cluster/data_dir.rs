//! Files that keep the wrong server from starting on a data directory: Consul, a server that has lost its log, and a server that was
//! offline for too long.
//!
//! Source: Consul 1.21.4, `agent/config/builder.go` and `agent/consul/server_metadata.go`.
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use proconsul_raft::{internal::write_durably, storage::FileSystem};
use serde_json::{Value, json};
use tokio::{task::spawn_blocking, time::sleep};

/// A Consul server does not start if its data directory has an entry of this name, which was the log's before Consul 0.6. Without it,
/// Consul would not see proconsul's log, and would join with this server's id and an empty log.
pub(crate) const MARKER: &str = "mdb";
const MARKER_TEXT: &str = "This is a data directory of proconsul. Consul cannot read its log, and this file keeps Consul from \
    starting here.\nDo not remove the file. To go back to Consul, stop the server and run `proconsul migrate to-consul`.\n";

/// File with the time at which the server last ran, in Consul's format.
const METADATA: &str = "server_metadata.json";
const LAST_SEEN: &str = "last_seen_unix";

/// Empty file in the data directory of a server that has had a vote.
pub(super) const VOTER_FILE: &str = "voter";

/// Time between two writes of [`METADATA`]: Consul's.
const LAST_SEEN_INTERVAL: Duration = Duration::from_secs(3600);

/// Names in `raft/` that show a log: proconsul's, the two kinds of Consul's, and an unfinished switch between them.
pub(super) const LOG_NAMES: [&str; 4] = ["log", "raft.db", "wal", "switch"];

/// Returns true if the directory has Raft data of either program. Where that cannot be seen, opening the log reports the cause.
pub(super) fn has_log(data_dir: &Path) -> bool {
    LOG_NAMES.iter().any(|name| data_dir.join("raft").join(name).try_exists().unwrap_or(true))
        || crate::migrate::is_consuls(data_dir)
}

/// Checks that a server may start on the directory. It changes nothing.
///
/// # Errors
/// The server has lost its log, or has been offline for more than `age_max`.
pub(crate) fn check(data_dir: &Path, age_max: Duration) -> io::Result<()> {
    check_log(data_dir).and_then(|()| check_rejoin_age(data_dir, age_max))
}

/// Checks that a server which has had a log still has it.
///
/// The others count on its vote and on the entries that it has acknowledged. With its old ID and an empty log, it could elect a leader
/// that lacks them, or bootstrap an empty cluster. proconsul writes each of the files that show an earlier run only once it has a log, so a
/// first start that was killed is repeated. Consul's servers leave only [`METADATA`].
fn check_log(data_dir: &Path) -> io::Result<()> {
    let witness = [MARKER, METADATA, VOTER_FILE].into_iter().find(|name| data_dir.join(name).exists());
    let Some(witness) = witness.filter(|_| !has_log(data_dir)) else { return Ok(()) };
    let text = format!(
        "{} has no Raft log, but the file {witness} shows that a server has run here. Starting without the log could lose acknowledged \
         writes on every server. Put the directory back, or mount its volume. If it is lost, join as a new server: remove this one with \
         `proconsul operator raft remove-peer`, move all of {} away, change node_id if it is configured, and start again. If no server has \
         its data, do that on all of them and restore a saved snapshot. See docs/run/data-directory.md",
        data_dir.join("raft").display(),
        data_dir.display(),
    );
    Err(io::Error::new(io::ErrorKind::NotFound, text))
}

/// Checks that the server has run within `age_max`, or never.
fn check_rejoin_age(data_dir: &Path, age_max: Duration) -> io::Result<()> {
    // Versions before the marker never wrote the file. Beside their log it is left from Consul, and says nothing about this server.
    if data_dir.join("raft/log").exists() && !data_dir.join(MARKER).exists() {
        return Ok(());
    }
    let path = data_dir.join(METADATA);
    let Some(text) = read_side_file(&path)? else { return Ok(()) };
    let refuse = |why: String| Err(io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", path.display())));
    let last_seen = serde_json::from_slice::<Value>(&text).ok().and_then(|metadata| metadata[LAST_SEEN].as_i64());
    let Some(last_seen) = last_seen else {
        return refuse(format!(
            "it has no number {LAST_SEEN}: if the server ran within server_rejoin_age_max, remove the file"
        ));
    };
    let offline_seconds = unix_seconds().saturating_sub(u64::try_from(last_seen).unwrap_or(0));
    if offline_seconds <= age_max.as_secs() {
        return Ok(());
    }
    refuse(format!(
        "refusing to rejoin the cluster, because the server has been offline for {}h, which is more than server_rejoin_age_max ({}h). \
         Replace the server, with an empty data directory. If the whole cluster was offline, raise server_rejoin_age_max or remove the file",
        offline_seconds / 3600,
        age_max.as_secs() / 3600,
    ))
}

/// Returns the content of a file; `None`: it does not exist. Unlike Raft's reader, it works on a read-only disk. An error has the path.
pub(crate) fn read_side_file(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

/// Returns true if a proconsul server has run on the directory.
pub(crate) fn is_marked(data_dir: &Path) -> bool {
    data_dir.join(MARKER).exists() || data_dir.join("raft/log").exists()
}

/// Marks the directory as proconsul's, and records that its server runs now. Call it only once Raft has opened the directory. A failure
/// is logged: a server with a full disk still starts.
pub(crate) async fn mark(data_dir: PathBuf) {
    let written = spawn_blocking(move || {
        // The time comes first, since the marker makes an older time count.
        let last_seen = json!({LAST_SEEN: unix_seconds()}).to_string();
        write_durably(&FileSystem, &data_dir.join(METADATA), last_seen.as_bytes())?;
        if data_dir.join(MARKER).exists() { Ok(()) } else { write_marker(&data_dir) }
    });
    if let Ok(Err(error)) = written.await {
        tracing::warn!(%error, "the data directory is not marked as in use; trying again in an hour");
    }
}

/// Keeps Consul from starting on the directory, durably.
pub(crate) fn write_marker(data_dir: &Path) -> io::Result<()> {
    write_durably(&FileSystem, &data_dir.join(MARKER), MARKER_TEXT.as_bytes())
}

/// Repeats [`mark`] until the future is dropped.
pub(super) async fn keep_marked(data_dir: &Path) {
    loop {
        sleep(LAST_SEEN_INTERVAL).await;
        mark(data_dir.to_owned()).await;
    }
}

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    #[tokio::test]
    async fn a_server_that_was_offline_for_too_long_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (check, file) = (|| check_rejoin_age(directory.path(), DAY), directory.path().join(METADATA));
        check().expect("a first start");
        for (hours_ago, is_refused) in [(-5, false), (23, false), (25, true), (1_000_000, true)] {
            fs::write(&file, format!(r#"{{"last_seen_unix":{}}}"#, unix_seconds() as i64 - hours_ago * 3600)).unwrap();
            assert_eq!(check().is_err(), is_refused, "{hours_ago}");
        }
        fs::create_dir_all(directory.path().join("raft/log")).unwrap();
        check().expect("a directory of a version that never wrote the file");
        mark(directory.path().into()).await;
        check().expect("it has just run");
        fs::write(&file, "{").unwrap();
        assert!(check().unwrap_err().to_string().contains(METADATA));
    }
}
