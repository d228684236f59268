//! Roles and policies that a replicated token links to and the state store lacks.
//!
//! A missing record was either deleted, or is not replicated yet: Consul's leaders replicate tokens, roles and policies independently.
//! Only the primary datacenter can tell which. Leaving the record out without asking would refuse a valid token, and skip `deny` rules.
use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_state::Tables;
use proconsul_structs::acl::{AclPolicy, AclRole, AclToken};
use tokio::time::Instant;

use super::{
    asking::{PASSING_TTL, find, missing_policies},
    cache::Fetched,
};
use crate::acl::identity::ids;

/// Time for which a record counts as deleted, and for which blocking queries go on using a fetched one.
const LINK_TTL: Duration = Duration::from_secs(30);

/// The primary datacenter's response for one id.
#[derive(Clone)]
enum Linked {
    Role(Arc<AclRole>),
    Policy(Arc<AclPolicy>),
    /// The record was deleted, or the primary datacenter did not respond.
    Absent,
}

/// Responses by id, with their times.
#[derive(Default)]
pub(super) struct LinkCache(Mutex<HashMap<GoStr, (Linked, Instant)>>);

impl LinkCache {
    /// Returns a stored token with the cached records that the store lacks, and the ids that the primary datacenter must be asked for.
    pub(super) fn complete(&self, token: Arc<AclToken>, at: &Tables) -> (Fetched, Vec<GoStr>) {
        let (mut roles, mut policies, mut due) = (Vec::new(), Vec::new(), Vec::new());
        let mut all_roles = Vec::new();
        for id in ids(&token.roles) {
            if let Some(stored) = find::<AclRole>(at, id) {
                all_roles.push(stored);
            } else if let Some(Linked::Role(role)) = self.lookup(id, &mut due) {
                all_roles.push(Arc::clone(&role));
                roles.push(role);
            }
        }
        for id in missing_policies(at, &token, &all_roles) {
            if let Some(Linked::Policy(policy)) = self.lookup(&id, &mut due) {
                policies.push(policy);
            }
        }
        (Fetched { token, roles, policies }, due)
    }

    /// Finds the response for an id. Adds the id to `due` if there is none, or if it should be renewed.
    fn lookup(&self, id: &GoStr, due: &mut Vec<GoStr>) -> Option<Linked> {
        let cached = self.0.lock().get(id).filter(|(_, since)| since.elapsed() <= LINK_TTL).cloned();
        if cached.as_ref().is_none_or(|(it, since)| !matches!(it, Linked::Absent) && since.elapsed() > PASSING_TTL) {
            due.push(id.clone());
        }
        cached.map(|(linked, _)| linked)
    }

    /// Caches the records that came with a token.
    pub(super) fn put(&self, fetched: &Fetched) {
        let roles = fetched.roles.iter().map(|role| (role.id.clone(), Linked::Role(Arc::clone(role))));
        let policies = fetched.policies.iter().map(|policy| (policy.id.clone(), Linked::Policy(Arc::clone(policy))));
        self.0.lock().extend(roles.chain(policies).map(|(id, linked)| (id, (linked, Instant::now()))));
    }

    /// Caches that the primary datacenter has not sent these records.
    pub(super) fn put_absent(&self, ids: Vec<GoStr>) {
        self.0.lock().extend(ids.into_iter().map(|id| (id, (Linked::Absent, Instant::now()))));
    }

    /// Restarts the time of these ids while the primary datacenter is down. A fetched record stays in force, as its `deny` rules must.
    pub(super) fn extend(&self, ids: Vec<GoStr>) {
        let mut cached = self.0.lock();
        for id in ids {
            cached.entry(id).or_insert((Linked::Absent, Instant::now())).1 = Instant::now();
        }
    }

    /// Drops expired responses, and the records that replication has brought, so that none comes back when it is deleted.
    pub(super) fn prune(&self, at: &Tables) {
        self.0.lock().retain(|id, (_, since)| {
            since.elapsed() <= LINK_TTL && find::<AclRole>(at, id).is_none() && find::<AclPolicy>(at, id).is_none()
        });
    }
}
