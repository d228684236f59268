//! Compiled policies, shared between tokens.
use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use proconsul_acl::{Decision, Level, Policy, PolicySet, Question, Resource, Scope};
use proconsul_netrpc::Fault;
use proconsul_types::internal::GoQuoted;

use super::shared::InUse;
use crate::acl::Source;

/// Memory of all sets of policies in bytes, beyond which cached tokens are evicted. Each distinct set indexes all its rules again,
/// so many small tokens can multiply a few large policies.
const COMPILED_SETS_BYTES_MAX: usize = 256 << 20;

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
    _counted: CountedBytes,
}

/// Bytes that are part of a total until they are dropped.
#[derive(Default)]
struct CountedBytes {
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

/// Compiler that makes each policy, and each set of policies, once.
#[derive(Default)]
pub(super) struct Compiler {
    policies: InUse<Source, Policy>,
    sets: InUse<Box<[Source]>, Rules>,
    versions: RandomState,
    /// Memory of the sets in use.
    bytes: Arc<AtomicUsize>,
    /// A new set has taken that memory beyond [`COMPILED_SETS_BYTES_MAX`].
    overflowed: AtomicBool,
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
                _counted: self.count(set.own_bytes() + size_of_val(&*sources)),
                reads_nodes,
                reads_services,
                is_management: set.is_management(),
                version: self.versions.hash_one(&sources),
                set,
            })
        })
    }

    fn count(&self, bytes: usize) -> CountedBytes {
        if self.bytes.fetch_add(bytes, Relaxed) + bytes > COMPILED_SETS_BYTES_MAX {
            self.overflowed.store(true, Relaxed);
        }
        CountedBytes { bytes, total: Arc::clone(&self.bytes) }
    }

    /// True once after a new set has exceeded the memory for all. The caller then lets go of some.
    pub(super) fn take_overflow(&self) -> bool {
        self.overflowed.swap(false, Relaxed)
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

#[cfg(test)]
mod tests {
    use proconsul_acl::Template;

    use super::*;

    #[test]
    fn sets_count_against_one_limit_while_they_are_held() {
        let compiler = Compiler::default();
        let sources = || (0..20).map(|at| Source::Templated(&Template::NODE, format!("n{at}").into())).collect();
        let others = compiler.count(COMPILED_SETS_BYTES_MAX - 100);
        let held = compiler.rules(sources()).unwrap();
        assert!(compiler.take_overflow());
        drop(compiler.rules(sources()));
        assert!(!compiler.take_overflow(), "a shared set takes no more memory");
        drop((held, others));
        assert_eq!(compiler.bytes.load(Relaxed), 0);
    }
}
