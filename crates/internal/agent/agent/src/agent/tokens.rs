//! Lists the tokens that the agent holds, and restarts the long-lived queries that use one of its own tokens when that token is replaced.
//!
//! A restart also cancels the blocking query in flight, whose reply would be filtered by the old token, and ends a backoff that the old
//! token has caused.

use std::collections::HashSet;

use proconsul_structs::Token;

use super::Agent;
use crate::{checks::CheckKind, host::TokenKind};

impl Agent {
    /// Returns the tokens that the agent will need: those of `acl.tokens`, of services and checks, and of the requests that wait for a
    /// leaf's renewal.
    pub fn held_tokens(&self) -> HashSet<Token> {
        let kinds = [
            TokenKind::Default,
            TokenKind::Agent,
            TokenKind::Replication,
            TokenKind::Dns,
            TokenKind::ConfigFileServiceRegistration,
        ];
        let mut tokens = HashSet::from(kinds.map(|kind| self.host().token(kind)));
        tokens.extend(self.0.state.lock().local.registration_tokens().cloned());
        tokens.extend(self.leaf_cache().waiting_tokens());
        tokens
    }

    /// Returns the task. Call it before the first query starts, so that no change is missed.
    pub(super) fn follow_tokens(&self) -> impl Future<Output = ()> + use<> {
        let agent = self.clone();
        let mut changes = self.host().token_changes();
        async move {
            while changes.changed().await.is_ok() {
                agent.restart_queries().await;
            }
        }
    }

    /// Alias checks use the default token, and the watches of central settings the agent token, unless they were registered with a token.
    async fn restart_queries(&self) {
        let current = self.lock_registrations().await;
        if self.ensure_running().is_err() {
            return;
        }
        let mut state = self.0.state.lock();
        for (id, entry) in current.checks.iter().filter(|(_, entry)| entry.token.is_anonymous()) {
            if state.runners.get(id).is_some_and(|runner| runner.kind() == CheckKind::Alias) {
                self.start_check(&mut state, entry, None);
            }
        }
        for (id, entry) in current.services.iter().filter(|(_, entry)| entry.token.is_anonymous()) {
            if let Some(query) = current.central_query(&entry.service) {
                state.central_watches.insert(id.clone(), self.watch_central(entry, query));
            }
        }
    }
}
