//! Resolves tokens at the leader, while this follower lags behind it.
//!
//! Its state store may still have tokens, roles and policies that were deleted or changed long ago. So each call fetches its token
//! from the leader with all its roles and policies, and neither the state store nor a cache has a part in the result. If the
//! leader does not respond or there is none, the call fails: `acl.down_policy` does not apply.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Token,
    acl::{AclPolicyBatchGetRequest, AclRoleBatchGetRequest, AclToken},
    methods::acl::{PolicyResolve, RoleResolve},
    query::QueryOptions,
};
use proconsul_types::WireText;

use super::{
    ASKED_BYTES_MAX, Moment, Process, Resolver,
    asking::says,
    kept::{Kept, is_past},
    secrets::SecretRef,
};
use crate::{
    Failure, Rights,
    acl::{Identity, identity::ids},
};

impl Resolver {
    pub(super) fn is_behind_leader(&self) -> bool {
        matches!(&self.process, Process::Server { leadership, .. } if leadership.is_behind_leader())
    }

    /// [Asks](Self::ask) for a token, unless the state store cannot be brought to have it. Returns the moment at which to resolve the
    /// token next. If that resolution still needs a fetch, the leader resolves the token.
    pub(super) async fn ask_unless_behind(&self, secret: SecretRef<'_>) -> Result<Moment, Failure> {
        if self.is_behind_leader() { Ok(Moment::Begin) } else { self.ask(secret).await.map(|()| Moment::Asked) }
    }

    pub(super) async fn rights_at_leader(&self, secret: SecretRef<'_>) -> Result<Rights, Fault> {
        let rights = self.rights_of(&self.identity_at_leader(secret).await?)?;
        // No call reuses these permissions. They keep their policies compiled for the token's next call.
        self.kept
            .keep(secret, Kept { rights: rights.clone(), epoch: self.kept.epoch(), is_reusable: false, expires: None });
        Ok(rights)
    }

    /// Fetches a token with its roles and policies.
    pub(super) async fn identity_at_leader(&self, secret: SecretRef<'_>) -> Result<Identity, Fault> {
        self.misses.increment(1);
        let found = self.find_at_leader(secret).await?.filter(|(token, _)| !is_past(token.expiration_time));
        let (token, datacenter) = found.ok_or(WireText::ACL_NOT_FOUND)?;
        self.list_secret(&token);
        let query_options = QueryOptions { token: Token::new(secret.0), ..QueryOptions::default() };
        let (mut roles, mut policies) = (Vec::new(), Vec::new());
        let role_ids: Vec<_> = ids(&token.roles).cloned().collect();
        if !role_ids.is_empty() {
            let (datacenter, query_options) = (datacenter.clone(), query_options.clone());
            let request = AclRoleBatchGetRequest { role_ids: Some(role_ids), datacenter, query_options };
            roles.extend(self.send::<RoleResolve>(&request).await?.roles.into_iter().flatten().map(|role| role.0));
        }
        let policy_ids = Identity::policy_ids(&token, &roles);
        if !policy_ids.is_empty() {
            let datacenter = datacenter.clone();
            let request = AclPolicyBatchGetRequest { policy_ids: Some(policy_ids), datacenter, query_options };
            let response = self.send::<PolicyResolve>(&request).await?;
            policies.extend(response.policies.into_iter().flatten().map(|policy| policy.0));
        }
        Ok(Identity::gather(
            token,
            &self.datacenter,
            |id| roles.iter().find(|role| role.id == *id).cloned(),
            |id| policies.iter().find(|policy| policy.id == *id).cloned(),
        ))
    }

    /// Returns a token, and the datacenter that has it: this datacenter, or else the primary datacenter.
    async fn find_at_leader(&self, secret: SecretRef<'_>) -> Result<Option<(Arc<AclToken>, &GoStr)>, Fault> {
        if secret.0.len() > ASKED_BYTES_MAX {
            return Ok(None);
        }
        let if_found = |read: Result<Arc<AclToken>, Fault>| match read {
            Err(fault) if says(&fault, &WireText::ACL_NOT_FOUND) => Ok(None),
            read => read.map(Some),
        };
        if self.has_tokens
            && let Some(token) = if_found(self.read(secret, &self.datacenter).await)?
        {
            return Ok(Some((token, &self.datacenter)));
        }
        if self.is_primary() {
            return Ok(None);
        }
        let token = if_found(self.read(secret, &self.primary).await)?;
        Ok(token.filter(|token| !token.local).map(|token| (token, &self.primary)))
    }
}
