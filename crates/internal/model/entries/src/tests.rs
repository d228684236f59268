use proconsul_msgpack::{from_slice, to_vec};
use proconsul_structs::config_entry::ConfigEntry;
use proptest::prelude::*;
use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};

use crate::{
    ENTRY_BYTES_MAX, from_document, normalize, same_content, stored_hash,
    syntax::{self, bounded_regex},
    untyped::typed,
    validate,
};

fn untyped(value: &Value) -> proconsul_msgpack::Value {
    from_slice(&to_vec(value).unwrap()).unwrap()
}

/// Takes an entry as it comes over the wire.
fn admit(kind: &str, fields: &Value) -> Result<ConfigEntry, String> {
    let mut entry = typed(&kind.into(), &untyped(fields)).unwrap();
    normalize(&mut entry).and_then(|()| validate(&entry)).map(|()| entry).map_err(|fault| fault.to_string())
}

fn read(document: &Value) -> Result<ConfigEntry, String> {
    from_document(&untyped(document)).map_err(|fault| fault.to_string())
}

/// Recorded from Consul 1.21.4 by `ConfigEntry.Apply` and `ConfigEntry.Get`. A line has a valid entry with its hash, or changes
/// of the last such entry with their error.
#[test]
fn hashes_and_refusals_are_consuls() {
    let mut valid = Value::Null;
    for line in include_str!("../golden/verdicts.jsonl").lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        if case["entry"].is_object() {
            valid = case.clone();
        }
        let mut entry = valid["entry"].clone();
        for change in case["set"].as_array().into_iter().flatten() {
            let place =
                change[0].as_str().unwrap().split('/').fold(&mut entry, |part, step| match step.parse::<usize>() {
                    Ok(at) => &mut part[at],
                    Err(_) => &mut part[step],
                });
            *place = change[1].clone();
        }
        let expected = case["hash"].as_u64().ok_or_else(|| case["error"].as_str().unwrap().to_owned());
        assert_eq!(admit(valid["kind"].as_str().unwrap(), &entry).map(|it| stored_hash(&it)), expected, "{line}");
    }
}

