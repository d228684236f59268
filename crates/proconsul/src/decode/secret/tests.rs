//! No secret of any known type is printed.
use std::collections::BTreeSet;

use proconsul_decode::{Body, Encoding};
use proconsul_msgpack::FieldShape;
use proconsul_structs::{
    json::{Form, Protobuf, example, to_wire},
    registry,
};
use serde_json::json;

use super::{known_types::structures, *};
use crate::decode::{body::Bodies, protobuf::Messages};

const PLANTED: &str = "open-sesame";

/// Words that make a field's name sound like a secret.
const SUSPECT: [&str; 8] = ["secret", "token", "key", "jwt", "password", "bearer", "private", "credential"];

/// Texts with such a name that are no secrets.
const HARMLESS: &[&str] = &[
    "AclTokenBatchDeleteRequest.TokenIDs", // accessor IDs
    "AclTokenDeleteRequest.TokenID",       // an accessor ID
    "CaRoot.PrivateKeyType",               // `ec` or `rsa`
    "CaRoot.SigningKeyID",                 // a fingerprint
    "DirEntry.Key",                        // a name
    "FileSystemCertificate.PrivateKey",    // a path
    "GatewayService.KeyFile",              // a path
    "IndexEntry.Key",                      // a name
    "IndexedKeyList.Keys",                 // names
    "KeyRequest.Key",                      // a name
    "LinkedService.KeyFile",               // a path
    "SystemMetadataEntry.Key",             // a name
];

fn holds_text(shape: Shape) -> bool {
    match shape {
        Shape::Optional(inner) | Shape::List(inner) | Shape::Map(inner) => holds_text(inner()),
        shape => matches!(shape, Shape::Text | Shape::Bytes | Shape::Any),
    }
}

/// Returns what `decode` prints for a body, in both forms of JSON.
fn printed(type_name: &'static str, encoding: Encoding, bytes: &[u8], secrets: bool) -> String {
    let body = Body { type_name, encoding, bytes: bytes.to_vec().into() };
    [false, true].map(|wire| Bodies::new(wire, secrets).show(&body).json.unwrap().to_string()).concat()
}

fn encoded(type_name: &str, value: &Value) -> Vec<u8> {
    to_wire(registry::find(type_name).map_or(Shape::Any, |row| (row.shape)()), Form::Cli, value).unwrap()
}

#[test]
fn a_text_that_sounds_like_a_secret_has_the_type_of_one_or_is_known_to_be_none() {
    let is_suspect = |field: &&FieldShape| SUSPECT.iter().any(|word| field.key.to_lowercase().contains(word));
    let mut shown = BTreeSet::new();
    for structure in structures() {
        let suspects = structure.fields.iter().filter(is_suspect);
        let texts = suspects.filter(|field| !field.is_secret && holds_text((field.shape)()));
        shown.extend(texts.map(|field| format!("{}.{}", structure.name, field.key)));
    }
    shown.retain(|name| !HARMLESS.contains(&name.as_str()));
    assert!(shown.is_empty(), "give {shown:?} the type `Token` or `Secret`, or add them to the harmless ones");
}

/// Writes [`PLANTED`] into each text that has one of these names.
fn plant(value: &mut Value, names: &[&str]) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| plant(item, names)),
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| match value {
            Value::String(text) if names.contains(&name.as_str()) => PLANTED.clone_into(text),
            value => plant(value, names),
        }),
        _ => {}
    }
}

#[test]
fn no_structure_shows_a_token_or_a_key_whether_or_not_its_type_is_known() {
    let names = ["Token", "SecretID", "BootstrapSecret", "BearerToken", "SigningKey", "PrivateKeyPEM", "GossipKey"];
    let mut with_secret = 0;
    for row in registry::types() {
        let mut value = example((row.shape)(), Form::Cli);
        plant(&mut value, &names);
        let bytes = encoded(row.name, &value);
        with_secret += usize::from(printed(row.name, Encoding::Msgpack, &bytes, true).contains(PLANTED));
        for type_name in [row.name, ""] {
            let shown = printed(type_name, Encoding::Msgpack, &bytes, false);
            assert!(!shown.contains(PLANTED), "{}: {shown}", row.name);
        }
    }
    assert!(with_secret > 50, "{with_secret}");
}

