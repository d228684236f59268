//! The parts that a server has only when it runs within a node: its cache of other datacenters' replies, and its background tasks.
use std::{sync::Arc, time::Duration};

use crate::remote::OtherDatacenters;
use parking_lot::Mutex;
use proconsul_backend::SharedBackend;
use proconsul_config::Loaded;
use proconsul_server::{Server, internal::ServerInternals};
use proconsul_xds::Xds;
use tokio::task::JoinSet;

use crate::client::{entry_fetch_rate, remote_settings};

/// A server's cache of other datacenters, and its tasks. Dropping this stops them.
pub(crate) struct ServerParts {
    cache: Arc<OtherDatacenters>,
    tasks: Mutex<JoinSet<()>>,
}

impl ServerParts {
    pub(crate) fn start(server: &Server, config: &Loaded) -> Self {
        let settings = remote_settings(config, &config.features.acl);
        let resolver = Arc::clone(&server.local().services().acl);
        let cache = Arc::new(OtherDatacenters::new(&settings, SharedBackend::new(server.backend().clone()), resolver));
        server.backend().attach_cache(&(Arc::clone(&cache) as _));
        let mut tasks = JoinSet::new();
        let expiring = Arc::clone(&cache);
        tasks.spawn(async move { expiring.run().await });
        Self { cache, tasks: Mutex::new(tasks) }
    }

    pub(crate) fn reload(&self, config: &Loaded) {
        self.cache.set_entry_fetch_rate(entry_fetch_rate(config));
    }

    /// Sends data planes to another server whenever this server is cut off, because their configuration would stay as it is here.
    pub(crate) fn drain_when_cut_off(&self, server: &Server, xds: &Arc<Xds>) {
        let server = server.local();
        let xds = Arc::downgrade(xds);
        self.tasks.lock().spawn(async move {
            loop {
                server.cut_off().await;
                let streams = xds.upgrade().map_or(0, |xds| xds.drain_all());
                tracing::warn!(
                    streams,
                    "this server is cut off from its cluster, and has closed the xDS streams of data planes"
                );
            }
        });
    }

    /// Stops the tasks, which hold the server's data directory, and then the server.
    pub(crate) async fn stop(self, server: Server, grace: Duration) {
        self.tasks.into_inner().shutdown().await;
        drop(self.cache);
        server.stop(grace).await;
    }
}