#[test]
fn unset_unknown_fields_indexes_and_the_order_of_settings_are_no_difference() {
    let entry = |text| admit("proxy-defaults", &serde_json::from_str(text).unwrap()).unwrap();
    let one = entry(r#"{"Config": {"a": {"x": 1, "y": 2}}}"#);
    assert_eq!(one, entry(r#"{"Config": {"a": {"y": 2, "x": 1}}, "Colour": null}"#));
    assert!(!same_content(&one, &entry(r#"{"Config": {"a": {"x": 1, "y": 2}}, "Colour": "red"}"#)));
    assert!(same_content(&one, &entry(r#"{"Config": {"a": {"x": 1, "y": 2}}, "ModifyIndex": 7}"#)));
    assert!(!same_content(&one, &entry(r#"{"Config": {"a": {"x": 2, "y": 1}}}"#)));
    assert!(!same_content(&one, &entry(r#"{"Config": {"a": {"x": 1, "y": 2}}, "Meta": {}}"#)), "nil is not empty");
}

#[test]
fn documents_have_snake_case_blocks_and_units() {
    let written = json!({"kind": "service-resolver", "name": 7, "connect_timeout": "2s", "namespace": "",
        "subsets": [{"v1": [{"only_passing": "true"}]}, {"v2": [{}]}], "FAILOVER": [{"*": {"datacenters": "dc2"}}]});
    let meant = json!({"Kind": "service-resolver", "Name": "7", "ConnectTimeout": 2_000_000_000,
        "Subsets": {"v1": {"OnlyPassing": true}, "v2": {}}, "Failover": {"*": {"Datacenters": ["dc2"]}}});
    assert_eq!(read(&written).unwrap(), typed(&"service-resolver".into(), &untyped(&meant)).unwrap());
    for (document, fault) in [
        (json!({}), "does not contain a kind/Kind key"),
        (json!({"kind": "mess"}), "invalid config entry kind: mess"),
        (json!({"kind": "mesh", "tls": {"in": 1}}), "invalid config key \"TLS.in\""),
        (json!({"kind": "mesh", "namespace": "a"}), "namespaces are a consul enterprise feature"),
        (json!({"kind": "mesh", "tls": [{}, {}]}), "'TLS' expected a map, got 'slice'"),
        (json!({"kind": "service-resolver", "connect_timeout": "2"}), "missing unit in duration"),
    ] {
        assert!(read(&document).unwrap_err().contains(fault), "{document}");
    }
}

#[test]
fn an_inline_certificate_needs_its_own_key_and_valid_hosts() {
    let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let signed = |host: &str| CertificateParams::new([host.to_owned()]).unwrap().self_signed(&key).unwrap().pem();
    let (good, own) = (signed("*.example"), key.serialize_pem());
    // A key of PKCS #1 with a modulus of one byte.
    let tiny = "-----BEGIN RSA PRIVATE KEY-----\nMAYCAQACAQ8=\n-----END RSA PRIVATE KEY-----";
    for (certificate, key, fault) in [
        (&*good, &*own, None),
        (&good, "", Some("failed to parse private key PEM")),
        ("", &own, Some("failed to parse certificate PEM")),
        (&good, tiny, Some("key length must be at least 2048 bits")),
        (&good, &good, Some("tls: found a certificate rather than a key in the PEM for the private key")),
        (&good, &other.serialize_pem(), Some("tls: private key does not match public key")),
        (&signed("a..b"), &own, Some("host \"a..b\" must be a valid DNS hostname")),
    ] {
        let entry = json!({"Name": "c", "Certificate": certificate, "PrivateKey": key});
        assert_eq!(admit("inline-certificate", &entry).err().as_deref(), fault);
    }
}

#[test]
fn entries_that_would_harm_their_readers_are_refused() {
    let http = json!({"PathRegex": "(a{1000}){1000}"});
    let sources: Vec<_> = (0..300).map(|at| json!({"Name": at.to_string(), "Action": "allow"})).collect();
    let subsets: serde_json::Map<_, _> = (0..100).map(|at| (format!("s{at}"), json!({}))).collect();
    let failover = json!({"*": {"Datacenters": subsets.keys().collect::<Vec<_>>()}});
    let wide = json!({"PathRegex": "(a{300}){300}"});
    let permissions = vec![json!({"Action": "deny", "HTTP": wide}); 120];
    let rules = vec![json!({"Matches": [{"Path": {"Match": "regex", "Value": wide["PathRegex"]}}]}); 120];
    let long = json!({"Filter": format!("a == {}", "b".repeat(60_000))});
    let costly = json!({"Filter": vec!["a matches `(?:0123456789){1000}`"; 60].join(" or ")});
    for (kind, mut entry, fault) in [
        ("service-router", json!({"Routes": vec![json!({"Match": {"HTTP": wide}}); 120]}), "steps together"),
        ("service-intentions", json!({"Sources": [{"Name": "a", "Permissions": permissions}]}), "steps together"),
        ("http-route", json!({"Rules": rules}), "steps together"),
        (
            "service-resolver",
            json!({"Subsets": {"a": long, "b": long, "c": long, "d": long, "e": long}}),
            "all subsets",
        ),
        ("service-resolver", json!({"Subsets": {"a": costly}}), "compile to more than"),
        ("service-resolver", json!({"Subsets": subsets, "Failover": failover}), "more than 10000 failover targets"),
        ("service-defaults", json!({"ExternalSNI": "x".repeat(ENTRY_BYTES_MAX)}), "larger than the limit"),
        ("proxy-defaults", json!({"Config": {"a": {"b": [[null]]}}}), "on zero Value"),
        ("service-router", json!({"Routes": [{"Match": {"HTTP": http}}]}), "Route[0] regular expression expands"),
        (
            "service-intentions",
            json!({"Sources": [{"Name": "a", "Permissions": [{"Action": "deny", "HTTP": http}]}]}),
            "expands",
        ),
        (
            "service-intentions",
            json!({"Sources": sources, "JWT": {"Providers": [{"Name": "x".repeat(1 << 18)}]}}),
            "for 300 sources",
        ),
        ("service-splitter", json!({"Splits": [{"Weight": 3e38}, {"Weight": 3e38, "Service": "b"}]}), "must be 100"),
    ] {
        entry["Name"] = "global".into();
        assert!(admit(kind, &entry).unwrap_err().contains(fault), "{kind}: {fault}");
    }
}

#[test]
fn only_repetitions_count_as_growth() {
    for pattern in ["^/v[0-9]{1,3}/(a|b){2,}$", r"\(a{1000}\){1000}", "[({]{1000}[)]{1000}", r"\x{100000}+", "{5}))(("]
    {
        assert_eq!(bounded_regex(pattern.as_bytes()), Ok(()), "{pattern}");
    }
    for pattern in ["((a{50}){0,50}){50,}", "a{1000}{1000}", "(ab){18446744073709551615}", &"(".repeat(200_000)] {
        assert!(bounded_regex(pattern.as_bytes()).is_err(), "{pattern}");
    }
}

proptest! {
    #[test]
    fn json_is_judged_as_by_another_parser(text in r#"([\[\]{}:, 01.-]|"a"|"\\n"|"|true|\{"k":|\[1){1,6}"#) {
        prop_assert_eq!(syntax::json::check(text.as_bytes()).is_ok(), serde_json::from_str::<Value>(&text).is_ok());
    }

    #[test]
    fn a_plain_domain_name_has_short_labels_and_256_bytes(lengths in proptest::collection::vec(0..66_usize, 3..8)) {
        let name: String = lengths.iter().map(|length| "a".repeat(*length) + ".").collect();
        let fits = name.len() <= 256 && lengths.iter().all(|length| (1..64).contains(length));
        prop_assert_eq!(syntax::is_domain_name(name.as_bytes()), fits);
    }
}

#[test]
fn a_weight_of_zero_stays_unless_its_rule_has_no_other() {
    for (written, stored) in [([1, 0], [1, 0]), ([0, 0], [1, 1]), ([-1, 3], [1, 3])] {
        let services = written.map(|weight| serde_json::json!({"Name": "web", "Weight": weight}));
        let document = serde_json::json!({"Kind": "http-route", "Name": "shop", "Rules": [{"Services": services}]});
        let mut entry = from_document(&serde_json::from_value(document).unwrap()).unwrap();
        normalize(&mut entry).unwrap();
        let ConfigEntry::HttpRoute(route) = entry else { panic!("no route") };
        let services = route.rules.iter().flatten().flat_map(|rule| rule.services.iter().flatten());
        assert_eq!(Vec::from_iter(services.map(|service| service.weight)), stored);
    }
}
