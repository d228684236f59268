//! Values that a connection or a layer attaches to a request, by their types.
use std::{any::Any, sync::Arc};

/// A persistent linked list of values. Clones share their nodes, and inserting a value into one list does not affect its clones.
#[derive(Clone, Default)]
pub(super) struct Extensions(Option<Arc<Node>>);

struct Node {
    value: Box<dyn Any + Send + Sync>,
    earlier: Extensions,
}

impl Extensions {
    pub(super) fn insert(&mut self, value: impl Any + Send + Sync) {
        let earlier = std::mem::take(self);
        self.0 = Some(Arc::new(Node { value: Box::new(value), earlier }));
    }

    /// Returns the latest value of this type.
    pub(super) fn get<T: Any>(&self) -> Option<&T> {
        let mut nodes = std::iter::successors(self.0.as_deref(), |node| node.earlier.0.as_deref());
        nodes.find_map(|node| node.value.downcast_ref())
    }
}
