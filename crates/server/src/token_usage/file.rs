//! `token-usage.json` in the data directory: the counts of this server across restarts.
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use proconsul_backend::token_usage::TokenCounts;
use proconsul_os::{LAST_ATTEMPT_WAIT_MAX, Saver, Saving, set_aside};
use proconsul_raft::storage::{FileSystem, write_durably};
use proconsul_services::{
    Context, Services,
    acl::usage::{Usage, now_ms},
};
use proconsul_state::WatchSet;
use proconsul_structs::acl::AclToken;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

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

/// The file of a server that counts.
pub(crate) struct UsageFile {
    path: PathBuf,
    context: Arc<Context>,
    /// The state store has every token that can be used here, so that a token which it lacks is deleted.
    has_all_tokens: bool,
    saver: Saver,
}

impl UsageFile {
    /// Adds the saved counts to the server's. Returns `None` if the server counts nothing. A damaged file is set aside.
    pub(crate) fn open(data_dir: &Path, services: &Services) -> Option<Arc<Self>> {
        let path = data_dir.join(FILE);
        let Some(usage) = usage_of(&services.context) else {
            // Counts that were saved earlier would later seem to cover this run too.
            let _absent = fs::remove_file(&path);
            return None;
        };
        if let Err(error) = restore(&path, usage, now_ms()) {
            set_aside(&path, &error);
        }
        let context = Arc::clone(&services.context);
        Some(Arc::new(Self { path, context, has_all_tokens: services.is_primary(), saver: Saver::new(FILE) }))
    }

    /// Saves the counts at intervals, until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        while let Some(usage) = usage_of(&self.context) {
            if timeout(SAVE_INTERVAL, usage.token_revived()).await.is_ok() {
                sleep(REVIVED_SAVE_DELAY).await;
            }
            drop(self.save());
        }
    }

    /// Saves the counts as the server stops.
    pub(crate) async fn close(&self) {
        if let Err(error) = self.save().wait(LAST_ATTEMPT_WAIT_MAX).await {
            tracing::warn!(%error, "the last counts of token usage are not saved");
        }
    }

    fn save(&self) -> Saving {
        let path = self.path.clone();
        let context = Arc::downgrade(&self.context);
        let has_all_tokens = self.has_all_tokens;
        self.saver.save(move || {
            let Some(context) = context.upgrade() else { return Ok(()) };
            let Some(usage) = usage_of(&context) else { return Ok(()) };
            // A server that has not caught up with its log lacks tokens that exist.
            if has_all_tokens && context.leadership.last_contact().is_some() {
                let at = context.store.snapshot();
                let is_deleted = |id: &[u8]| at.record::<AclToken>(&[id], &mut WatchSet::off()).1.is_none();
                usage.forget(|id| proconsul_types::is_uuid(id) && is_deleted(id));
            }
            let content = encode(usage, now_ms())?;
            drop(context);
            write_durably(&FileSystem, &path, &content)
        })
    }
}

fn usage_of(context: &Context) -> Option<&Usage> {
    context.authorizers.callers()?.usage()
}

fn encode(usage: &Usage, now: u64) -> io::Result<Vec<u8>> {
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
    Ok(serde_json::to_vec(&Saved { since: usage.since(), saved: now, tokens })?)
}

fn restore(path: &Path, usage: &Usage, now: u64) -> io::Result<()> {
    let Saved { since, saved, tokens } = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        content => serde_json::from_slice(&content?)?,
    };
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
    usage.restore(Some(since).filter(|_| now.saturating_sub(saved) <= GAP_MAX_MS), tokens.into_iter().map(load));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The format that later versions must read.
    const CONTENT: &str = r#"{"Since":1000,"Saved":9000,"Tokens":[{"AccessorID":"a","Reads":1,"Writes":2,"Denied":3,"Limited":4,"LastUsed":5000,"LastAddress":"10.0.0.7"}]}"#;

    #[test]
    fn counts_outlast_a_restart_and_a_long_stop_begins_the_coverage_anew() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        fs::write(&path, CONTENT).unwrap();
        for (now, since) in [(9000 + GAP_MAX_MS, 1000), (9001 + GAP_MAX_MS, 9001 + GAP_MAX_MS)] {
            let usage = Usage::new(now);
            restore(&path, &usage, now).unwrap();
            let expected = CONTENT.replace("1000", &since.to_string());
            assert_eq!(String::from_utf8(encode(&usage, 9000).unwrap()).unwrap(), expected);
        }
    }
}
