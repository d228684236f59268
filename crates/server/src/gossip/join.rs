//! `retry_join`: at startup, tries to join the configured members until one of them responds.
use std::sync::Arc;

use proconsul_gossip::Pool;
use tokio::{sync::Notify, task::JoinHandle, time::sleep};

use super::{RetryJoin, discover};
use crate::supervisor::Supervisor;

/// Joins in a separate task. `gave_up` is notified when all attempts have failed.
pub(super) fn spawn(
    supervisor: &Supervisor,
    pool: Pool,
    label: &'static str,
    retry: RetryJoin,
    gave_up: &Arc<Notify>,
) -> JoinHandle<()> {
    let gave_up = Arc::clone(gave_up);
    supervisor.spawn("retry_join", async move {
        if !join(&pool, label, &retry).await {
            gave_up.notify_one();
        }
    })
}

/// Returns `false` if all attempts have failed.
async fn join(pool: &Pool, label: &'static str, retry: &RetryJoin) -> bool {
    if retry.addresses.is_empty() {
        return true;
    }
    let mut attempts: u32 = 0;
    loop {
        let addresses = discover::addresses(&retry.addresses, label).await;
        let joined = if addresses.is_empty() {
            Err("no entry supplied an address".to_owned())
        } else {
            pool.join(&addresses, true).await.map_err(|error| error.to_string())
        };
        match joined {
            Ok(members) => {
                tracing::info!(pool = label, members, "joined the cluster");
                return true;
            }
            Err(error) => {
                attempts = attempts.saturating_add(1);
                if retry.attempts_max > 0 && attempts > retry.attempts_max {
                    tracing::error!(pool = label, %error, attempts, "no member was reached (retry_join, retry_max)");
                    return false;
                }
                tracing::warn!(pool = label, %error, retry_in = ?retry.interval, "no member was reached; trying again");
                sleep(retry.interval).await;
            }
        }
    }
}
