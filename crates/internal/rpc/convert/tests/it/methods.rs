//! The method table of both RPC systems.
use std::collections::HashSet;

use proconsul_convert::methods::*;

#[test]
fn every_method_is_found_by_every_name_it_has_and_by_no_other() {
    assert_eq!(all().count(), METHOD_COUNT);
    for method in all() {
        assert_eq!(find(method.name()), Some(method));
        if let Some(row) = method.grpc() {
            assert_eq!(find(row.path), Some(method));
        }
    }
    for name in ["", "/", "KVS", "KVS.get", "/KVS/Get", "hashicorp.consul.acl.ACLService", "/KVS.Get"] {
        assert_eq!(find(name), None, "{name}");
    }
}

#[test]
fn no_two_methods_share_a_name() {
    let names: HashSet<_> = all().map(AnyMethod::name).collect();
    assert_eq!(names.len(), METHOD_COUNT);
}
