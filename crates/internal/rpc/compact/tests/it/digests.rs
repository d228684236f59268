//! Any change of a value gives another digest.
use std::collections::{BTreeSet, HashMap, HashSet};

use bytesize::ByteSize;
use proconsul_compact::{digest, have_same_contents};
use proconsul_msgpack::GoStr;
use serde_json::json;

#[test]
fn equal_hash_maps_have_the_same_contents_in_any_order() {
    let value = || (0..50).map(|key| (key, (0..key).collect())).collect::<HashMap<u8, HashSet<u8>>>();
    assert!(have_same_contents(&value(), &value()));
    assert!(!have_same_contents(&value(), &HashMap::new()));
    assert!(!have_same_contents(&ByteSize(5_400_000_000), &ByteSize(5_400_000_001)));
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
        digest(&ByteSize(5_400_000_000)),
        digest(&ByteSize(5_400_000_001)),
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
