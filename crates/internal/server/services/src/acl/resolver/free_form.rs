//! Lists the token secrets that are not UUIDs, so that the logs can hide them.
//!
//! An agent token that is set at run time is listed only once it has proved to exist. A caller could otherwise have any text hidden.
use std::sync::Arc;

use proconsul_backend::audit::FreeFormSecrets;
use proconsul_state::WatchSet;
use proconsul_structs::acl::AclToken;

use super::{AclTokens, Resolver};

/// Returns a list with the secrets of the configuration.
pub(super) fn configured(tokens: &AclTokens) -> Arc<FreeFormSecrets> {
    let secrets = FreeFormSecrets::default();
    for (token, key) in [
        (&tokens.initial_management, "acl.tokens.initial_management"),
        (&tokens.replication, "acl.tokens.replication"),
        (&tokens.agent_recovery, "acl.tokens.agent_recovery"),
        (&tokens.default, "acl.tokens.default"),
        (&tokens.agent, "acl.tokens.agent"),
        (&tokens.dns, "acl.tokens.dns"),
    ] {
        secrets.add(token.reveal(), key);
    }
    Arc::new(secrets)
}

impl Resolver {
    /// Returns the secrets that are no UUIDs, among the tokens that this node is configured with, stores or has resolved.
    pub fn free_form_secrets(&self) -> Arc<FreeFormSecrets> {
        Arc::clone(&self.free_form)
    }

    pub(super) fn list_secret(&self, token: &AclToken) {
        self.free_form.add(token.secret_id.reveal(), &token.accessor_id.to_str_lossy());
    }

    pub(super) fn list_stored_secrets(&self) {
        let (_, tokens) = self.store.snapshot().records::<AclToken>(&mut WatchSet::off());
        tokens.iter().for_each(|token| self.list_secret(token));
    }

    /// Lists the secret of the token with this key in the state store.
    pub(super) fn list_changed_secret(&self, key: &[u8]) {
        self.store.snapshot().record_by_key::<AclToken>(key).inspect(|token| self.list_secret(token));
    }
}
