//! The RPCs and log entries with which each kind of ACL record is replicated.
use std::future::Future;

use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Tables, WatchSet};
use proconsul_structs::{
    List, Shared,
    acl::{
        AclLink, AclPolicy, AclPolicyBatchGetRequest, AclPolicyListRequest, AclPolicyListStub, AclReplicationStatus,
        AclRole, AclRoleBatchGetRequest, AclRoleBatchSetRequest, AclRoleListRequest, AclToken, AclTokenBatchGetRequest,
        AclTokenBatchSetRequest, AclTokenListRequest, AclTokenListStub,
    },
    methods::acl::{PolicyBatchRead, PolicyList, RoleBatchRead, RoleList, TokenBatchRead, TokenList},
};
use proconsul_types::internal::metric;
use serde::Serialize;

use crate::{
    Services,
    acl::{
        identity::ids, policies, roles, stored::Stored, token_reads::REDACTED, token_writer, token_writer::same_secret,
    },
    call::faults::{because, require},
    leader::replication::{Replication, query_options},
};

/// Records of the primary datacenter, with its index.
type Answered<T> = Result<(u64, Vec<Shared<T>>), Fault>;

/// State of a local copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    Current,
    Outdated,
    /// The original was deleted and made anew, with a field that the store does not let change.
    Replaced,
}

impl Freshness {
    fn by_hash(copy: &Option<Bytes>, original: &Option<Bytes>) -> Self {
        if copy == original { Self::Current } else { Self::Outdated }
    }
}

/// Kind of record that secondary datacenters copy.
pub(super) trait Replicated: Stored + Serialize {
    /// Form of a record in a list.
    type Listed: Send + Sync + 'static;
    const REPLICATION: Replication;

    /// Lists the originals, once their index is above `reached`.
    fn list(services: &Services, reached: u64) -> impl Future<Output = Answered<Self::Listed>> + Send;
    /// Reads whole originals.
    fn fetch(services: &Services, ids: Vec<GoStr>) -> impl Future<Output = Answered<Self>> + Send;
    fn listed_id(listed: &Self::Listed) -> &GoStr;
    fn freshness(&self, original: &Self::Listed) -> Freshness;
    fn upsert(records: Vec<Shared<Self>>) -> Entry;
    fn deletion(ids: Vec<GoStr>) -> Entry;
    /// Field of the status with this kind's index.
    fn reached(status: &mut AclReplicationStatus) -> &mut u64;

    /// True for a record that belongs to the primary datacenter.
    fn is_copy(&self) -> bool {
        true
    }

    /// True if the store has every role and policy that this record links to.
    fn has_links(&self, _: &Tables) -> bool {
        true
    }

    /// Outdated copy that still has this record's name, with a provisional name and no hash. Records that have exchanged their names
    /// could be stored in no order otherwise.
    fn displaced(&self, _: &Tables) -> Option<Self> {
        None
    }
}

impl Replicated for AclPolicy {
    type Listed = AclPolicyListStub;
    const REPLICATION: Replication = Replication {
        what: "policies",
        status: &metric::LEADER_REPLICATION_ACL_POLICIES_STATUS,
        index: &metric::LEADER_REPLICATION_ACL_POLICIES_INDEX,
    };

    async fn list(services: &Services, reached: u64) -> Answered<Self::Listed> {
        let (datacenter, query_options) = (services.primary.clone(), query_options(services, reached));
        let reply = services.calls.send::<PolicyList>(&AclPolicyListRequest { datacenter, query_options }).await?;
        Ok((reply.query_meta.index, reply.policies.unwrap_or_default()))
    }

    async fn fetch(services: &Services, ids: Vec<GoStr>) -> Answered<Self> {
        let (datacenter, query_options) = (services.primary.clone(), query_options(services, 0));
        let request = AclPolicyBatchGetRequest { policy_ids: Some(ids), datacenter, query_options };
        let reply = services.calls.send::<PolicyBatchRead>(&request).await.map_err(not_fetched::<Self>)?;
        Ok((reply.query_meta.index, reply.policies.unwrap_or_default()))
    }

    fn listed_id(listed: &Self::Listed) -> &GoStr {
        &listed.id
    }

    fn freshness(&self, original: &Self::Listed) -> Freshness {
        Freshness::by_hash(&self.hash, &original.hash)
    }

    fn upsert(records: Vec<Shared<Self>>) -> Entry {
        policies::upsert(records)
    }

    fn deletion(ids: Vec<GoStr>) -> Entry {
        policies::deletion(ids)
    }

    fn reached(status: &mut AclReplicationStatus) -> &mut u64 {
        &mut status.replicated_index
    }

    fn displaced(&self, at: &Tables) -> Option<Self> {
        let other = at.policy_by_name(&self.name, &mut WatchSet::off()).1.filter(|other| other.id != self.id)?;
        Some(Self { name: provisional_name(&other.id), hash: None, ..Self::clone(&other) })
    }
}

impl Replicated for AclRole {
    type Listed = Self;
    const REPLICATION: Replication = Replication {
        what: "roles",
        status: &metric::LEADER_REPLICATION_ACL_ROLES_STATUS,
        index: &metric::LEADER_REPLICATION_ACL_ROLES_INDEX,
    };

