//! Decides whether a connection is allowed, from the intentions of either its source or its destination.
use std::collections::HashMap;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    intention::{Intention, IntentionAction},
    topology::IntentionDecisionSummary,
};

use super::WILDCARD;
use crate::{guards::needs_token, refusal::items};

/// Key of the metadata that names the tool which manages an intention.
const EXTERNAL_SOURCE: &[u8] = b"external-source";

/// Intentions of one service, by the name of the other end. A decision takes constant time.
#[derive(Debug)]
pub struct Decisions<'a> {
    /// First intention with each name, and its position in the list.
    first: HashMap<&'a [u8], (usize, &'a Intention)>,
    default_allow: bool,
}

impl<'a> Decisions<'a> {
    /// Decides on local sources, by the list of [`to_destination`](super::to_destination).
    pub fn by_source(intentions: &'a [Shared<Intention>], default_allow: bool) -> Self {
        let local = intentions.iter().filter(|it| it.source_peer.is_empty());
        Self::new(local.map(|it| (&it.source_name, &**it)), default_allow)
    }

    /// Decides on destinations, by the list of [`from_source`](super::from_source).
    pub fn by_destination(intentions: &'a [Shared<Intention>], default_allow: bool) -> Self {
        Self::new(intentions.iter().map(|it| (&it.destination_name, &**it)), default_allow)
    }

    fn new(named: impl Iterator<Item = (&'a GoStr, &'a Intention)>, default_allow: bool) -> Self {
        let mut first = HashMap::new();
        for (position, (name, intention)) in named.enumerate() {
            first.entry(name.as_bytes()).or_insert((position, intention));
        }
        Self { first, default_allow }
    }

    /// Names that have an intention, in any order, if no other name is allowed, whatever its HTTP requests are.
    pub fn only_candidates(&self) -> Option<impl Iterator<Item = &'a [u8]>> {
        let allows_others = self.decide(&WILDCARD.into(), true).allowed;
        (!allows_others).then(|| self.first.keys().copied())
    }

    /// Decides on the connection with `name`. `allow_permissions` is the decision where it depends on the HTTP request.
    pub fn decide(&self, name: &GoStr, allow_permissions: bool) -> IntentionDecisionSummary {
        let default_allow = self.default_allow;
        let covering = [name.as_bytes(), WILDCARD.as_bytes()].into_iter().filter_map(|name| self.first.get(name));
        let Some((_, intention)) = covering.min_by_key(|(position, _)| position) else {
            return IntentionDecisionSummary { allowed: default_allow, default_allow, ..Default::default() };
        };
        let allows = intention.action == IntentionAction::Allow;
        // A token is a condition on the HTTP request, as a permission is.
        let has_permissions = !items(&intention.permissions).is_empty() || (allows && needs_token(intention));
        IntentionDecisionSummary {
            allowed: if has_permissions { allow_permissions } else { allows },
            has_permissions,
            external_source: intention
                .meta
                .as_ref()
                .and_then(|meta| meta.get(EXTERNAL_SOURCE))
                .cloned()
                .unwrap_or_default(),
            has_exact: intention.source_name != WILDCARD && intention.destination_name != WILDCARD,
            default_allow,
        }
    }
}
