//! Values that equal rows share.
//!
//! One table for the process maps the hash of a value to a weak reference, and a value removes its entry when the last row drops it.
//! The table is no part of the state: a miss or a collision only leaves a value unshared.

use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::hash::BuildHasher;
use std::ops::Deref;
use std::sync::{Arc, LazyLock, Weak};

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use proconsul_msgpack::{Carrier, GoStr, encode_into, internal::same_unknown_fields};
use proconsul_structs::{List, check::HealthCheck, service::NodeService};

/// Capacity below which the table does not shrink.
const CAPACITY_MIN: usize = 64;

type Table = HashMap<u64, Weak<dyn Any + Send + Sync>, RandomState>;

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);
/// No value may be dropped under this lock, because dropping a value takes it.
static TABLE: LazyLock<Mutex<Table>> = LazyLock::new(Mutex::default);

/// Type whose equal values are stored once.
pub(crate) trait Internable: PartialEq + Send + Sync + 'static {
    /// Appends bytes that differ for values that differ in any way, even where `==` sees no difference, as between `0.0` and `-0.0`.
    fn describe(&self, out: &mut Vec<u8>);

    /// True if one value can stand for the other.
    fn is_same(&self, other: &Self) -> bool {
        self == other
    }
}

/// Reference to a value that is shared by all who have interned an equal value.
pub(crate) struct Interned<T>(Arc<Slot<T>>);

/// Tags of an instance, which its checks have too.
pub(crate) type Tags = Interned<List<GoStr>>;

struct Slot<T> {
    hash: u64,
    /// Length of the value's description.
    bytes: usize,
    value: T,
}

impl<T: Internable> Interned<T> {
    /// Returns the shared copy of a value, which becomes that copy if there is none.
    pub(crate) fn new(value: T) -> Self {
        let mut description = Vec::with_capacity(1024);
        value.describe(&mut description);
        let hash = HASHER.hash_one((value.type_id(), &description));
        let known = TABLE.lock().get(&hash).and_then(Weak::upgrade);
        if let Some(known) = known.and_then(|known| known.downcast::<Slot<T>>().ok())
            && known.value.is_same(&value)
        {
            return Self(known);
        }
        let slot = Arc::new(Slot { hash, bytes: description.len(), value });
        let weak: Weak<Slot<T>> = Arc::downgrade(&slot);
        TABLE.lock().insert(hash, weak);
        Self(slot)
    }
}

/// Large type of which consecutive rows usually have the same value. Comparing two values costs a fraction of describing one.
pub(crate) trait Template: Internable + Sized {
    /// The latest value that [compares exactly](Self::compares_exactly).
    fn latest() -> &'static Latest<Self>;

    /// True only if every value that is [the same](Internable::is_same) also has the same description. That rules out untyped values.
    fn compares_exactly(&self) -> bool;
}

/// Weak reference to an interned value.
pub(crate) struct Latest<T>(Mutex<Weak<Slot<T>>>);

impl<T: Template> Interned<T> {
    /// Like [`new`](Self::new), but tries the latest value first.
    pub(crate) fn template(value: T) -> Self {
        let latest = T::latest().0.lock().upgrade();
        if let Some(latest) = latest.filter(|latest| latest.value.is_same(&value)) {
            return Self(latest);
        }
        let interned = Self::new(value);
        if interned.compares_exactly() {
            *T::latest().0.lock() = Arc::downgrade(&interned.0);
        }
        interned
    }
}

impl<T> Interned<T> {
    /// True if both refer to the same copy.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Describes the value as a part of another interned value, which is the same only with the [same copy](Self::is).
    pub(crate) fn describe_part(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.hash.to_le_bytes());
    }

    /// Approximate size of the value's content, without interned parts.
    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes
    }
}

impl<T> Drop for Slot<T> {
    fn drop(&mut self) {
        let mut table = TABLE.lock();
        // A live entry belongs to a value that has replaced this one.
        if table.get(&self.hash).is_some_and(|entry| entry.strong_count() == 0) {
            table.remove(&self.hash);
            if table.capacity() > CAPACITY_MIN.max(8 * table.len()) {
                table.shrink_to_fit();
            }
        }
    }
}

impl<T> Clone for Interned<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Interned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: PartialEq> PartialEq for Interned<T> {
    fn eq(&self, other: &Self) -> bool {
        self.is(other) || **self == **other
    }
}

impl<T: fmt::Debug> fmt::Debug for Interned<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

// Encoding fails only for a string of 4 GiB. The description is incomplete then, and `is_same` still decides.

impl Internable for List<GoStr> {
    fn describe(&self, out: &mut Vec<u8>) {
        let _ = encode_into(out, self);
    }
}

impl Internable for NodeService {
    fn describe(&self, out: &mut Vec<u8>) {
        let _ = encode_into(out, self);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other && same_unknown_fields(self, other)
    }
}

impl Internable for HealthCheck {
    fn describe(&self, out: &mut Vec<u8>) {
        let _ = encode_into(out, self);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other && same_unknown_fields(self, other)
    }
}

impl Template for NodeService {
    fn latest() -> &'static Latest<Self> {
        static LATEST: Latest<NodeService> = Latest(Mutex::new(Weak::new()));
        &LATEST
    }

    fn compares_exactly(&self) -> bool {
        self.proxy == Default::default() && self.connect.sidecar_service.is_none() && !self.may_have_unknown_fields()
    }
}

impl Template for HealthCheck {
    fn latest() -> &'static Latest<Self> {
        static LATEST: Latest<HealthCheck> = Latest(Mutex::new(Weak::new()));
        &LATEST
    }

    fn compares_exactly(&self) -> bool {
        !self.may_have_unknown_fields()
    }
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::Value;

    use super::*;

    #[test]
    fn a_value_is_shared_until_its_last_reference_goes() {
        let tags = || Tags::new(Some(vec!["a tag of no other test".into()]));
        let (one, other) = (tags(), tags());
        assert!(one.is(&other) && !Tags::new(None).is(&Tags::new(Some(Vec::new()))));
        let hash = one.0.hash;
        drop(one);
        assert!(TABLE.lock().contains_key(&hash));
        drop(other);
        assert!(!TABLE.lock().contains_key(&hash));
    }

    #[test]
    fn equal_values_with_different_encodings_are_not_shared() {
        let [one, other] = [0.0, -0.0].map(|number| {
            let mut service = NodeService::default();
            service.proxy.config = Some([("key".into(), Value::F64(number))].into());
            Interned::template(service)
        });
        assert!(one == other && !one.is(&other));
    }
}
