//! Caches the list of the pool's members that are Consul servers. A server reads that list several times a second, and it seldom changes.
use std::{sync::Arc, time::Duration};

use super::Pool;
use crate::{Member, internal::Measurement};

/// The cached servers. They are at least as recent as `revision` of the member list.
pub(super) struct CachedServers {
    revision: u64,
    servers: Arc<[Member]>,
}

/// The methods that a proconsul server uses to read the server members and the metric samples of a gossip pool.
pub trait PoolInternals {
    /// Returns the gossip members whose role is `consul`, sorted by name. The list is cached until any member may have changed.
    fn servers(&self) -> Arc<[Member]>;

    /// Takes the samples for histograms since the last call.
    fn take_samples(&self) -> Vec<(Measurement, Duration)>;
}

impl PoolInternals for Pool {
    fn servers(&self) -> Arc<[Member]> {
        let shared = &self.0.shared;
        // Read the revision before the member list. If a member changes in between, the next call then sees the cache as stale.
        let revision = shared.serf.lock().members_revision();
        if let Some(cached) = shared.servers.lock().as_ref().filter(|cached| cached.revision == revision) {
            return Arc::clone(&cached.servers);
        }
        let servers = self.members_with_tag("role", "consul").into();
        *shared.servers.lock() = Some(CachedServers { revision, servers: Arc::clone(&servers) });
        servers
    }

    fn take_samples(&self) -> Vec<(Measurement, Duration)> {
        std::mem::take(&mut self.0.shared.samples.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, PoolOptions, SerfConfig, Status, Tags};

    #[tokio::test(start_paused = true)]
    async fn the_servers_are_read_once_for_each_change_of_tags_or_status() {
        let tags = |role: &str| Tags::from([("role".to_owned(), role.to_owned())]);
        let options = PoolOptions {
            bind: ([127, 0, 0, 1], 0).into(),
            advertise: None,
            snapshot: None,
            rejoin_after_leave: false,
            label: "test",
        };
        let (pool, _events) = Pool::start(SerfConfig::new("one", tags("node"), Config::lan()), options).await.unwrap();
        assert!(pool.servers().is_empty());
        pool.set_tags(tags("consul")).unwrap();
        assert_eq!(pool.servers()[0].status, Status::Alive);
        assert!(Arc::ptr_eq(&pool.servers(), &pool.servers()));
        pool.0.shared.serf.lock().leave(std::time::Instant::now());
        assert_ne!(pool.servers()[0].status, Status::Alive);
        assert_eq!(*pool.servers(), pool.members());
    }
}
