//! `token-usage.json` in the data directory: the counts of this server across restarts.
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use proconsul_backend::token_usage::TokenCounts;
use proconsul_os::{LAST_ATTEMPT_WAIT_MAX, Saver, Saving, set_aside};
use proconsul_raft::{internal::write_durably, storage::FileSystem};
use proconsul_services::{
    Context, Services,
    acl::usage::{Usage, now_ms},
};
use proconsul_state::WatchSet;
use proconsul_structs::acl::AclToken;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{SeenServers, usage_of};

const FILE: &str = "token-usage.json";

/// Time between two saves. A crash loses the counts since the last one.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);

/// Time after which the use of a token that was long unused is saved. Losing that use could make an operator delete the token.
const REVIVED_SAVE_DELAY: Duration = Duration::from_secs(5);

/// Longest stop after which the counts go on without a gap. During a longer one, Consul may have run in this server's place.
const GAP_MAX_MS: u64 = 3_600_000;

/// Times are milliseconds since 1970.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    since: u64,
    saved: u64,
    tokens: Vec<SavedToken>,
    /// The server has saved this as it stopped, so that no later use is lost. A file may lack the fields from here on.
    stopped: Option<bool>,
    /// The end of each gap, by its reason.
    #[serde(default)]
    gaps: BTreeMap<String, u64>,
    /// See [`SeenServers`].
    #[serde(default)]
    servers: BTreeMap<String, u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedToken {
    #[serde(rename = "AccessorID")]
    accessor_id: String,
    reads: u64,
    writes: u64,
    denied: u64,
    limited: u64,
    last_used: u64,
    last_address: String,
}

/// The reason for a save.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// Removes the mark of the last stop. The state store may not be loaded yet.
    Start,
    Interval,
    Stop,
}

/// The file of a server that counts.
pub(crate) struct UsageFile {
    path: PathBuf,
    context: Arc<Context>,
    /// The state store has every token that can be used here, so that a token which it lacks is deleted.
    has_all_tokens: bool,
    seen_servers: Arc<SeenServers>,
    saver: Saver,
}

impl UsageFile {
    /// Adds the saved counts to the server's. Returns `None` if the server counts nothing. A damaged file is set aside.
    pub(crate) fn open(data_dir: &Path, services: &Services, seen_servers: &Arc<SeenServers>) -> Option<Arc<Self>> {
        let path = data_dir.join(FILE);
        let Some(usage) = usage_of(&services.context) else {
            // Counts that were saved earlier would later seem to cover this run too.
            let _absent = fs::remove_file(&path);
            return None;
        };
        let name = format!("{}.{}", services.context.node, services.context.datacenter);
        if let Err(error) = restore(&path, &name, usage, seen_servers, now_ms()) {
            set_aside(&path, &error);
        }
        let context = Arc::clone(&services.context);
        Some(Arc::new(Self {
            path,
            context,
            has_all_tokens: services.is_primary(),
            seen_servers: Arc::clone(seen_servers),
            saver: Saver::new(FILE),
        }))
    }

    /// Saves the counts at intervals, until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        drop(self.save(Occasion::Start));
        while let Some(usage) = usage_of(&self.context) {
            if timeout(SAVE_INTERVAL, usage.token_revived()).await.is_ok() {
                sleep(REVIVED_SAVE_DELAY).await;
            }
            drop(self.save(Occasion::Interval));
        }
    }

    /// Saves the counts as the server stops.
    pub(crate) async fn close(&self) {
        if let Err(error) = self.save(Occasion::Stop).wait(LAST_ATTEMPT_WAIT_MAX).await {
            tracing::warn!(%error, "the last counts of token usage are not saved");
        }
    }

    fn save(&self, occasion: Occasion) -> Saving {
        let path = self.path.clone();
        let context = Arc::downgrade(&self.context);
        let has_all_tokens = self.has_all_tokens && occasion != Occasion::Start;
        let seen_servers = Arc::clone(&self.seen_servers);
        let is_stopped = occasion == Occasion::Stop;
        self.saver.save(move || {
            let Some(context) = context.upgrade() else { return Ok(()) };
            let Some(usage) = usage_of(&context) else { return Ok(()) };
            // A server that has not caught up with its log lacks tokens that exist.
            if has_all_tokens && context.leadership.last_contact().is_some() {
                let at = context.store.snapshot();
                let is_deleted = |id: &[u8]| at.record::<AclToken>(&[id], &mut WatchSet::off()).1.is_none();
                usage.forget(|id| proconsul_types::internal::is_uuid(id) && is_deleted(id));
            }
            let content = encode(usage, &seen_servers, is_stopped, now_ms())?;
            drop(context);
            write_durably(&FileSystem, &path, &content)
        })
    }
}

