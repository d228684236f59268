//! Subscriptions by token, to end those whose permissions changed.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use proconsul_msgpack::GoStr;
use proconsul_state::{Record, Tables, WatchSet, acl::ANONYMOUS_SECRET};
use proconsul_stream::{CancelHandle, End};
use proconsul_structs::{
    List, Token,
    acl::{AclLink, AclPolicy, AclRole},
};

/// Number of subscriptions from which on ended ones are looked for.
const PRUNED_MIN: usize = 64;

/// Subscriptions with the tokens that they were opened with. Ended ones are dropped when their number may have reached half of all.
#[derive(Default)]
pub(super) struct Tokens {
    /// With the version of the permissions at their start.
    open: Vec<(Token, Option<u64>, CancelHandle)>,
    /// Length at which ended subscriptions are dropped next.
    prune_at: usize,
}

impl Tokens {
    pub(super) fn add(&mut self, token: Option<&Token>, version: Option<u64>, ender: CancelHandle) {
        if self.open.len() >= self.prune_at.max(PRUNED_MIN) {
            self.prune();
        }
        self.open.push((token.cloned().unwrap_or_else(|| Token::new(ANONYMOUS_SECRET)), version, ender));
    }

    /// Drops ended subscriptions.
    pub(super) fn prune(&mut self) {
        self.open.retain(|(.., ender)| ender.is_open());
        self.prune_at = 2 * self.open.len();
        self.open.shrink_to(self.prune_at);
    }

    /// Tokens of the subscriptions.
    pub(super) fn distinct(&self) -> HashSet<Token> {
        self.open.iter().map(|(token, ..)| token.clone()).collect()
    }

    /// Ends the subscriptions whose token has another version in `versions`.
    pub(super) fn end_outdated(&self, versions: &HashMap<Token, Option<u64>>) {
        for (token, version, ender) in &self.open {
            if versions.get(token).is_some_and(|current| current != version) {
                ender.end(End::RightsChanged);
            }
        }
    }

    /// Ends the subscriptions whose token, or one of its roles or policies, differs between two states.
    pub(super) fn end_changed(&self, before: &Tables, after: &Tables) {
        let mut known: HashMap<&Token, bool> = HashMap::new();
        for (token, _, ender) in &self.open {
            let changed = *known.entry(token).or_insert_with(|| has_changed(before, after, token.reveal()));
            if changed {
                ender.end(End::RightsChanged);
            }
        }
    }
}

/// Source: `aclChangeUnsubscribeEvent`.
fn has_changed(before: &Tables, after: &Tables, secret: &GoStr) -> bool {
    let find = |tables: &Tables| tables.token_by_secret(secret, &mut WatchSet::off()).1;
    match (find(before), find(after)) {
        (Some(old), Some(new)) => {
            let roles = || links(&new.roles).any(|role| role_changed(before, after, role));
            !Arc::ptr_eq(&old, &new) || policies_changed(before, after, &new.policies) || roles()
        }
        (old, new) => old.is_some() || new.is_some(),
    }
}

fn role_changed(before: &Tables, after: &Tables, id: &GoStr) -> bool {
    let role = find::<AclRole>(after, id);
    differs(find::<AclRole>(before, id).as_ref(), role.as_ref())
        || role.is_some_and(|role| policies_changed(before, after, &role.policies))
}

fn policies_changed(before: &Tables, after: &Tables, policies: &List<AclLink>) -> bool {
    let find = |tables, id| find::<AclPolicy>(tables, id);
    links(policies).any(|id| differs(find(before, id).as_ref(), find(after, id).as_ref()))
}

fn links(all: &List<AclLink>) -> impl Iterator<Item = &GoStr> {
    all.iter().flatten().map(|link| &link.id)
}

fn find<R: Record>(tables: &Tables, id: &GoStr) -> Option<Arc<R>> {
    tables.record::<R>(&[id], &mut WatchSet::off()).1
}

fn differs<R>(old: Option<&Arc<R>>, new: Option<&Arc<R>>) -> bool {
    old.map(Arc::as_ptr) != new.map(Arc::as_ptr)
}
