//! Fields that programs may name and that are not on the wire.
#![allow(deprecated)]
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_structs::{
    json::{Form, from_wire, to_wire},
    prepared_query::{PreparedQuery, QueryFailoverOptions, ServiceQuery},
    registry::find,
};
use serde_json::json;

/// A query with these fields, by name: programs that did so before go on compiling.
fn query(set: bool) -> PreparedQuery {
    let failover = QueryFailoverOptions { skip_local_datacenter: set, nearest_n: 2, datacenters: None, targets: None };
    let service = ServiceQuery { service: "web".into(), include_all: set, failover, ..ServiceQuery::default() };
    PreparedQuery { service, ..PreparedQuery::default() }
}

#[test]
fn fields_of_prepared_queries_that_consul_has_not_are_neither_sent_nor_read() {
    let sent = to_vec(&query(true)).unwrap();
    assert_eq!(sent, to_vec(&query(false)).unwrap());
    assert_eq!(from_slice::<PreparedQuery>(&sent).unwrap(), query(false));

    let shape = (find("structs.PreparedQuery").unwrap().shape)();
    let shown = from_wire(shape, Form::Wire, &sent).unwrap().to_string();
    for name in ["IncludeAll", "SkipLocalDatacenter"] {
        assert!(!shown.contains(name), "{shown}");
    }
    assert!(to_wire(shape, Form::Wire, &json!({"Service": {"IncludeAll": true}})).is_err(), "it is no field of theirs");

    // What a fork of Consul sends is skipped as any unknown field.
    let theirs =
        to_vec(&json!({"Service": {"IncludeAll": true, "Failover": {"SkipLocalDatacenter": true, "NearestN": 2}}}));
    let read: PreparedQuery = from_slice(&theirs.unwrap()).unwrap();
    assert_eq!(read.service.failover, query(false).service.failover);
    assert!(!read.service.include_all);
}
