//! Changes of the configuration at run time.
use std::sync::Arc;

use proconsul_config::{Loaded, internal::HasParts};
use proconsul_tls::Policy;
use tokio::task::spawn_blocking;

use super::Node;
use crate::{
    ReloadError,
    debug_config::{self, Listening, reloaded},
    dns,
    error::text,
};

impl Node {
    /// Applies the keys of `config` that may change at run time. Returns the changed keys that need a restart, and logs them.
    ///
    /// # Errors
    /// A part of the node rejects its new settings, such as a config entry that conflicts with a stored one. The other parts take their
    /// new settings.
    pub async fn reload(&mut self, mut config: Loaded) -> Result<Vec<String>, ReloadError> {
        // If HTTPS is gone from the files, or its keys are invalid, the listener stays open until a restart and keeps its policy.
        if !config.parts().http.endpoints.iter().any(|endpoint| endpoint.is_tls) {
            config.parts_mut().http.tls = self.config().parts().http.tls.clone();
        }
        config.parts_mut().http.tls.use_auto_cert = self.started.parts().http.tls.use_auto_cert;
        config.parts_mut().dns.translate_wan_addrs = self.started.parts().dns.translate_wan_addrs;
        let mut applied = reloaded::ALWAYS.to_vec();
        if self.role.server().is_none() {
            applied.extend(reloaded::AFTER_TLS);
        }
        let mut failures = Vec::new();
        let mut record = |part: &str, fields: &[&'static str], outcome: Result<(), String>| match outcome {
            Ok(()) => applied.extend(fields),
            Err(cause) => failures.push(format!("Failed reloading {part}: {cause}")),
        };
        if let Some(log) = &self.observability.log {
            record("the log level", reloaded::LOG, log.set_level(&config.log.level).map_err(text));
        }
        if let Some(telemetry) = &self.observability.telemetry {
            telemetry.reconfigure(&config.metrics);
        }
        // Tokens come before the services and checks, which are registered with them.
        self.host.reconfigure(|settings| settings.registration_token = config.node.registration_token.clone());
        self.host.local().reload_tokens(config.features.acl.tokens.clone()).await;
        record(
            "tls configuration",
            &[reloaded::TLS, reloaded::AFTER_TLS].concat(),
            Box::pin(self.role.reload(&self.started, &config)).await,
        );
        record("the HTTP API", reloaded::HTTP, self.reload_http(&config).await);
        self.xds.set_update_rate(config.node.xds_update_rate);
        self.watches.reload(&config.parts().watches);
        self.token_reports.reload(&config);
        self.dns.reload(dns::responses(&self.started, &config), config.parts().dns.clone());
        if let Some(server) = self.role.server() {
            let entries = config.features.bootstrap_entries.clone();
            record("config entries", &[], Box::pin(server.create_config_entries(entries)).await);
        }
        match self.agent.reload(config.parts().agent.clone()).await {
            Ok(()) => applied.extend(reloaded::DEFINITIONS),
            Err(error) => failures.push(text(error)),
        }
        self.show_reloaded(&config, &applied);

        let need_restart = self.started.keys_needing_restart(&config);
        if !need_restart.is_empty() {
            tracing::warn!(keys = need_restart.join(", "), "changed keys are NOT IN EFFECT until a restart");
        }
        self.reloaded = Some(Box::new(config));
        if failures.is_empty() { Ok(need_restart) } else { Err(ReloadError { failures }) }
    }

    /// Resets the `tls` stanza of `config` to the policy in effect, except for the names of certificate and key files. Call it before a
    /// reload that nobody asked for, so that a half-edited file cannot turn verification off. That reload then closes no connection.
    pub fn keep_tls_policy(&self, config: &mut Loaded) {
        config.parts_mut().is_automatic_reload = true;
        let current = self.config();
        let mut differs = false;
        let mut keep = |new: &mut Policy, old: &Policy| {
            let kept = Policy { cert_file: new.cert_file.clone(), key_file: new.key_file.clone(), ..old.clone() };
            differs |= *new != kept;
            *new = kept;
        };
        keep(&mut config.server.tls.internal_rpc, &current.server.tls.internal_rpc);
        keep(&mut config.server.tls.grpc, &current.server.tls.grpc);
        keep(&mut config.parts_mut().http.tls, &current.parts().http.tls);
        if differs {
            tracing::warn!("auto_reload_config does not change the TLS policy: send SIGHUP, or run `proconsul reload`");
        }
    }

    /// Updates these fields of `/v1/agent/self`.
    fn show_reloaded(&self, config: &Loaded, fields: &[&str]) {
        let (local, addresses) = (self.host.local(), &self.role.addresses());
        let listening = Listening { local, addresses, http: self.http.endpoints(), dns: &self.dns_addresses };
        let new = debug_config::describe(config, &listening);
        self.host.reconfigure(|settings| reloaded::copy(fields, &new, &mut settings.debug_config));
    }

    async fn reload_http(&self, config: &Loaded) -> Result<(), String> {
        let (http, settings) = (Arc::clone(&self.http), config.parts().http.clone());
        spawn_blocking(move || http.reload(&settings)).await.map_err(text)?.map_err(text)
    }
}
