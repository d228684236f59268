//! Reads ACL records by their secrets, names or links.

use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::List;
use proconsul_structs::acl::{AclBindingRule, AclLink, AclPolicy, AclRole, AclToken};

use super::TokenLink;
use crate::fold::fold;
use crate::tables::keys::compose;
use crate::tables::records::Record;
use crate::{Tables, Watch, WatchSet};

impl Tables {
    /// One token by its secret id. Watches it, or all tokens if there is none.
    pub fn token_by_secret(&self, secret: &[u8], watches: &mut WatchSet) -> (u64, Option<Arc<AclToken>>) {
        self.one(self.records.acl.with_secret(secret), watches)
    }

    /// One policy by its name in any letter case. Watches it, or all policies if there is none.
    pub fn policy_by_name(&self, name: &[u8], watches: &mut WatchSet) -> (u64, Option<Arc<AclPolicy>>) {
        self.one(self.records.acl.policies.get(&fold(name)), watches)
    }

    /// One role by its name in any letter case. Watches it, or all roles if there is none.
    pub fn role_by_name(&self, name: &[u8], watches: &mut WatchSet) -> (u64, Option<Arc<AclRole>>) {
        self.one(self.records.acl.roles.get(&fold(name)), watches)
    }

    /// Every policy, ordered by name. Watches them all.
    pub fn policies_by_name(&self, watches: &mut WatchSet) -> (u64, Vec<Arc<AclPolicy>>) {
        watches.add(|| Watch::Records(AclPolicy::TABLE));
        (self.table_index::<AclPolicy>(), self.records.acl.policies.values().cloned().collect())
    }

    /// Every role, ordered by name. Watches them all.
    pub fn roles_by_name(&self, watches: &mut WatchSet) -> (u64, Vec<Arc<AclRole>>) {
        watches.add(|| Watch::Records(AclRole::TABLE));
        (self.table_index::<AclRole>(), self.records.acl.roles.values().cloned().collect())
    }

    /// The tokens with a link, ordered by accessor id. Watches all tokens.
    pub fn tokens_linked_to(&self, link: TokenLink<'_>, watches: &mut WatchSet) -> (u64, Vec<Arc<AclToken>>) {
        self.some(self.records.acl.linked_to(link), watches)
    }

    /// The roles that link to a policy, ordered by id. Watches all roles.
    pub fn roles_with_policy(&self, id: &[u8], watches: &mut WatchSet) -> (u64, Vec<Arc<AclRole>>) {
        self.some(self.records.acl.roles_by_policy.values_below(&compose(&[id])), watches)
    }

    /// The binding rules of an auth method in any letter case, ordered by id. Watches all binding rules.
    pub fn binding_rules_of(&self, method: &[u8], watches: &mut WatchSet) -> (u64, Vec<Arc<AclBindingRule>>) {
        self.some(self.records.acl.rules_by_method.values_below(&compose(&[method])), watches)
    }

    /// Local or global tokens that have a time of expiry, the earliest first.
    pub fn tokens_by_expiry(&self, local: bool) -> impl Iterator<Item = &Arc<AclToken>> {
        self.records.acl.expiring(local)
    }

    /// Index of the last change of a table; 0 if it has none.
    pub fn table_index<R: Record>(&self) -> u64 {
        R::INDEX.map_or(0, |name| self.indexes.named(name))
    }

    /// Token as callers see it: its links have today's names, and those to deleted records are gone. As in Consul, neither change moves
    /// the token's index.
    pub fn relinked_token(&self, mut token: Arc<AclToken>) -> Arc<AclToken> {
        if let Some(policies) = self.changed_links::<AclPolicy>(&token.policies, |policy| &policy.name) {
            Arc::make_mut(&mut token).policies = Some(policies);
        }
        if let Some(roles) = self.changed_links::<AclRole>(&token.roles, |role| &role.name) {
            Arc::make_mut(&mut token).roles = Some(roles);
        }
        token
    }

    /// Role as callers see it; see [`relinked_token`](Self::relinked_token).
    pub fn relinked_role(&self, mut role: Arc<AclRole>) -> Arc<AclRole> {
        if let Some(policies) = self.changed_links::<AclPolicy>(&role.policies, |policy| &policy.name) {
            Arc::make_mut(&mut role).policies = Some(policies);
        }
        role
    }

    /// Current links, if they differ from the stored ones.
    fn changed_links<R: Record>(&self, links: &List<AclLink>, name: fn(&R) -> &GoStr) -> Option<Vec<AclLink>> {
        let links = links.as_deref()?;
        let current = links.iter().filter_map(|link| {
            let linked = self.records.get::<R>(&R::key_of(&[&link.id]).ok()?)?;
            Some(AclLink { id: link.id.clone(), name: name(linked).clone() })
        });
        Some(current.collect::<Vec<_>>()).filter(|current| current != links)
    }

    fn some<'a, R: Record + 'a>(
        &self,
        found: impl Iterator<Item = &'a Arc<R>>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<Arc<R>>) {
        watches.add(|| Watch::Records(R::TABLE));
        (self.table_index::<R>(), found.cloned().collect())
    }

    fn one<R: Record>(&self, found: Option<&Arc<R>>, watches: &mut WatchSet) -> (u64, Option<Arc<R>>) {
        watches.add(|| match found.and_then(|record| record.key().ok()) {
            Some(key) => Watch::Record(R::TABLE, key.into()),
            None => Watch::Records(R::TABLE),
        });
        (self.table_index::<R>(), found.cloned())
    }
}