#[test]
fn a_name_is_hidden_only_where_its_field_is_a_secret() {
    let entry = |kind| json!({"Entry": {"Kind": kind, "PrivateKey": PLANTED}});
    for (type_name, value, is_secret) in [
        ("structs.ACLTokenGetRequest", json!({"TokenID": PLANTED}), true),
        ("structs.ACLTokenDeleteRequest", json!({"TokenID": PLANTED}), false),
        ("structs.KeyringRequest", json!({"Key": PLANTED}), true),
        ("structs.KeyRequest", json!({"Key": PLANTED}), false),
        ("structs.KeyringResponses", json!({"Responses": [{"Keys": {PLANTED: 1}}]}), true),
        ("structs.ACLAuthMethodSetRequest", json!({"AuthMethod": {"Config": {"ServiceAccountJWT": PLANTED}}}), true),
        ("structs.CARequest", json!({"Config": {"Config": {"AuthMethod": {"Params": {"pw": PLANTED}}}}}), true),
        ("structs.ConfigEntryRequest", entry("inline-certificate"), true),
        ("structs.ConfigEntryRequest", entry("file-system-certificate"), false),
        ("structs.SystemMetadataRequest", json!({"Entry": {"Key": SERVER_TOKEN, "Value": PLANTED}}), true),
        ("structs.SystemMetadataRequest", json!({"Entry": {"Key": "virtual-ips", "Value": PLANTED}}), false),
        ("", json!({"Key": PLANTED, "RelayFactor": 1}), true),
        ("", json!({"Key": PLANTED, "Value": "a"}), false),
        ("", json!([{"user": "a", "passphrase": PLANTED}]), true),
        ("", json!({"Datacenter": "dc1", "Tokens": [PLANTED]}), true),
        ("structs.RegisterRequest", json!({"Service": {"Proxy": {"Config": {"token": PLANTED}}}}), true),
        ("structs.RegisterRequest", json!({"Service": {"Proxy": {"Config": {"protocol": PLANTED}}}}), false),
    ] {
        let shown = printed(type_name, Encoding::Msgpack, &encoded(type_name, &value), false);
        assert_eq!(!shown.contains(PLANTED), is_secret, "{type_name}: {shown}");
    }
}

#[test]
fn protobuf_messages_hide_the_fields_that_are_marked() {
    for (name, value) in [
        ("hashicorp.consul.acl.LoginResponse", json!({"token": {"secretId": PLANTED}})),
        ("hashicorp.consul.internal.peering.GenerateTokenResponse", json!({"PeeringToken": PLANTED})),
        ("hashicorp.consul.internal.config.Config", json!({"ACL": {"Tokens": {"Agent": PLANTED}}})),
        ("hashicorp.consul.internal.config.Config", json!({"Gossip": {"Encryption": {"Key": PLANTED}}})),
        (
            "hashicorp.consul.resource.Resource",
            json!({"data": {"@type": "type.googleapis.com/hashicorp.consul.acl.LogoutRequest", "token": PLANTED}}),
        ),
    ] {
        let bytes = Messages.to_bytes(name, &value).unwrap().unwrap();
        let shows = |secrets| printed(name, Encoding::Protobuf, &bytes, secrets).contains(PLANTED);
        assert_eq!((shows(false), shows(true)), (false, true), "{name}");
    }
}

#[test]
fn the_values_of_configured_headers_and_the_passwords_in_urls_are_hidden() {
    let entry = |entry| ("structs.ConfigEntryRequest", json!({"Entry": entry}));
    let route = |route| entry(json!({"Kind": "service-router", "Routes": [route]}));
    let check = |check| ("structs.RegisterRequest", json!({"Check": check}));
    let proxy = |proxy| ("structs.RegisterRequest", json!({"Service": {"Proxy": proxy}}));
    let (url, pair) =
        (format!("https://shown:{PLANTED}@db/a?b=c&api_key={PLANTED}"), json!({"key": "shown", "value": PLANTED}));
    let permission = json!({"HTTP": {"Header": [{"Name": "shown", "Exact": PLANTED}]}});
    for (type_name, value) in [
        check(json!({"Definition": {"Header": {"shown": [PLANTED], "Key": [PLANTED]}}})),
        check(json!({"Definition": {"HTTP": url}, "Output": format!("Get \"{url}\": EOF")})),
        route(json!({"Destination": {"RequestHeaders": {"Set": {"Key": PLANTED}, "Remove": ["shown"]}}})),
        route(json!({"Match": permission})),
        entry(json!({"Kind": "service-intentions", "Sources": [{"Permissions": [permission]}]})),
        entry(json!({"Kind": "http-route", "Rules": [{"Filters": {"Headers": [{"Add": {"shown": PLANTED}}]}}]})),
        entry(json!({"Kind": "jwt-provider", "JSONWebKeySet": {"Remote": {"URI": url}}})),
        proxy(json!({"EnvoyExtensions": [{"Arguments": {"InitialMetadata": [pair]}}]})),
        proxy(json!({"Config": {"envoy_tracing_json": json!({"request_headers_to_add": [pair]}).to_string()}})),
    ] {
        let [shown, whole] =
            [false, true].map(|secrets| printed(type_name, Encoding::Msgpack, &encoded(type_name, &value), secrets));
        assert!(whole.contains(PLANTED) && shown.contains("shown") && !shown.contains(PLANTED), "{value}: {shown}");
    }
    let message = "hashicorp.consul.internal.service.HealthCheckDefinition";
    let definition = json!({"HTTP": url, "Header": {"X-Vault-Token": {"Value": [PLANTED]}}});
    let shown = printed(message, Encoding::Protobuf, &Messages.to_bytes(message, &definition).unwrap().unwrap(), false);
    assert!(shown.contains("X-Vault-Token") && !shown.contains(PLANTED), "{shown}");
}

#[test]
fn bytes_that_cannot_be_decoded_are_hidden() {
    for encoding in [Encoding::Msgpack, Encoding::Protobuf, Encoding::Compressed, Encoding::Opaque] {
        let shows = |secrets| printed("", encoding, b"\xc1\xab\xcd", secrets).contains("c1abcd");
        assert_eq!((shows(false), shows(true)), (false, true), "{encoding:?}");
    }
}
