//! Configuration changes at run time: certificates, rate limits and ACL tokens.
use std::{io, sync::Arc};

use proconsul_services::acl::AclTokens;
use proconsul_tls::LoadError;
use tokio::task::spawn_blocking;

use super::Server;
use crate::{Config, StartError, secure};

impl Server {
    /// Applies the parts of a configuration that may change at run time: the `tls` stanza with its certificates, and the rate limits
    /// of calls. They hold for new handshakes and calls.
    ///
    /// # Errors
    /// The certificates cannot be loaded. Nothing changes then.
    pub async fn reconfigure(&self, config: Config) -> Result<(), StartError> {
        let tls = self.tls.clone();
        let rates = config.request_limits;
        blocking(move || secure::update(&tls, &config)).await?;
        self.set_request_limits(rates);
        Ok(())
    }

    /// Replaces the server's own ACL tokens by these and the persisted ones, as on SIGHUP.
    ///
    /// # Errors
    /// The persisted tokens cannot be read. Nothing changes then.
    pub async fn reload_tokens(&self, configured: AclTokens) -> io::Result<()> {
        let tokens = Arc::clone(&self.agent_tokens);
        blocking(move || tokens.reload(configured)).await
    }

    /// Reads the certificate files again, as on SIGHUP. New handshakes use them.
    ///
    /// # Errors
    /// The certificates cannot be loaded. Nothing changes then.
    pub async fn reload(&self) -> Result<(), LoadError> {
        let tls = self.tls.clone();
        blocking(move || tls.reload()).await
    }
}

/// Reads files on a blocking thread, as they may lie on a network.
async fn blocking<E: Send + 'static>(read: impl FnOnce() -> Result<(), E> + Send + 'static) -> Result<(), E> {
    match spawn_blocking(read).await {
        Ok(done) => done,
        Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
        // The runtime is shutting down, and this server with it.
        Err(_) => Ok(()),
    }
}
