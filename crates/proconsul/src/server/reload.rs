//! Reads the configuration again, for SIGHUP, `/v1/agent/reload` and `auto_reload_config`.
use anyhow::Result;
use proconsul_node::Node;
use tokio::task::spawn_blocking;

use super::{announce, systemd};
use crate::config::internal::HasParts;

/// Cause of a reload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Signal,
    Request,
    ChangedFile,
}

/// Applies the files' new settings. If the files have an error, nothing changes. The outcome is logged.
pub(super) async fn reload(node: &mut Node, trigger: Trigger) -> Result<(), String> {
    systemd::reloading();
    let outcome = Box::pin(apply(node, trigger)).await;
    let name = match trigger {
        Trigger::Signal => "SIGHUP",
        Trigger::Request => "reload request",
        Trigger::ChangedFile => "auto_reload_config",
    };
    match &outcome {
        Ok(()) => tracing::info!("{name}: the configuration is reloaded"),
        Err(error) => tracing::error!("{name}: {error}"),
    }
    systemd::ready(&announce::summary(node));
    outcome
}

async fn apply(node: &mut Node, trigger: Trigger) -> Result<(), String> {
    let source = node.config().parts().source.clone();
    // Files may be on a network file system, which blocks.
    let read = async { anyhow::Ok(spawn_blocking(move || source.read()).await??) };
    let mut config = read.await.map_err(|error| format!("nothing is changed: {error:#}"))?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if trigger == Trigger::ChangedFile {
        node.keep_tls_policy(&mut config);
    }
    Box::pin(node.reload(config)).await.map(drop).map_err(|error| error.to_string())
}
