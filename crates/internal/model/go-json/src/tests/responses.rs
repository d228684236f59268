use bytes::Bytes;
use proconsul_msgpack::{GoStr, Value, to_vec};
use proconsul_structs::{
    GoDuration,
    check::HealthCheck,
    config_entry::{ConfigEntry, ConfigEntryResponse, ExportedServices, Mesh, ProxyDefaults, SamenessGroup},
    health::{IndexedCheckServiceNodes, IndexedHealthChecks},
    query::{QueryBackend, QueryMeta},
};
use proptest::prelude::*;
use serde_json::json;

use super::compact;
use crate::{Document, Style, marshal, query_meta, raw};

#[test]
fn a_marshalled_value_has_the_escapes_of_go_and_the_given_indent() {
    let value = json!({"<": ["a  &\u{2028}€"], "b": {}});
    assert_eq!(marshal(&value, ""), r#"{"\u003c":["a  \u0026\u2028€"],"b":{}}"#);
    assert_eq!(marshal(&value, "\t"), "{\n\t\"\\u003c\": [\n\t\t\"a  \\u0026\\u2028€\"\n\t],\n\t\"b\": {}\n}");
}

#[test]
fn strings_have_the_escapes_of_go() {
    let cases: [(&[u8], &str); 5] = [
        (b"<a href=\"x\">&\\", r#""\u003ca href=\"x\"\u003e\u0026\\""#),
        (b"\x00\x08\x0c\n\r\t\x1f\x7f/", "\"\\u0000\\b\\f\\n\\r\\t\\u001f\x7f/\""),
        ("é€\u{2028}\u{2029}😀".as_bytes(), r#""é€\u2028\u2029😀""#),
        (b"a\xffb", r#""a\ufffdb""#),
        (b"\xe2\x82a", r#""\ufffd\ufffda""#),
    ];
    for (text, expected) in cases {
        assert_eq!(compact(&Document::typed(&GoStr::from(text))), expected);
        if let Ok(text) = str::from_utf8(text) {
            assert_eq!(compact(&Document::plain(text)), expected);
        }
    }
}

#[test]
fn floats_have_an_exponent_only_when_they_are_extreme() {
    let cases = [
        (1.0, "1"),
        (-0.0, "-0"),
        (1e-6, "0.000001"),
        (1.5e-7, "1.5e-7"),
        (1e20, "100000000000000000000"),
        (1e21, "1e+21"),
    ];
    for (number, expected) in cases {
        assert_eq!(compact(&Document::typed::<f64>(&number)), expected);
        assert_eq!(compact(&Document::plain::<f64>(&number)), expected);
    }
    assert_eq!(compact(&Document::typed(&33.33_f32)), "33.33");
    let error = Document::typed(&f64::NAN).encode_now(Style::Compact).unwrap_err();
    assert_eq!(error.to_string(), "json: unsupported value: NaN");
}

#[test]
fn indentation_leaves_strings_and_empty_containers_alone() {
    let document = Document::plain(&json!({"a": [1, {}], "b\"{": [], "c": "x,:]"}));
    let expected = "{\n    \"a\": [\n        1,\n        {}\n    ],\n    \"b\\\"{\": [],\n    \"c\": \"x,:]\"\n}";
    assert_eq!(document.encode_now(Style::Indented).unwrap(), expected);
    assert_eq!(document.encode_now(Style::Pretty).unwrap(), format!("{expected}\n"));
}

#[test]
fn a_map_from_a_go_server_is_sorted_and_has_each_key_once() {
    let entries = [("b", 1), ("a", 2), ("b", 3)].map(|(key, number)| (key.into(), Value::Int(number)));
    assert_eq!(compact(&Document::typed(&Value::Map(entries.into()))), r#"{"a":2,"b":3}"#);
}

#[test]
fn nil_becomes_empty_only_where_a_route_asks_for_it() {
    let nil = || Document::typed(&IndexedHealthChecks::default()).field("HealthChecks");
    assert_eq!((compact(&nil()), compact(&nil().or_empty())), ("null".into(), "[]".into()));
    let check = || Document::typed(&HealthCheck::default());
    assert!(compact(&check().never_nil(&["NodeService.ServiceTags"])).contains(r#""ServiceTags":null"#));
    assert!(compact(&check().never_nil(&["HealthCheck.ServiceTags"])).contains(r#""ServiceTags":[]"#));
}

#[test]
fn a_config_entry_by_itself_has_its_kind() {
    let entries: [ConfigEntry; 4] = [
        Mesh::default().into(),
        ExportedServices::default().into(),
        SamenessGroup::default().into(),
        ProxyDefaults::default().into(),
    ];
    for entry in entries {
        let start = format!(r#"{{"Kind":"{}","#, GoStr::from(&entry.kind()));
        assert!(raw(&entry).unwrap().get().starts_with(&start), "{start}");
    }
}

#[test]
fn the_facts_of_a_query_are_found_around_any_result() {
    let meta = QueryMeta {
        index: 70_000,
        last_contact: GoDuration(5_000_000),
        known_leader: true,
        consistency_level: "stale".into(),
        not_modified: true,
        backend: QueryBackend::STREAMING,
        results_filtered_by_acls: true,
    };
    let checks = |count| IndexedHealthChecks {
        health_checks: Some(vec![HealthCheck::default().into(); count]),
        query_meta: meta.clone(),
    };
    let entry = ConfigEntryResponse { entry: Some(Mesh::default().into()), query_meta: meta.clone() };
    for reply in [to_vec(&checks(0)), to_vec(&checks(1)), to_vec(&checks(20)), to_vec(&checks(20)), to_vec(&entry)] {
        assert_eq!(query_meta(&reply.unwrap().into()).unwrap(), meta);
    }
}

#[test]
fn a_reply_that_nests_without_end_is_an_error() {
    assert!(Document::reply::<Value>(vec![0x91; 100_000].into()).encode_now(Style::Compact).is_err());
}

proptest! {
    #[test]
    fn a_damaged_reply_gives_an_error_or_valid_json(damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4)) {
        let instance = proconsul_structs::health::CheckServiceNode {
            node: Some(Default::default()),
            service: Some(Default::default()),
            checks: Some(vec![Default::default(); 2]),
        };
        let mut reply = to_vec(&IndexedCheckServiceNodes { nodes: Some(vec![instance]), ..Default::default() }).unwrap();
        damage.into_iter().for_each(|(at, byte)| *at.get_mut(&mut reply) = byte);
        let reply = Bytes::from(reply);
        let _ = query_meta(&reply);
        if let Ok(json) = Document::reply::<IndexedCheckServiceNodes>(reply).encode_now(Style::Pretty) {
            prop_assert!(serde_json::from_slice::<serde_json::Value>(&json).is_ok());
        }
    }
}
