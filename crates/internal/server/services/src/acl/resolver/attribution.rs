//! Identifies tokens for the audit log, and reloads `limits.token_limits`.
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use proconsul_backend::ErrorKind;
use proconsul_backend::audit::{AuditLog, Auditor, Auth, CallRecord, Secrecy};
use proconsul_layers::CallerRates;
use proconsul_structs::Token;

use super::{PrimaryLookup, Resolver, SERVER_TOKEN, SecretRef, secret_of};
use crate::Rights;

impl Resolver {
    /// Replaces `limits.token_limits`, as on SIGHUP.
    pub fn set_token_limits(&self, rates: &CallerRates) {
        self.callers.iter().for_each(|callers| callers.set_rates(rates));
    }

    /// Returns an auditor that names the tokens of its requests by this resolver.
    pub fn auditor(self: &Arc<Self>, log: AuditLog) -> Auditor {
        self.is_audited.store(true, Relaxed);
        let resolver = Arc::clone(self);
        let auditor = Auditor::new(log, move |token| {
            let resolver = Arc::clone(&resolver);
            Box::pin(async move { resolver.describe(&token).await })
        });
        let resolver = Arc::clone(self);
        auditor.with_secrecy(self.free_form_secrets(), move |word| resolver.secrecy(word))
    }

    /// Notes in the audit record of the current call that a token has these permissions.
    #[inline]
    pub(super) fn audit(&self, token: Option<&Token>, rights: &Rights) {
        if self.is_audited.load(Relaxed)
            && let Some(record) = CallRecord::current()
        {
            self.note_resolved(&record, token, rights);
        }
    }

    #[inline(never)]
    fn note_resolved(&self, record: &CallRecord, token: Option<&Token>, rights: &Rights) {
        // The anonymous token has its name from the start, and the down policy stands for no token.
        let Some((token, accessor)) = token.zip(rights.accessor().filter(|id| id != Self::DOWN_ACCESSOR)) else {
            return;
        };
        let accessor = &*accessor.to_str_lossy();
        record.note_resolved(token, accessor, || {
            let known = self.describe_known(secret_of(Some(token))).filter(|auth| auth.accessor_id == accessor);
            known.unwrap_or_else(|| Auth::without_record(accessor, ""))
        });
    }

    fn secrecy(&self, word: &str) -> Secrecy {
        match self.describe_known(SecretRef(word.as_bytes())) {
            Some(auth) => Secrecy::SecretOf(auth.accessor_id),
            None if self.has_tokens || !self.settings.enabled => Secrecy::NoSecret,
            None => Secrecy::Unknown,
        }
    }

    /// Describes a token that this node has, without asking another.
    fn describe_known(&self, secret: SecretRef<'_>) -> Option<Auth> {
        let stored = || self.stored(secret, &self.store.snapshot()).map(|token| Auth::of(&token));
        self.describe_unstored(secret).or_else(stored).or_else(|| match self.cache.latest(secret, Duration::ZERO)? {
            PrimaryLookup::Token(fetched) => Some(Auth::of(&fetched.token)),
            _ => None,
        })
    }

    /// Describes the two tokens that have no record. Their secrets must not be sent to another server.
    fn describe_unstored(&self, secret: SecretRef<'_>) -> Option<Auth> {
        if secret.is(self.tokens.load().agent_recovery.reveal()) {
            return Some(Auth::without_record(&format!("agent-recovery:{}", self.node), "acl.tokens.agent_recovery"));
        }
        secret.is(self.server_token().reveal()).then(|| Auth::without_record(SERVER_TOKEN, "the servers' own token"))
    }

    async fn describe(&self, token: &Token) -> Auth {
        if !self.settings.enabled {
            return Auth::without_record("", "ACLs are off");
        }
        if let Some(auth) = self.describe_unstored(secret_of(Some(token))) {
            return auth;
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
