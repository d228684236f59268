//! Tokens on a follower that is behind its leader.
//!
//! Its state store may still have tokens, roles and policies that were deleted or changed long ago. So each call fetches its token
//! from the leader with all its roles and policies, and neither the state store nor a cache has a part in the result. If the
//! leader does not respond, the call fails: `acl.down_policy` does not apply.
//!
//! Without a leader, the follower answers from its old state. It then accepts only the tokens that the snapshot which it holds back
//! has unchanged, with their roles and policies. The others wait for a leader.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Snapshot, Tables, WatchSet};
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
    acl::{Identity, identity::ids, stored::has_secret},
};

impl Resolver {
    pub(super) fn is_behind_leader(&self) -> bool {
        matches!(&self.process, Process::Server { leadership, .. } if leadership.is_behind_leader())
    }

    pub(super) fn held_snapshot(&self) -> Option<Snapshot> {
        match &self.process {
            Process::Server { leadership, .. } => leadership.held_snapshot(),
            Process::Client(_) => None,
        }
    }

    /// Returns true if the snapshot that is held back adds, changes or deletes this token, or one of its roles or policies.
    pub(super) fn differs_in_held_snapshot(&self, secret: SecretRef<'_>, at: &Tables) -> bool {
        self.held_snapshot().is_some_and(|held| self.modify_indexes(secret, &held) != self.modify_indexes(secret, at))
    }

    /// Returns true if the state store has this token, and no snapshot that is held back has it otherwise.
    pub(in crate::acl) fn has_current(&self, secret: &[u8]) -> bool {
        let at = self.store.snapshot();
        has_secret(&at, secret) && !self.differs_in_held_snapshot(SecretRef(secret), &at)
    }

    /// Lists the indexes at which a stored token, its roles and its policies were last written.
    fn modify_indexes(&self, secret: SecretRef<'_>, at: &Tables) -> Option<Vec<u64>> {
        let Identity { token, roles, policies } = Identity::gather(
            self.stored(secret, at)?,
            &self.datacenter,
            |id| at.record(&[id], &mut WatchSet::off()).1,
            |id| at.record(&[id], &mut WatchSet::off()).1,
        );
        let of_roles = roles.iter().map(|role| role.raft_index.modify_index);
        let of_policies = policies.iter().map(|policy| policy.raft_index.modify_index);
        Some([token.raft_index.modify_index].into_iter().chain(of_roles).chain(of_policies).collect())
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
