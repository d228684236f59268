//! Cache of encoded list elements.
//!
//! Agents ask for a service's instances in many ways: by tag, passing only, with various options. A change of one instance leaves the
//! others as they were. So the encoding of each instance is cached under the records that it consists of. Records are immutable, so the
//! same records have the same encoding, and [`FormCache`](super::forms::FormCache) returns the same records while an instance is
//! unchanged.
use std::{
    hash::{BuildHasher, Hash, Hasher},
    mem::size_of,
    sync::Arc,
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use parking_lot::{Mutex, MutexGuard};
use proconsul_msgpack::{EncodeError, Verbatim, encode_into};
use proconsul_netrpc::Encode;
use proconsul_structs::{
    List, Shared,
    catalog::IndexedServiceNodes,
    check::HealthCheck,
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    service::{NodeService, ServiceNode},
};
use serde::Serialize;

use super::generations::{Cached, Generations};

/// Total size in bytes of the encodings in one cache and of their records, at most.
pub(crate) const FRAGMENTS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Longest encoding that is cached, in bytes.
pub(crate) const FRAGMENT_BYTES_MAX: usize = 64 * 1024;

/// Room for the encoding of an ordinary instance with its checks.
const USUAL_FRAGMENT_BYTES: usize = 4096;

/// Elements that are looked up before the cache is unlocked, so that a short list does not wait for a long one.
const ELEMENTS_PER_LOCK: usize = 64;

/// List element that consists only of shared records.
pub(crate) trait Fragment: Serialize + Clone + Send + 'static {
    /// Hashes the addresses of the records.
    fn hash_records(&self, to: &mut impl Hasher);

    /// True if both consist of the same records: equal addresses, not equal values.
    fn has_records_of(&self, other: &Self) -> bool;

    /// Size of the records that were built for the element, without what they point to.
    fn records_bytes(&self) -> usize;
}

impl Fragment for Shared<ServiceNode> {
    fn hash_records(&self, to: &mut impl Hasher) {
        Arc::as_ptr(&self.0).hash(to);
    }

    fn has_records_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn records_bytes(&self) -> usize {
        size_of::<ServiceNode>()
    }
}

impl Fragment for CheckServiceNode {
    fn hash_records(&self, to: &mut impl Hasher) {
        self.node.as_ref().map(|node| Arc::as_ptr(&node.0)).hash(to);
        self.service.as_ref().map(|service| Arc::as_ptr(&service.0)).hash(to);
        self.checks.iter().flatten().for_each(|check| Arc::as_ptr(&check.0).hash(to));
    }

    fn has_records_of(&self, other: &Self) -> bool {
        same(self.node.as_ref(), other.node.as_ref())
            && same(self.service.as_ref(), other.service.as_ref())
            && match (&self.checks, &other.checks) {
                (None, None) => true,
                (Some(one), Some(other)) => {
                    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| same(Some(one), Some(other)))
                }
                _ => false,
            }
    }

    fn records_bytes(&self) -> usize {
        size_of::<NodeService>() + self.checks.as_ref().map_or(0, Vec::len) * size_of::<HealthCheck>()
    }
}

fn same<T>(one: Option<&Shared<T>>, other: Option<&Shared<T>>) -> bool {
    match (one, other) {
        (None, None) => true,
        (Some(one), Some(other)) => Arc::ptr_eq(&one.0, &other.0),
        _ => false,
    }
}

/// Cached encodings of one kind of element.
pub(crate) struct Fragments<T> {
    hasher: RandomState,
    /// Entries by the addresses of their records.
    entries: Mutex<Generations<Entry<T>>>,
}

struct Entry<T> {
    hash: u64,
    /// Keeps the records alive, so that no other record can get their address.
    element: T,
    encoded: Bytes,
}

impl<T: Fragment> Cached for Entry<T> {
    fn key_hash(&self) -> u64 {
        self.hash
    }

    fn bytes(&self) -> usize {
        self.encoded.len() + self.element.records_bytes() + size_of::<Self>()
    }
}

impl<T: Fragment> Fragments<T> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { hasher: RandomState::default(), entries: Mutex::new(Generations::new(FRAGMENTS_BYTES_MAX)) })
    }

    /// Encodes the elements, from the cache where possible.
    pub(crate) fn list(&self, elements: &List<T>) -> Result<List<Verbatim>, EncodeError> {
        let Some(elements) = elements else { return Ok(None) };
        let mut list = Vec::with_capacity(elements.len());
        for chunk in elements.chunks(ELEMENTS_PER_LOCK) {
            let mut cached = self.entries.lock();
            for element in chunk {
                proconsul_budget::spend(1);
                list.push(Verbatim::from_encoding(self.encoded(&mut cached, element)?));
            }
            MutexGuard::unlock_fair(cached);
        }
        Ok(Some(list))
    }

    fn encoded(&self, cached: &mut Generations<Entry<T>>, element: &T) -> Result<Bytes, EncodeError> {
        let mut hasher = self.hasher.build_hasher();
        element.hash_records(&mut hasher);
        let hash = hasher.finish();
        let has_key = |entry: &Entry<T>| entry.element.has_records_of(element);
        if let Some(encoded) = cached.with_entry(hash, has_key, |entry| entry.encoded.clone()) {
            return Ok(encoded);
        }
        let mut encoded = Vec::with_capacity(USUAL_FRAGMENT_BYTES);
        encode_into(&mut encoded, element)?;
        // The copy has no spare capacity.
        let encoded = Bytes::copy_from_slice(&encoded);
        if encoded.len() <= FRAGMENT_BYTES_MAX {
            cached.insert(Entry { hash, element: element.clone(), encoded: encoded.clone() }, has_key);
        }
        Ok(encoded)
    }
}

