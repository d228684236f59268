//! Equal values have equal digests, and others do not.
use std::collections::{BTreeSet, HashMap, HashSet};

use proconsul_compact::digest;
use proconsul_msgpack::GoStr;
use serde_json::json;

#[test]
fn the_order_within_maps_and_hash_sets_does_not_matter() {
    let value = || (0..50).map(|key| (key, (0..key).collect())).collect::<HashMap<u8, HashSet<u8>>>();
    assert_eq!(digest(&value()), digest(&value()));
}

#[test]
fn values_that_differ_have_different_digests() {
    let digests = [
        digest(&json!([1, 2])),
        digest(&json!([2, 1])),
        digest(&json!([[1], 2])),
        digest(&json!([[1, 2]])),
        digest(&json!({ "a": 1, "b": 2 })),
        digest(&json!({ "a": 2, "b": 1 })),
        digest(&json!({ "a": { "b": 2 } })),
        digest(&json!({})),
        digest(&json!([])),
        digest(&json!(["ab", ""])),
        digest(&json!(["a", "b"])),
        digest(&vec![HashSet::from([1]), HashSet::from([2])]),
        digest(&vec![HashSet::from([2]), HashSet::from([1])]),
        digest(&GoStr::from(&b"\xfe"[..])),
        digest(&GoStr::from(&b"\xff"[..])),
    ];
    assert_eq!(digests.iter().flatten().collect::<BTreeSet<_>>().len(), digests.len());
}
