//! Tracks the events that make the usage counts incomplete: a server disappears with its counts, a server misses uses, or a snapshot is
//! restored.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_backend::token_usage::ONGOING;
use proconsul_gossip::Status;
use proconsul_services::{Context, acl::usage::now_ms};

use super::{other_servers, usage_of};
use crate::gossip::Pools;

/// Time between two looks at the gossip pools.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(5);

/// Servers that are remembered. The server that has been gone for the longest time makes room.
const SEEN_SERVERS_MAX: usize = 4096;

/// The other servers that this server has seen, as `NODE.DATACENTER`, each with the time at which it was found to be gone, or
/// [`ONGOING`]. Gossip forgets a member after days, or at once if it is pruned, and operators ask about months.
#[derive(Default)]
pub(crate) struct SeenServers(pub(super) Mutex<BTreeMap<String, u64>>);

impl SeenServers {
    /// Observes the pools until the future is dropped. It returns at once if the server counts nothing.
    pub(crate) async fn follow(self: Arc<Self>, context: Arc<Context>, pools: Arc<Pools>) {
        while usage_of(&context).is_some() {
            self.observe(&context, &pools);
            tokio::time::sleep(OBSERVE_INTERVAL).await;
        }
    }

    pub(super) fn observe(&self, context: &Context, pools: &Pools) {
        let Some(usage) = usage_of(context) else { return };
        let now = now_ms();
        let mut seen = self.0.lock();
        seen.values_mut().filter(|until| **until == ONGOING).for_each(|until| *until = now);
        for (server, version) in other_servers(context, pools, true) {
            let name = format!("{}.{}", server.short_name, server.datacenter);
            if server.status == Status::Left {
                seen.entry(name).or_insert(now);
                continue;
            }
            if version.is_empty() {
                // It may go on until the next look.
                let until = now + OBSERVE_INTERVAL.as_secs() * 1000;
                usage.note_gap(&format!("{name} has run Consul"), until);
            }
            seen.insert(name, ONGOING);
        }
        while seen.len() > SEEN_SERVERS_MAX
            && let Some((until, name)) = seen.iter().map(|(name, until)| (*until, name.clone())).min()
        {
            seen.remove(&name);
            usage.note_gap("Further servers have gone with their counts", until.min(now));
        }
    }
}

/// Notes a gap at the beginning and at the end of a restore, which may take effect although it fails or is cancelled. The snapshot may
/// have tokens that another cluster has counted, or whose counts were removed when they were deleted.
pub(crate) struct RestoreGap<'a>(&'a Context);

impl<'a> RestoreGap<'a> {
    pub(crate) fn begin(context: &'a Context) -> Self {
        let gap = Self(context);
        gap.note();
        gap
    }

    fn note(&self) {
        if let Some(usage) = usage_of(self.0) {
            usage.note_gap(&format!("A snapshot was restored in {}", self.0.datacenter), now_ms());
        }
    }
}

impl Drop for RestoreGap<'_> {
    fn drop(&mut self) {
        self.note();
    }
}