/// Reply whose elements may be cached as bytes.
pub(crate) struct Assembled<R, T> {
    pub(crate) reply: R,
    pub(crate) fragments: Arc<Fragments<T>>,
}

/// Reply that consists of a list of elements and query metadata.
pub(crate) trait Elements<T> {
    /// Encodes the reply, with the cached encodings of its elements.
    fn encode_with(&self, fragments: &Fragments<T>, out: &mut Vec<u8>) -> Result<(), EncodeError>;
}

impl<R: Elements<T>, T> Encode for Assembled<R, T> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        self.reply.encode_with(&self.fragments, out)
    }
}

/// Reserves room for lists and their metadata, so that a large reply is not moved while it grows.
pub(crate) fn reserve(out: &mut Vec<u8>, lists: &[&List<Verbatim>]) {
    const REST: usize = 2048;
    out.reserve(
        lists.iter().copied().flatten().flatten().map(|element| element.as_bytes().len()).sum::<usize>() + REST,
    );
}

impl Elements<CheckServiceNode> for IndexedCheckServiceNodes {
    fn encode_with(&self, fragments: &Fragments<CheckServiceNode>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let (nodes, query_meta) = (fragments.list(&self.nodes)?, self.query_meta.clone());
        reserve(out, &[&nodes]);
        encode_into(out, &IndexedCheckServiceNodes { nodes, query_meta })
    }
}

impl Elements<Shared<ServiceNode>> for IndexedServiceNodes {
    fn encode_with(&self, fragments: &Fragments<Shared<ServiceNode>>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let (service_nodes, query_meta) = (fragments.list(&self.service_nodes)?, self.query_meta.clone());
        reserve(out, &[&service_nodes]);
        encode_into(out, &IndexedServiceNodes { service_nodes, query_meta })
    }
}

#[cfg(test)]
mod tests {
    use proconsul_structs::{node::Node, query::QueryMeta};

    use super::*;

    fn instance(name: &str) -> CheckServiceNode {
        let check = |id: &str| Shared::from(HealthCheck { check_id: id.into(), ..HealthCheck::default() });
        CheckServiceNode {
            node: Some(Node { node: name.into(), ..Node::default() }.into()),
            service: Some(NodeService { id: name.into(), ..NodeService::default() }.into()),
            checks: Some(vec![check("one"), check("two")]),
        }
    }

    fn answer(nodes: List<CheckServiceNode>) -> IndexedCheckServiceNodes {
        IndexedCheckServiceNodes { nodes, query_meta: QueryMeta { index: 7, ..QueryMeta::default() } }
    }

    fn assembled(fragments: &Arc<Fragments<CheckServiceNode>>, reply: IndexedCheckServiceNodes) -> Vec<u8> {
        let mut out = Vec::new();
        Assembled { reply, fragments: Arc::clone(fragments) }.encode(&mut out).expect("it can be written");
        out
    }

    #[test]
    fn an_assembled_answer_is_the_answer_encoded() {
        let fragments = Fragments::new();
        let mut nodes: Vec<_> = (0..20).map(|n| instance(&n.to_string())).collect();
        for changed in 0..20 {
            nodes[changed].checks.as_mut().map(Vec::pop);
            nodes.swap(0, changed);
            let reply = answer(Some(nodes.clone()));
            assert_eq!(assembled(&fragments, reply.clone()), proconsul_msgpack::to_vec(&reply).expect("it is plain"));
        }
        for reply in [answer(None), answer(Some(Vec::new())), answer(Some(vec![CheckServiceNode::default()]))] {
            assert_eq!(assembled(&fragments, reply.clone()), proconsul_msgpack::to_vec(&reply).expect("it is plain"));
        }
    }

    #[test]
    fn other_records_with_the_same_names_are_encoded_anew() {
        let fragments = Fragments::new();
        let (mut one, other) = (instance("a"), instance("a"));
        assert!(one.has_records_of(&one.clone()) && !one.has_records_of(&other));
        assembled(&fragments, answer(Some(vec![one.clone()])));
        one.checks = other.checks.clone();
        let reply = answer(Some(vec![one, other]));
        assert_eq!(assembled(&fragments, reply.clone()), proconsul_msgpack::to_vec(&reply).expect("it is plain"));
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_used_entries() {
        let fragments = Fragments::new();
        let often = instance("often");
        let long = "x".repeat(20_000);
        for n in 0..4_000 {
            let mut once = instance(&n.to_string());
            once.node = Some(Node { node: long.as_str().into(), ..Node::default() }.into());
            assembled(&fragments, answer(Some(vec![once, often.clone()])));
        }
        let kept = fragments.entries.lock();
        let all = || kept.entries();
        let bytes: usize = all().map(Entry::bytes).sum();
        assert!(bytes <= FRAGMENTS_BYTES_MAX, "{bytes}");
        assert_eq!(all().filter(|entry| entry.element.has_records_of(&often)).count(), 1);
    }
}
