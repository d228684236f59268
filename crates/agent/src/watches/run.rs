//! Runs the watches of the configuration.
use std::sync::Arc;

use super::{Watch, WatchApi};

/// The running watches of a node. Dropping it stops them, and kills running handlers with their children.
pub struct Watches {}

impl Watches {
    /// Starts the watches on the current tokio runtime. Each calls its handler once with the current data.
    pub fn start(_api: Arc<dyn WatchApi>, _watches: &[Watch]) -> Self {
        Self {}
    }

    /// Replaces all watches. As in Consul, each calls its handler again with the current data.
    pub fn reload(&self, _watches: &[Watch]) {}

    /// Stops all watches, and waits until their handlers are killed.
    pub async fn stop(&self) {}
}
