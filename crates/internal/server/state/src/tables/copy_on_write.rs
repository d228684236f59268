//! Copy-on-write parts of the tables.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Value whose clones share it until they change it. Each entry's tables are a clone of the last, so a part that the entry does
/// not touch costs one reference count, however many trees it has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CopyOnWrite<T>(Arc<T>);

impl<T> Deref for CopyOnWrite<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for CopyOnWrite<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}
