use proconsul_go_json::{DEPTH_MAX, VALUES_MAX};
use proconsul_msgpack::{GoStr, Wire};
use proconsul_structs::{GoDuration, Map, catalog::RegisterRequest, config_entry::ConfigEntry, session::Session};
use proptest::prelude::*;
use serde_json::Value;

use super::{BodyError, Mode, decode, decode_config_entry, decode_over, parse};

#[derive(Wire, Debug, Default, PartialEq)]
struct Overrides {
    connect_timeout: GoDuration,
    port: i64,
}

#[test]
fn each_mode_treats_unknown_fields_and_loose_types_as_its_decoder_does() {
    let body = br#"{"connect_timeout": "1s", "port": 80}"#;
    assert_eq!(decode::<Overrides>(body, Mode::Strict), Err(BodyError::UnknownField("connect_timeout".into())));
    assert_eq!(decode(body, Mode::Lenient), Ok(Overrides { connect_timeout: GoDuration::ZERO, port: 80 }));
    let loose = br#"{"connect_timeout": "1s", "port": "80", "other": 1}"#;
    assert_eq!(decode(loose, Mode::Weak), Ok(Overrides { connect_timeout: GoDuration(1_000_000_000), port: 80 }));
}

#[test]
fn a_body_changes_only_the_fields_that_it_sets() {
    let base = Session { node: "n".into(), name: "old".into(), lock_delay: GoDuration(5), ..Session::default() };
    let session = decode_over(&base, br#"{"Name": "new", "Node": null, "LockDelay": null}"#, Mode::Strict).unwrap();
    assert_eq!(session, Session { name: "new".into(), ..base });
}

#[test]
fn bytes_that_are_not_utf8_become_replacement_characters() {
    let map: Map<GoStr> = decode(b"{\"k\xff\": \"\xe2\x82\"}", Mode::Strict).unwrap();
    assert_eq!(map, Some([("k\u{fffd}".into(), "\u{fffd}\u{fffd}".into())].into()));
}

#[test]
fn a_config_entry_is_chosen_by_its_kind() {
    let entry =
        decode_config_entry(br#"{"kind": "service-resolver", "name": "web", "connect_timeout": "5s"}"#).unwrap();
    assert!(matches!(entry, ConfigEntry::ServiceResolver(entry) if entry.connect_timeout == GoDuration(5_000_000_000)));
    let error = |body: &str| decode_config_entry(body.as_bytes()).unwrap_err().to_string();
    assert!(error(r#"{"Kind": "mesh", "Nope": 1}"#).contains(r#"invalid config key "Nope""#));
    assert_eq!(error("{}"), "Payload does not contain a kind/Kind key at the top level");
}

#[test]
fn depth_values_and_paths_are_limited() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert!(parse(nested(DEPTH_MAX).as_bytes()).is_ok());
    assert_eq!(
        parse(nested(DEPTH_MAX + 1).as_bytes()).unwrap_err().to_string(),
        "invalid character '[' exceeded max depth"
    );
    let many = format!("[{}0]", "0,".repeat(VALUES_MAX));
    assert_eq!(parse(many.as_bytes()).unwrap_err().to_string(), "the body has more than 524288 JSON values");
    let wide = format!(
        r#"{{"Kind": "service-resolver", "Subsets": {{"{}": [{}0]}}}}"#,
        "k".repeat(10_000),
        "0,".repeat(10_000)
    );
    assert_eq!(
        decode_config_entry(wide.as_bytes()).unwrap_err().to_string(),
        "the body has too many values below long keys"
    );
}

fn any_json() -> impl Strategy<Value = Value> {
    let key = prop::sample::select(
        &["Service", "Proxy", "Config", "Checks", "Definition", "Interval", "Port", "mesh_gateway", "é\n"][..],
    );
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<String>().prop_map(Value::from),
    ];
    scalar.prop_recursive(5, 32, 4, move |inner| {
        let members = prop::collection::vec((key.clone().prop_map(String::from), inner.clone()), 0..4);
        prop_oneof![prop::collection::vec(inner, 0..4).prop_map(Value::from), members.prop_map(Value::from_iter)]
    })
}

proptest! {
    #[test]
    fn the_parser_agrees_with_serde_json(value in any_json(), at in any::<prop::sample::Index>(), byte in 0_u8..128) {
        let mut body = serde_json::to_vec_pretty(&value).unwrap();
        prop_assert_eq!(parse(&body).unwrap(), value);
        let _ = decode::<RegisterRequest>(&body, Mode::Lenient);
        *at.get_mut(&mut body) = byte;
        let damaged = parse(&body);
        if let Ok(value) = serde_json::from_slice::<Value>(&body) {
            prop_assert_eq!(damaged.unwrap(), value);
        }
    }
}
