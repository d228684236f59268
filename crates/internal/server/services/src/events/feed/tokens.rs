//! Subscriptions by token, to end those whose permissions changed.
use std::{collections::HashMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_state::{Comparison, Record, Tables, WatchSet, acl::ANONYMOUS_SECRET};
use proconsul_stream::{CancelHandle, End};
use proconsul_structs::{
    List, Token,
    acl::{AclLink, AclPolicy, AclRole, AclToken},
};

/// Number of subscriptions from which on ended ones are looked for.
const PRUNED_MIN: usize = 64;

/// Subscriptions by the tokens that they were opened with. Ended ones are dropped when their number may have reached half of all.
#[derive(Default)]
pub(super) struct Tokens {
    /// For each token, its subscriptions with the version of the permissions at their start.
    open: HashMap<Token, Vec<(Option<u64>, CancelHandle)>>,
    /// Number of subscriptions in `open`.
    count: usize,
    /// Count at which ended subscriptions are dropped next.
    prune_at: usize,
}

impl Tokens {
    pub(super) fn add(&mut self, token: Option<&Token>, version: Option<u64>, handle: CancelHandle) {
        if self.count >= self.prune_at.max(PRUNED_MIN) {
            self.prune();
        }
        // The secret is copied: a slice would keep the whole buffer of the request in memory.
        let secret = token.map_or(ANONYMOUS_SECRET.as_bytes(), |token| token.reveal().as_bytes());
        let subscriptions = self.open.entry(Token::new(secret.to_vec())).or_insert_with(|| Vec::with_capacity(1));
        subscriptions.push((version, handle));
        self.count += 1;
    }

    /// Drops ended subscriptions if they may be half of all, given the number of `open` subscriptions.
    pub(super) fn prune_to(&mut self, open: usize) {
        if self.count > 2 * open {
            self.prune();
        }
    }

    fn prune(&mut self) {
        self.open.retain(|_, subscriptions| {
            subscriptions.retain(|(_, handle)| handle.is_open());
            subscriptions.shrink_to(2 * subscriptions.len());
            !subscriptions.is_empty()
        });
        self.open.shrink_to(2 * self.open.len());
        self.count = self.open.values().map(Vec::len).sum();
        self.prune_at = 2 * self.count;
    }

    /// Tokens of the open subscriptions.
    pub(super) fn distinct(&self) -> Vec<Token> {
        let in_use = self.open.iter().filter(|(_, subscriptions)| subscriptions.iter().any(|(_, one)| one.is_open()));
        in_use.map(|(token, _)| token.clone()).collect()
    }

    /// Ends the subscriptions whose token has another version in `versions`.
    pub(super) fn end_outdated(&self, versions: &HashMap<Token, Option<u64>>) {
        for (token, current) in versions {
            let outdated = self.open.get(token).into_iter().flatten().filter(|(version, _)| version != current);
            outdated.for_each(|(_, handle)| handle.end(End::RightsChanged));
        }
    }

    /// Ends the subscriptions whose token, or one of its roles or policies, differs between two states.
    pub(super) fn end_changed(&self, compared: &Comparison<'_>) {
        let end = |token: &Token| {
            if let Some(subscriptions) = self.open.get(token)
                && has_changed(compared.before(), compared.after(), token.reveal())
            {
                subscriptions.iter().for_each(|(_, handle)| handle.end(End::RightsChanged));
            }
        };
        if compared.records::<AclRole>(&[]).next().is_some() || compared.records::<AclPolicy>(&[]).next().is_some() {
            self.open.keys().for_each(end);
        } else {
            // Tokens are written far more often, by every login and logout. Only the written tokens are looked at then.
            let written =
                compared.records::<AclToken>(&[]).flat_map(|change| change.before.into_iter().chain(change.after));
            written.for_each(|token| end(&token.secret_id));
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
