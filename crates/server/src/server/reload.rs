//! Configuration changes at run time: certificates, limits, node metadata, config entries and ACL tokens.
use std::{io, sync::Arc};

use proconsul_mux::internal::RegistryExt as _;
use proconsul_services::acl::AclTokens;
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::{
    config_entry::{ConfigEntry, ConfigEntryOp, ConfigEntryRequest},
    query::WriteRequest,
    raft::RaftIndex,
};
use proconsul_tls::{LoadError, internal::TlsExt as _};
use tokio::task::spawn_blocking;

use super::Server;
use crate::{Config, StartError, founding, secure};

impl Server {
    /// Applies the parts of a configuration that may change at run time: the `tls` stanza with its certificates, the rate limits
    /// of calls, `limits.rpc_client_timeout`, `limits.rpc_max_conns_per_client` and `node_meta`. They hold for new
    /// handshakes and calls. The connections that the TLS settings would refuse are closed.
    ///
    /// # Errors
    /// The certificates cannot be loaded. Nothing changes then.
    pub async fn reconfigure(&self, config: Config) -> Result<(), StartError> {
        self.apply_settings(config).await.map(|()| self.tls.check_connections())
    }

    pub(super) async fn apply_settings(&self, config: Config) -> Result<(), StartError> {
        let tls = self.tls.clone();
        let (rates, call_timeout) = (config.request_limits, config.rpc_client_timeout);
        let connections_max = config.rpc_max_conns_per_client;
        let node_meta = founding::node_meta(&config.node_meta);
        blocking(move || secure::update(&tls, &config)).await?;
        self.set_request_limits(rates);
        self.registry.set_server_port_limit(connections_max);
        if let Some(forwarder) = &self.forwarder {
            forwarder.options.write().call_timeout = call_timeout;
        }
        self.registration.send_modify(|own| own.node_meta = Some(node_meta));
        Ok(())
    }

    /// Creates those entries of `config_entries.bootstrap` that do not exist, as on SIGHUP. They must be normalized and valid. Only the
    /// leader of the primary datacenter does so; on any other server nothing happens.
    ///
    /// # Errors
    /// The text names an entry that was not created. The others may have been.
    pub async fn create_config_entries(&self, mut missing: Vec<ConfigEntry>) -> Result<(), String> {
        let context = &self.services.context;
        if !self.services.is_primary() || !context.leadership.leads() {
            return Ok(());
        }
        let stored: Vec<Arc<ConfigEntry>> = self.store.snapshot().records(&mut WatchSet::off()).1;
        missing.retain(|entry| !stored.iter().any(|it| it.kind() == entry.kind() && it.name() == entry.name()));
        // An entry may depend on a later one, so refused entries are tried again for as long as others succeed.
        loop {
            let (tried, mut refusal) = (missing.len(), None);
            for mut entry in std::mem::take(&mut missing) {
                // A check-and-set with index zero never overwrites an entry that was written meanwhile.
                entry.set_raft_index(RaftIndex::default());
                let request = ConfigEntryRequest {
                    op: ConfigEntryOp::UpsertCas,
                    datacenter: context.datacenter.clone(),
                    entry: entry.clone(),
                    write_request: WriteRequest::default(),
                };
                let created = match proconsul_services::check_new_routes(&entry, None) {
                    Ok(()) => self.services.apply(Entry::ConfigEntry(Box::new(request))).await.map(drop),
                    Err(text) => Err(text.into()),
                };
                if let Err(fault) = created {
                    let (kind, name) = (entry.kind(), entry.name());
                    refusal = Some(format!("Failed to apply configuration entry \"{kind}\" / \"{name}\": {fault}"));
                    missing.push(entry);
                }
            }
            match refusal {
                None => return Ok(()),
                Some(refusal) if missing.len() == tried => return Err(refusal),
                Some(_) => {}
            }
        }
    }

    /// Replaces the server's own ACL tokens by these and the persisted ones, as on SIGHUP.
    ///
    /// # Errors
    /// None: if the file cannot be read, the persisted tokens stay as they are.
    pub async fn reload_tokens(&self, configured: AclTokens) -> io::Result<()> {
        self.agent_tokens.reload(configured).await;
        Ok(())
    }

    /// Reads the certificate files again, as on SIGHUP. New handshakes use them, and the connections that they would refuse are closed.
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
