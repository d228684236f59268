//! Payloads of the HTTP API as requests.

use proconsul_msgpack::{Shape, Shaped};
use proconsul_structs::{
    acl::AclTokenSetRequest,
    catalog::{DeregisterRequest, RegisterRequest},
    config_entry::ConfigEntryRequest,
    json::{Form, from_payload, same_name, to_wire},
    registry::types,
    session::SessionRequest,
    txn::TxnRequest,
};
use serde_json::{Value, json};

/// A payload stands for the same request as JSON with every name and type exact.
fn same<T: Shaped>(payload: Value, exact: Value) {
    let read = from_payload(T::shape(), payload.clone());
    let wire =
        |value: &Value| to_wire(T::shape(), Form::Cli, value).unwrap_or_else(|error| panic!("{payload}: {error}"));
    assert_eq!(wire(&read), wire(&exact), "{payload} became {read}");
}

#[test]
fn names_may_have_any_case_at_any_depth() {
    same::<RegisterRequest>(
        json!({
            "NODE": "a", "address": "192.0.2.7", "nodemeta": {"Keys_are_NOT_names": "1"},
            "Service": {"service": "web", "TaggedAddresses": {"Lan": {"address": "192.0.2.7", "port": 80}}},
            "Checks": [{"name": "http", "Definition": {"http": "http://192.0.2.7", "interval": "30s", "tls_skip_verify": true}}],
        }),
        json!({
            "Node": "a", "Address": "192.0.2.7", "NodeMeta": {"Keys_are_NOT_names": "1"},
            "Service": {"Service": "web", "TaggedAddresses": {"Lan": {"Address": "192.0.2.7", "Port": 80}}},
            "Checks": [{"Name": "http", "Definition": {"HTTP": "http://192.0.2.7", "Interval": "30s", "TLSSkipVerify": true}}],
        }),
    );
}

#[test]
fn an_exact_name_wins_wherever_it_stands() {
    for payload in [r#"{"Node": "right", "node": "wrong"}"#, r#"{"node": "wrong", "NODE": "wrong", "Node": "right"}"#] {
        same::<RegisterRequest>(serde_json::from_str(payload).expect("JSON"), json!({"Node": "right"}));
    }
}

#[test]
fn what_the_api_takes_besides_is_taken() {
    same::<DeregisterRequest>(json!({"Node": "a", "Address": "192.0.2.7"}), json!({"Node": "a"}));
    let sidecar = |check: Value| json!({"Service": {"Connect": {"SidecarService": {"Checks": [check]}}}});
    same::<RegisterRequest>(
        sidecar(json!({"args": ["true"], "service_id": "web", "deregister_critical_service_after": "1m"})),
        sidecar(json!({"ScriptArgs": ["true"], "DeregisterCriticalServiceAfter": "1m"})),
    );
    for (given, meant) in [(json!(15), "15s"), (json!("15s"), "15s"), (json!(2_000_000_000), "2s"), (json!(0), "0s")] {
        same::<SessionRequest>(json!({"Session": {"LockDelay": given}}), json!({"Session": {"LockDelay": meant}}));
    }
    same::<AclTokenSetRequest>(
        json!({"ACLToken": {"Hash": "no base64!"}}),
        json!({"ACLToken": {"Hash": "bm8gYmFzZTY0IQ=="}}),
    );
}

#[test]
fn a_transaction_may_be_the_list_that_the_api_takes() {
    same::<TxnRequest>(
        json!([
            {"KV": {"Verb": "cas", "Key": "a", "Value": "aGk=", "Index": 7}},
            {"Check": {"Verb": "delete", "Check": {"Node": "n", "CheckID": "c"}}},
        ]),
        json!({"Ops": [
            {"KV": {"Verb": "cas", "DirEnt": {"Key": "a", "Value": "aGk=", "ModifyIndex": 7}}},
            {"Check": {"Verb": "delete", "Check": {"Node": "n", "CheckID": "c"}}},
        ]}),
    );
}

#[test]
fn config_entries_are_typed_loosely_and_nothing_else_is() {
    let entry = |entry: Value| json!({"Op": "upsert", "Entry": entry});
    same::<ConfigEntryRequest>(
        entry(
            json!({"kind": "service-resolver", "name": "web", "connect_timeout": "5s", "redirect": [{"service": "api"}],
            "failover": {"*": {"datacenters": "dc2"}}}),
        ),
        entry(
            json!({"Kind": "service-resolver", "Name": "web", "ConnectTimeout": "5s", "Redirect": {"Service": "api"},
            "Failover": {"*": {"Datacenters": ["dc2"]}}}),
        ),
    );
    same::<ConfigEntryRequest>(
        entry(
            json!({"kind": "ingress-gateway", "name": "in", "listeners": [{"port": "8080", "tls": {"enabled": "true"}}]}),
        ),
        entry(
            json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": [{"Port": 8080, "TLS": {"Enabled": true}}]}),
        ),
    );
    let port = json!({"Service": {"Port": "80"}});
    let error =
        to_wire(RegisterRequest::shape(), Form::Cli, &from_payload(RegisterRequest::shape(), port)).unwrap_err();
    assert_eq!(error.to_string(), "Service.Port: a string where a whole number is wanted");
}

#[test]
fn exact_json_of_every_type_stays_what_it_is() {
    for row in types() {
        let shape = (row.shape)();
        let example = proconsul_structs::json::example(shape, Form::Cli);
        let wire =
            |value: &Value| to_wire(shape, Form::Cli, value).unwrap_or_else(|error| panic!("{}: {error}", row.name));
        assert_eq!(wire(&from_payload(shape, example.clone())), wire(&example), "{}", row.name);
    }
}

#[test]
fn no_structure_has_two_fields_whose_names_are_the_same_but_for_their_case() {
    fn check(shape: Shape, depth: usize) {
        match shape {
            _ if depth == 0 => {}
            Shape::Optional(inner) | Shape::Nested(inner) | Shape::List(inner) | Shape::Map(inner) => {
                check(inner(), depth - 1)
            }
            Shape::OneOf(of) => of.arms.iter().for_each(|arm| check((arm.shape)(), depth - 1)),
            Shape::Struct(of) | Shape::Sequence(_, of) => {
                let of = of();
                for (at, field) in of.fields.iter().enumerate() {
                    let again = of.fields[at + 1..].iter().find(|other| same_name(other.key, field.key));
                    assert!(again.is_none(), "{}: {}", of.name, field.key);
                    check((field.shape)(), depth - 1);
                }
            }
            _ => {}
        }
    }
    types().for_each(|row| check((row.shape)(), 8));
}