    async fn list(services: &Services, reached: u64) -> Answered<Self> {
        let (datacenter, query_options) = (services.primary.clone(), query_options(services, reached));
        let request = AclRoleListRequest { datacenter, query_options, ..Default::default() };
        let reply = services.calls.send::<RoleList>(&request).await?;
        Ok((reply.query_meta.index, reply.roles.unwrap_or_default()))
    }

    async fn fetch(services: &Services, ids: Vec<GoStr>) -> Answered<Self> {
        let (datacenter, query_options) = (services.primary.clone(), query_options(services, 0));
        let request = AclRoleBatchGetRequest { role_ids: Some(ids), datacenter, query_options };
        let reply = services.calls.send::<RoleBatchRead>(&request).await.map_err(not_fetched::<Self>)?;
        Ok((reply.query_meta.index, reply.roles.unwrap_or_default()))
    }

    fn listed_id(listed: &Self) -> &GoStr {
        &listed.id
    }

    fn freshness(&self, original: &Self) -> Freshness {
        Freshness::by_hash(&self.hash, &original.hash)
    }

    fn upsert(records: Vec<Shared<Self>>) -> Entry {
        Entry::AclRoleSet(Box::new(AclRoleBatchSetRequest { roles: Some(records), allow_missing_links: true }))
    }

    fn deletion(ids: Vec<GoStr>) -> Entry {
        roles::deletion(ids)
    }

    fn reached(status: &mut AclReplicationStatus) -> &mut u64 {
        &mut status.replicated_role_index
    }

    fn has_links(&self, at: &Tables) -> bool {
        are_stored::<AclPolicy>(at, &self.policies)
    }

    fn displaced(&self, at: &Tables) -> Option<Self> {
        let other = at.role_by_name(&self.name, &mut WatchSet::off()).1.filter(|other| other.id != self.id)?;
        Some(Self { name: provisional_name(&other.id), hash: None, ..Self::clone(&other) })
    }
}

impl Replicated for AclToken {
    type Listed = AclTokenListStub;
    const REPLICATION: Replication = Replication {
        what: "tokens",
        status: &metric::LEADER_REPLICATION_ACL_TOKENS_STATUS,
        index: &metric::LEADER_REPLICATION_ACL_TOKENS_INDEX,
    };

    async fn list(services: &Services, reached: u64) -> Answered<Self::Listed> {
        let (datacenter, query_options) = (services.primary.clone(), query_options(services, reached));
        let request = AclTokenListRequest { include_global: true, datacenter, query_options, ..Default::default() };
        let reply = services.calls.send::<TokenList>(&request).await?;
        Ok((reply.query_meta.index, reply.tokens.unwrap_or_default()))
    }

    async fn fetch(services: &Services, ids: Vec<GoStr>) -> Answered<Self> {
        let (datacenter, query_options) = (services.primary.clone(), query_options(services, 0));
        let request = AclTokenBatchGetRequest { accessor_ids: Some(ids), datacenter, query_options };
        let reply = services.calls.send::<TokenBatchRead>(&request).await.map_err(not_fetched::<Self>)?;
        let tokens = reply.tokens.unwrap_or_default();
        require!(
            !reply.removed && tokens.iter().all(|token| *token.secret_id.reveal() != REDACTED),
            "failed to retrieve unredacted tokens - replication token in use does not grant acl:write"
        );
        Ok((reply.query_meta.index, tokens))
    }

    fn listed_id(listed: &Self::Listed) -> &GoStr {
        &listed.accessor_id
    }

    /// The hash covers neither the secret nor the expiry, which differ if an accessor id is used again.
    fn freshness(&self, original: &Self::Listed) -> Freshness {
        let shows_secret = !original.secret_id.reveal().is_empty() && *original.secret_id.reveal() != REDACTED;
        if shows_secret && !same_secret(&self.secret_id, &original.secret_id) {
            Freshness::Replaced
        } else if self.expiration_time.map(|end| end.unix()) != original.expiration_time.map(|end| end.unix()) {
            Freshness::Outdated
        } else {
            Freshness::by_hash(&self.hash, &original.hash)
        }
    }

    fn upsert(records: Vec<Shared<Self>>) -> Entry {
        Entry::AclTokenSet(Box::new(AclTokenBatchSetRequest {
            tokens: Some(records),
            allow_missing_links: true,
            from_replication: true,
            ..Default::default()
        }))
    }

    fn deletion(ids: Vec<GoStr>) -> Entry {
        token_writer::deletion(ids)
    }

    fn reached(status: &mut AclReplicationStatus) -> &mut u64 {
        &mut status.replicated_token_index
    }

    fn is_copy(&self) -> bool {
        !self.local
    }

    fn has_links(&self, at: &Tables) -> bool {
        are_stored::<AclPolicy>(at, &self.policies) && are_stored::<AclRole>(at, &self.roles)
    }
}

fn are_stored<R: Stored>(at: &Tables, links: &List<AclLink>) -> bool {
    ids(links).all(|id| at.record::<R>(&[id], &mut WatchSet::off()).1.is_some())
}

fn not_fetched<R: Stored>(cause: Fault) -> Fault {
    because(format!("failed to retrieve ACL {} updates", R::NOUN))(cause)
}

/// Name that no caller can give to a record.
fn provisional_name(id: &GoStr) -> GoStr {
    format!("{id} (renamed)").into()
}
