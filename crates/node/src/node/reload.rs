//! Changes of the configuration at run time.
use std::{error::Error, sync::Arc};

use proconsul_config::Loaded;
use proconsul_tls::Policy;
use tokio::task::spawn_blocking;

use super::{Node, start::host_settings};
use crate::{HostSettings, ReloadError, debug_config::Listening};

impl Node {
    /// Applies the keys of `config` that may change at run time. Returns the changed keys that need a restart, and logs them.
    ///
    /// # Errors
    /// A part of the node rejects its new settings, such as a config entry that conflicts with a stored one. The other parts take theirs.
    pub async fn reload(&mut self, mut config: Loaded) -> Result<Vec<String>, ReloadError> {
        // If HTTPS is gone from the files, or its keys are invalid, the listener stays open until a restart and keeps its policy.
        if !config.http.endpoints.iter().any(|endpoint| endpoint.is_tls) {
            config.http.tls = self.config().http.tls.clone();
        }
        let mut failures = Vec::new();
        let mut record = |part: &str, outcome: Result<(), String>| {
            failures.extend(outcome.err().map(|cause| format!("Failed reloading {part}: {cause}")));
        };
        if let Some(log) = &self.observability.log {
            record("the log level", log.set_level(&config.log.level).map_err(text));
        }
        if let Some(telemetry) = &self.observability.telemetry {
            telemetry.reconfigure(&config.metrics);
        }
        // Tokens come before the services and checks, which are registered with them.
        self.host.reconfigure(self.reloaded_host_settings(&config));
        record("ACL tokens", self.server.reload_tokens(config.features.acl.tokens.clone()).await.map_err(text));
        record("tls configuration", Box::pin(self.reload_server(&config)).await);
        record("the HTTP API", self.reload_http(&config).await);
        self.watches.reload(&config.watches);
        self.dns.reload(dns_responses(&self.started, &config), config.dns.clone());
        record(
            "config entries",
            Box::pin(self.server.create_config_entries(config.features.bootstrap_entries.clone())).await,
        );
        failures.extend(self.agent.reload(config.agent.clone()).await.err().map(text));

        let need_restart = self.started.keys_needing_restart(&config);
        if !need_restart.is_empty() {
            tracing::warn!(keys = need_restart.join(", "), "changed keys are NOT IN EFFECT until a restart");
        }
        self.reloaded = Some(Box::new(config));
        if failures.is_empty() { Ok(need_restart) } else { Err(ReloadError { failures }) }
    }

    /// Resets the `tls` stanza of `config` to the policy in effect, except for the names of certificate and key files. Call it before a
    /// reload that nobody asked for, so that a half-edited file cannot turn verification off.
    pub fn keep_tls_policy(&self, config: &mut Loaded) {
        let current = self.config();
        let mut differs = false;
        for (new, old) in [
            (&mut config.server.tls.internal_rpc, &current.server.tls.internal_rpc),
            (&mut config.server.tls.grpc, &current.server.tls.grpc),
            (&mut config.http.tls, &current.http.tls),
        ] {
            let kept = Policy { cert_file: new.cert_file.clone(), key_file: new.key_file.clone(), ..old.clone() };
            differs |= *new != kept;
            *new = kept;
        }
        if differs {
            tracing::warn!("auto_reload_config does not change the TLS policy: send SIGHUP, or run `proconsul reload`");
        }
    }

    fn reloaded_host_settings(&self, config: &Loaded) -> HostSettings {
        let listening = Listening { server: &self.server, http: self.http.endpoints(), dns: &self.dns_addresses };
        HostSettings {
            enable_agent_tls_for_checks: self.started.node.enable_agent_tls_for_checks,
            disable_coordinates: self.started.agent.disable_coordinates,
            ..host_settings(config, &listening)
        }
    }

    async fn reload_server(&self, config: &Loaded) -> Result<(), String> {
        self.server.registry().set_server_port_limit(config.server.rpc_max_conns_per_client);
        if let Some((raft, cluster)) = self.server.raft().zip(config.cluster.as_ref()) {
            raft.set_snapshot_policy(cluster.config.snapshot_threshold, cluster.config.snapshot_interval);
        }
        // The names in certificates follow from these keys, which need a restart.
        let started = &self.started.server;
        let (node_name, datacenter, domain) =
            (started.node_name.clone(), started.datacenter.clone(), started.domain.clone());
        let server = proconsul_server::Config { node_name, datacenter, domain, ..config.server.clone() };
        self.server.reconfigure(server).await.map_err(text)
    }

    async fn reload_http(&self, config: &Loaded) -> Result<(), String> {
        let (http, settings) = (Arc::clone(&self.http), config.http.clone());
        spawn_blocking(move || http.reload(&settings)).await.map_err(text)?.map_err(text)
    }
}

/// Settings of DNS responses. The domains and the datacenter keep their values from the start.
fn dns_responses(started: &Loaded, current: &Loaded) -> proconsul_dns::Settings {
    proconsul_dns::Settings {
        domains: proconsul_dns::Domains::new(&started.server.domain, &started.server.alt_domain),
        datacenter: started.server.datacenter.clone(),
        ..current.server.dns.clone()
    }
}

/// Formats an error with its causes.
fn text(error: impl Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
