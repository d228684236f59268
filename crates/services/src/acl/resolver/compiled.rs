//! Compiled policies, shared between tokens.
use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use proconsul_acl::{Decision, Level, Policy, PolicySet, Question, Resource, Scope};
use proconsul_netrpc::Fault;
use proconsul_types::GoQuoted;

use super::shared::InUse;
use crate::acl::Source;

/// Rules of all tokens that have the same policies.
#[derive(Default)]
pub(super) struct Rules {
    pub(super) set: PolicySet,
    pub(super) is_management: bool,
    /// The rules allow reading every node, every service: lists of instances need no look-ups for them.
    pub(super) reads_nodes: bool,
    pub(super) reads_services: bool,
    /// Hash of the policies' versions.
    pub(super) version: u64,
}

/// Compiler that makes each policy, and each set of them, once.
#[derive(Default)]
pub(super) struct Compiler {
    policies: InUse<Source, Policy>,
    sets: InUse<Box<[Source]>, Rules>,
    versions: RandomState,
}

impl Compiler {
    pub(super) fn rules(&self, sources: Vec<Source>) -> Result<Arc<Rules>, Fault> {
        let sources = sources.into_boxed_slice();
        self.sets.get_or_make(&sources, || {
            let set = PolicySet::new(sources.iter().map(|source| self.policy(source)).collect::<Result<_, _>>()?);
            let [reads_nodes, reads_services] = [Resource::Node, Resource::Service].map(|resource| {
                matches!(
                    set.decide(Question { resource, level: Level::Read, scope: Scope::Prefix(b"") }),
                    Decision::Allow(_)
                )
            });
            Ok(Rules {
                reads_nodes,
                reads_services,
                is_management: set.is_management(),
                version: self.versions.hash_one(&sources),
                set,
            })
        })
    }

    /// Frees the texts of policies that no token uses any more.
    pub(super) fn prune(&self) {
        self.sets.prune();
        self.policies.prune();
    }

    fn policy(&self, source: &Source) -> Result<Arc<Policy>, Fault> {
        self.policies.get_or_make(source, || source.compile()).map_err(|error| {
            let name = source.name().to_string();
            Fault::answer(format!("failed to parse the ACL policies: failed to parse {}: {error}", GoQuoted(&name)))
        })
    }
}
