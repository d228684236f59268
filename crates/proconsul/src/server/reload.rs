//! Reload on SIGHUP: the configuration files are read again, and the `tls` stanza, the certificates that it names,
//! `acl.tokens` and `limits.request_limits` take effect.
use std::sync::Arc;

use anyhow::Result;
use proconsul_server::Server;
use tokio::task::spawn_blocking;

use crate::cli::ServerArguments;

/// Applies the files' new settings, or logs their errors and changes nothing.
pub(super) async fn reload(server: &Server, arguments: &Arc<ServerArguments>) {
    match take(server, Arc::clone(arguments)).await {
        Ok(()) => tracing::info!(
            "SIGHUP: the tls stanza, certificates, acl.tokens and limits.request_limits are reloaded; new handshakes and calls use them"
        ),
        Err(error) => tracing::error!("SIGHUP: nothing is changed: {error:#}"),
    }
}

async fn take(server: &Server, arguments: Arc<ServerArguments>) -> Result<()> {
    // Files may be on a network file system, which blocks.
    let loaded = spawn_blocking(move || super::read(&arguments)).await??;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    server.reconfigure(loaded.server).await?;
    if let Err(error) = server.reload_tokens(loaded.features.acl.tokens).await {
        tracing::error!("SIGHUP: the server keeps its ACL tokens: {error}");
    }
    Ok(())
}
