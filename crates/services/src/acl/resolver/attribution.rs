//! The names of tokens in the audit log, and the reload of their limits.
use std::sync::Arc;

use proconsul_audit::{AuditLog, Auditor, Auth};
use proconsul_backend::ErrorKind;
use proconsul_layers::CallerRates;
use proconsul_structs::Token;

use super::{Resolver, SERVER_TOKEN, secret_of};

impl Resolver {
    /// Replaces `limits.token_limits`, as on SIGHUP.
    pub fn set_token_limits(&self, rates: &CallerRates) {
        self.callers.iter().for_each(|callers| callers.set_rates(rates));
    }

    /// Returns an auditor that names the tokens of its requests by this resolver.
    #[doc(hidden)]
    pub fn auditor(self: &Arc<Self>, log: AuditLog) -> Auditor {
        let resolver = Arc::clone(self);
        Auditor::new(log, move |token| {
            let resolver = Arc::clone(&resolver);
            Box::pin(async move { resolver.describe(&token).await })
        })
    }

    async fn describe(&self, token: &Token) -> Auth {
        if !self.settings.enabled {
            return Auth::without_record("", "ACLs are off");
        }
        // These two have no record, and their secrets must not be sent to another server.
        let secret = secret_of(Some(token));
        if secret.is(self.tokens.load().agent_recovery.reveal()) {
            return Auth::without_record(&format!("agent-recovery:{}", self.node), "acl.tokens.agent_recovery");
        }
        if secret.is(self.server_token().reveal()) {
            return Auth::without_record(SERVER_TOKEN, "the servers' own token");
        }
        match self.identity(Some(token)).await {
            Ok(identity) => Auth::of(&identity.token),
            Err(fault) if ErrorKind::of(&fault.text) == ErrorKind::UnknownToken => {
                Auth::without_record("", "unknown token")
            }
            Err(_) => Auth::unresolved(),
        }
    }
}
