//! Collects a list as Go's `append` does, so that an empty list is nil on the wire.
use proconsul_structs::List;

/// Collects a list as Go's `append` does: nil if empty. A vector is reused.
pub(crate) fn nil_if_empty<T>(items: impl IntoIterator<Item = T>) -> List<T> {
    Some(Vec::from_iter(items)).filter(|list| !list.is_empty())
}
