//! Limits the total size of the rules of one token or role, because a token's first call compiles all of them.
//!
//! A token grows with its own links, with its roles and with their policies, so each of these writes is checked. Only growth is
//! refused: a stored token beyond the limit keeps all its rules, and can be changed.
use std::collections::HashMap;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Record, Tables, WatchSet, acl::TokenLink};
use proconsul_structs::{
    List,
    acl::{AclLink, AclPolicy, AclRole, AclToken},
};

use crate::{
    acl::{identity::ids, names::quoted},
    call::faults::require,
};

/// Size of the rules of one token or role in bytes, at most. A policy counts once for each link to it.
const TOKEN_RULES_BYTES_MAX: usize = 16 << 20;

/// Size of an identity, and the unit to which a policy is rounded up. Most edits of a policy therefore need no look at its tokens.
const UNIT_BYTES: usize = 1024;

pub(super) fn check_token(at: &Tables, token: &AclToken) -> Result<(), Fault> {
    let mut sizes = Sizes::new(at);
    let size = sizes.of_token(token);
    if stored(at, &token.accessor_id).is_some_and(|old| sizes.of_token(&old) >= size) {
        return Ok(());
    }
    fits(size, "token", &token.accessor_id)
}

pub(super) fn check_role(at: &Tables, role: &AclRole) -> Result<(), Fault> {
    let mut sizes = Sizes::new(at);
    let size = sizes.of_role(role);
    if stored(at, &role.id).is_some_and(|old| sizes.of_role(&old) >= size) {
        return Ok(());
    }
    fits(size, "role", &role.name)?;
    sizes.roles.insert(role.id.clone(), size);
    sizes.check_tokens(TokenLink::Role(&role.id))
}

pub(in crate::acl) fn check_policy(at: &Tables, policy: &AclPolicy) -> Result<(), Fault> {
    if stored(at, &policy.id).is_none_or(|old| of_policy(&old) >= of_policy(policy)) {
        return Ok(());
    }
    let mut sizes = Sizes { policy: Some(policy), ..Sizes::new(at) };
    for role in at.roles_with_policy(&policy.id, &mut WatchSet::off()).1 {
        fits(sizes.of_role(&role), "role", &role.name)?;
        sizes.check_tokens(TokenLink::Role(&role.id))?;
    }
    sizes.check_tokens(TokenLink::Policy(&policy.id))
}

/// Sizes as they would be after a write.
struct Sizes<'a> {
    at: &'a Tables,
    /// Policy that is being written.
    policy: Option<&'a AclPolicy>,
    /// Sizes of roles by id, as far as they are known.
    roles: HashMap<GoStr, usize>,
}

impl<'a> Sizes<'a> {
    fn new(at: &'a Tables) -> Self {
        Self { at, policy: None, roles: HashMap::new() }
    }

    fn check_tokens(&mut self, link: TokenLink<'_>) -> Result<(), Fault> {
        let (_, tokens) = self.at.tokens_linked_to(link, &mut WatchSet::off());
        tokens.iter().try_for_each(|token| fits(self.of_token(token), "token", &token.accessor_id))
    }

    fn of_token(&mut self, token: &AclToken) -> usize {
        let identities = count(&token.service_identities) + count(&token.node_identities);
        let mut size = self.of_links(&token.policies) + UNIT_BYTES * (identities + count(&token.templated_policies));
        for role in ids(&token.roles).filter_map(|id| stored::<AclRole>(self.at, id)) {
            let of_role = self.roles.get(&role.id).copied().unwrap_or_else(|| self.of_role(&role));
            self.roles.insert(role.id.clone(), of_role);
            size += of_role;
        }
        size
    }

    fn of_role(&self, role: &AclRole) -> usize {
        let identities = count(&role.service_identities) + count(&role.node_identities);
        self.of_links(&role.policies) + UNIT_BYTES * (identities + count(&role.templated_policies))
    }

    fn of_links(&self, links: &List<AclLink>) -> usize {
        let size = |id: &GoStr| match self.policy {
            Some(policy) if policy.id.eq_ignore_ascii_case(id) => of_policy(policy),
            _ => stored(self.at, id).map_or(0, |policy| of_policy(&policy)),
        };
        ids(links).map(size).sum()
    }
}

fn of_policy(policy: &AclPolicy) -> usize {
    policy.rules.len().max(1).next_multiple_of(UNIT_BYTES)
}

fn count<T>(list: &List<T>) -> usize {
    list.as_ref().map_or(0, Vec::len)
}

fn stored<R: Record>(at: &Tables, id: &[u8]) -> Option<std::sync::Arc<R>> {
    at.record(&[id], &mut WatchSet::off()).1
}

fn fits(size: usize, noun: &str, name: &GoStr) -> Result<(), Fault> {
    require!(
        size <= TOKEN_RULES_BYTES_MAX,
        "{noun} {} would have more than {TOKEN_RULES_BYTES_MAX} bytes of ACL rules, counting at least {UNIT_BYTES} for each policy \
         and identity; link fewer, or use prefix rules",
        quoted(name)
    );
    Ok(())
}
