//! Runs the watches of the configuration.
use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{Follower, Handler, Watch, WatchApi};

/// The running watches of a node. Dropping it stops them, and kills running handlers with their children.
pub struct Watches {
    api: Arc<dyn WatchApi>,
    running: Mutex<Running>,
}

#[derive(Default)]
struct Running {
    /// One task for each watch, and for each replaced watch whose handler still runs.
    tasks: JoinSet<()>,
    /// Cancelled when the current watches are replaced.
    replaced: CancellationToken,
}

impl Watches {
    /// Starts the watches on the current tokio runtime. Each calls its handler once with the current data.
    pub fn start(api: Arc<dyn WatchApi>, watches: &[Watch]) -> Self {
        let started = Self { api, running: Mutex::default() };
        started.reload(watches);
        started
    }

    /// Replaces all watches. As in Consul, each calls its handler again with the current data. A running handler is left to finish, as
    /// that handler may have requested the reload.
    pub fn reload(&self, watches: &[Watch]) {
        let mut running = self.running.lock();
        std::mem::take(&mut running.replaced).cancel();
        while running.tasks.try_join_next().is_some() {}
        for watch in watches {
            if matches!(watch.handler, Handler::Shell(_)) {
                tracing::warn!("the `handler` key of a watch is deprecated; use `args`");
            }
            let task = run(watch.clone(), self.api.clone(), running.replaced.clone());
            running.tasks.spawn(task);
        }
    }

    /// Stops all watches, and waits until their handlers are killed.
    pub async fn stop(&self) {
        let mut tasks = std::mem::take(&mut self.running.lock().tasks);
        tasks.shutdown().await;
    }
}

impl fmt::Debug for Watches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watches").finish_non_exhaustive()
    }
}

/// Changes that occur while the handler runs are handed over as one, afterwards.
async fn run(watch: Watch, api: Arc<dyn WatchApi>, replaced: CancellationToken) {
    let (kind, path) = (watch.query.kind.as_str(), watch.query.path.clone());
    let mut follower = Follower::new(watch.query);
    while let Some(change) = replaced.run_until_cancelled(follower.next(&*api)).await {
        match watch.handler.invoke(change).await {
            Ok(output) => tracing::debug!(r#type = kind, ?path, ?output, "ran a watch handler"),
            Err(error) => tracing::error!(r#type = kind, ?path, ?error, "failed to run a watch handler"),
        }
    }
}