fn encode(usage: &Usage, seen_servers: &SeenServers, is_stopped: bool, now: u64) -> io::Result<Vec<u8>> {
    let save = |TokenCounts { accessor_id, reads, writes, denied, limited, last_used, last_address, .. }| SavedToken {
        accessor_id: accessor_id.to_string(),
        reads,
        writes,
        denied,
        limited,
        last_used,
        last_address: last_address.to_string(),
    };
    let tokens = usage.tokens(now).into_iter().map(save).collect();
    let gaps = usage.gaps().into_iter().map(|gap| (gap.reason.to_string(), gap.until)).collect();
    let servers = seen_servers.0.lock().clone();
    Ok(serde_json::to_vec(&Saved {
        since: usage.since(),
        saved: now,
        tokens,
        stopped: Some(is_stopped),
        gaps,
        servers,
    })?)
}

/// Reads the file of the server `name`.
fn restore(path: &Path, name: &str, usage: &Usage, seen_servers: &SeenServers, now: u64) -> io::Result<()> {
    let Saved { since, saved, tokens, stopped, gaps, servers } = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        content => serde_json::from_slice(&content?)?,
    };
    match stopped {
        Some(true) => {}
        Some(false) => usage.note_gap(&format!("{name} has crashed before it saved its last counts"), now),
        None => usage.note_gap(&format!("{name} has saved counts that may be incomplete"), now),
    }
    gaps.iter().for_each(|(reason, until)| usage.note_gap(reason, *until));
    seen_servers.0.lock().extend(servers);
    let load = |SavedToken { accessor_id, reads, writes, denied, limited, last_used, last_address }| TokenCounts {
        accessor_id: accessor_id.into(),
        reads,
        writes,
        denied,
        limited,
        last_used,
        last_address: last_address.into(),
        ..TokenCounts::default()
    };
    usage.restore((now.saturating_sub(saved) <= GAP_MAX_MS).then_some(since), tokens.into_iter().map(load));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The format that later versions must read.
    const CONTENT: &str = r#"{"Since":1000,"Saved":9000,"Tokens":[{"AccessorID":"a","Reads":1,"Writes":2,"Denied":3,"Limited":4,"LastUsed":5000,"LastAddress":"10.0.0.7"}],"Stopped":true,"Gaps":{"A reason":2000},"Servers":{"s2.dc1":3000}}"#;

    #[test]
    fn the_file_of_a_crash_or_without_the_last_fields_has_its_counts_and_a_gap() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let short = CONTENT.split(r#","Stopped""#).next().unwrap().to_owned() + "}";
        for (content, reason) in [(CONTENT.replace("true", "false"), "crashed"), (short, "may be incomplete")] {
            fs::write(&file, content).unwrap();
            let usage = Usage::new(9500);
            restore(file.path(), "s1.dc1", &usage, &SeenServers::default(), 9500).unwrap();
            let gap = &usage.gaps()[0];
            assert!(gap.reason.to_str_lossy().contains(reason), "{gap:?}");
            assert_eq!((gap.until, usage.tokens(9500)[0].writes), (9500, 2));
        }
    }

    #[test]
    fn counts_outlast_a_restart_and_a_long_stop_begins_the_coverage_anew() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        fs::write(&path, CONTENT).unwrap();
        for (now, since) in [(9000 + GAP_MAX_MS, 1000), (9001 + GAP_MAX_MS, 9001 + GAP_MAX_MS)] {
            let usage = Usage::new(now);
            let servers = SeenServers::default();
            restore(&path, "s1.dc1", &usage, &servers, now).unwrap();
            let expected = CONTENT.replace("1000", &since.to_string());
            assert_eq!(String::from_utf8(encode(&usage, &servers, true, 9000).unwrap()).unwrap(), expected);
        }
    }
}
