//! Deduplication of member records across the memberlists of one process.
use std::{
    collections::HashSet,
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use crate::shared_node::SharedNode;

/// Stores each distinct member record once for all memberlists that have it in their [`Config`](crate::Config). It
/// makes simulations with many thousands of members fit in memory.
#[derive(Clone, Default)]
pub struct Interner(Arc<Mutex<HashSet<SharedNode>>>);

impl Interner {
    /// Interns a member's record: returns the stored record that equals `node`, or stores and returns `node` if there is none.
    pub(crate) fn share(&self, node: SharedNode) -> SharedNode {
        let mut nodes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = nodes.get(&node) {
            return known.clone();
        }
        // Before the set grows, drop the records that no memberlist uses any more.
        if nodes.len() == nodes.capacity() {
            nodes.retain(|node| !node.is_last());
        }
        nodes.insert(node.clone());
        node
    }
}

impl fmt::Debug for Interner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interner")
    }
}
