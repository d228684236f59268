//! Every structure within a stored record keeps its unknown fields, and a leader names those that it cannot keep.

use proconsul_msgpack::{Carrier, GoStr, Shape, Shaped, Value, from_slice, internal::same_unknown_fields, to_vec};
use proconsul_structs::{
    acl::{AclAuthMethod, AclBindingRule, AclPolicy, AclRole, AclToken},
    catalog::RegisterRequest,
    check::HealthCheck,
    config_entry::{ConfigEntry, ConfigEntryResponse},
    connect_ca::{CaConfiguration, CaConsulProviderState, CaRoot},
    coordinate::Coordinate,
    federation::FederationState,
    intention::Intention,
    kvs::DirEntry,
    newer::{UNKNOWN_BYTES_MAX, check_write},
    node::Node,
    operator::AutopilotConfig,
    prepared_query::PreparedQuery,
    service::{NodeService, ServicePort},
    session::Session,
    system_metadata::SystemMetadataEntry,
    txn::TxnRequest,
};
use proconsul_types::WireText;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

/// Makes a value with every structure that its shape can have. Each gets an unknown field if `plant` returns a value for its path.
fn full(shape: Shape, path: &str, plant: &mut dyn FnMut(&str) -> Option<Value>) -> Value {
    match shape {
        // A sidecar may have a sidecar.
        _ if path.matches("SidecarService").count() > 1 => Value::Nil,
        Shape::Optional(content) => full(content(), path, plant),
        Shape::Nested(content) => Value::Str(to_vec(&full(content(), path, plant)).unwrap().into()),
        Shape::List(item) => Value::List(vec![full(item(), path, plant)]),
        Shape::Map(item) => Value::Map(vec![("key".into(), full(item(), path, plant))]),
        Shape::Struct(structure) => {
            let fields = structure().fields.into_iter();
            let known = fields.map(|it| (it.key.into(), full((it.shape)(), &format!("{path}.{}", it.key), plant)));
            let mut fields: Vec<_> = known.collect();
            fields.extend(plant(path).map(|value| ("Tomorrow".into(), value)));
            Value::Map(fields)
        }
        _ => Value::Nil,
    }
}

/// Returns the paths of the structures whose unknown field is not in the result of `round_trip`.
fn lost(shape: Shape, name: &str, round_trip: impl Fn(Vec<u8>) -> Vec<u8>) -> Vec<String> {
    let mut planted = Vec::new();
    let value = full(shape, name, &mut |path| {
        planted.push(format!("<{path}>"));
        planted.last().map(|mark| mark.as_str().into())
    });
    assert!(!planted.is_empty(), "{name}");
    let written = String::from_utf8_lossy(&round_trip(to_vec(&value).unwrap())).into_owned();
    planted.into_iter().filter(|mark| written.matches(mark).count() != 1).collect()
}

fn lost_of<T: Shaped + Serialize + DeserializeOwned + Clone>() -> Vec<String> {
    lost(T::shape(), std::any::type_name::<T>(), |bytes| to_vec(&from_slice::<T>(&bytes).unwrap().clone()).unwrap())
}

#[test]
fn every_structure_of_every_record_keeps_an_unknown_field() {
    let lost = [
        lost_of::<RegisterRequest>(),
        lost_of::<Node>(),
        lost_of::<NodeService>(),
        lost_of::<HealthCheck>(),
        lost_of::<DirEntry>(),
        lost_of::<Session>(),
        lost_of::<Coordinate>(),
        lost_of::<PreparedQuery>(),
        lost_of::<AutopilotConfig>(),
        lost_of::<Intention>(),
        lost_of::<AclToken>(),
        lost_of::<AclPolicy>(),
        lost_of::<AclRole>(),
        lost_of::<AclAuthMethod>(),
        lost_of::<AclBindingRule>(),
        lost_of::<CaRoot>(),
        lost_of::<CaConfiguration>(),
        lost_of::<CaConsulProviderState>(),
        lost_of::<SystemMetadataEntry>(),
        lost_of::<FederationState>(),
    ];
    assert_eq!(lost.concat(), [""; 0]);
}

#[test]
fn every_structure_of_every_config_entry_keeps_an_unknown_field() {
    let Shape::OneOf(kinds) = ConfigEntry::shape() else { panic!("an entry is one of several kinds") };
    let lost = kinds.arms.iter().flat_map(|kind| {
        lost((kind.shape)(), kind.word, |entry| {
            let reply = to_vec(&GoStr::from([to_vec(kind.word).unwrap(), entry, vec![0x80]].concat())).unwrap();
            to_vec(&from_slice::<ConfigEntryResponse>(&reply).unwrap()).unwrap()
        })
    });
    assert_eq!(lost.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_change_of_an_unknown_field_is_seen_at_every_depth() {
    let with = |at: &str, number| -> NodeService {
        let value = full(NodeService::shape(), "", &mut |path| (path == at).then_some(Value::Int(number)));
        from_slice(&to_vec(&value).unwrap()).unwrap()
    };
    let mut paths = Vec::new();
    full(NodeService::shape(), "", &mut |path| {
        paths.push(path.to_owned());
        None
    });
    assert!(paths.len() > 15 && !with("nowhere", 1).may_have_unknown_fields());
    for path in paths {
        assert!(same_unknown_fields(&with(&path, 1), &with(&path, 1)), "{path}");
        assert!(!same_unknown_fields(&with(&path, 1), &with(&path, 2)), "{path}");
        assert!(!same_unknown_fields(&with(&path, 0), &with("nowhere", 0)), "{path}");
    }
}

#[test]
fn an_unknown_field_never_takes_the_place_of_a_known_one() {
    let node: Node = from_slice(&to_vec(&json!({"Address": "a", "Service": {"ID": "planted"}})).unwrap()).unwrap();
    let request = RegisterRequest { address: node.address, ..RegisterRequest::default() };
    assert_eq!(from_slice::<RegisterRequest>(&to_vec(&request).unwrap()).unwrap().service, None);
}

fn refusal<T: Shaped>(request: serde_json::Value) -> String {
    check_write(T::shape(), &to_vec(&request).unwrap()).err().map(|text| text.to_string()).unwrap_or_default()
}

#[test]
fn a_field_that_would_be_lost_is_refused_by_name() {
    for (step, named) in [
        (json!({"Tomorrow": {"Verb": "set"}}), "field Ops.0.Tomorrow: this server does not know it"),
        (json!({"KV": {"Verb": "set", "Lease": 5}}), "field Ops.0.KV.Lease: this server does not know it"),
        (json!({"Node": {"Node": {"NodeMeta": {"a": "b"}}}}), "field Ops.0.Node.Node.NodeMeta: this server"),
        (json!({"Service": {"Service": {"Ports": "http"}}}), "Service.Ports: its value does not have the type"),
        (json!({"KV": {"DirEnt": {"Large": "x".repeat(UNKNOWN_BYTES_MAX)}}}), "DirEnt.Large: the request's unknown"),
    ] {
        let text = refusal::<TxnRequest>(json!({"Ops": [step]}));
        assert!(text.contains(named), "{named}: {text}");
    }
}

#[test]
fn zero_values_and_options_of_the_call_are_not_refused() {
    let zeros = json!({"Verb": "set", "A": 0, "B": false, "C": "", "D": null, "E": [], "F": {"G": 0}});
    assert_eq!(refusal::<TxnRequest>(json!({"Ops": [{"KV": zeros}], "TraceID": "7"})), "");
}

#[test]
fn named_ports_are_checked_as_consul_checks_them() {
    let port = ServicePort::new;
    for (single, ports, fault) in [
        (0, vec![port("a", 1, false), port("b", 2, true)], None),
        (2, vec![port("b", 2, true)], Some("Cannot set both Port and Ports")),
        (0, vec![port(" ", 1, true)], Some("Ports.Name cannot be empty")),
        (0, vec![port("a", 0, true)], Some("Ports.Port must be greater than zero")),
        (0, vec![port("a", 1, true), port("a", 2, false)], Some("Ports.Name \"a\" has to be unique")),
        (0, vec![port("a", 1, true), port("b", 2, true)], Some("Only one port can be marked as default")),
        (0, vec![port("a", 1, false)], Some("One of the Ports must be marked as Default")),
    ] {
        let mut service = NodeService { port: single, ..NodeService::default() };
        service.set_ports(&ports).unwrap();
        assert_eq!(service.validate().err(), fault.map(|fault| WireText::several(&[WireText::other(fault)])));
        assert!(fault.is_some() || service.default_port() == 2);
    }
}

/// A peer without the field sends the named ports of a nested definition among its unknown fields, and expects the same bytes back.
#[test]
fn the_named_ports_of_a_definition_are_on_the_wire_only_if_it_has_some() {
    let sidecar = |service: &NodeService| {
        let sent: serde_json::Value = from_slice(&to_vec(service).unwrap()).unwrap();
        sent["Connect"]["SidecarService"].as_object().unwrap().clone()
    };
    let read = |definition| -> NodeService {
        from_slice(&to_vec(&json!({"Connect": {"SidecarService": definition}})).unwrap()).unwrap()
    };
    let mut expected = sidecar(&read(json!({"Name": "a"})));
    assert!(!expected.contains_key("Ports"));

    let ports = json!([{"Default": true, "Name": "http", "Port": 80}]);
    let service = read(json!({"Name": "a", "Ports": ports}));
    expected.insert("Ports".into(), ports);
    assert_eq!(sidecar(&service), expected);
    assert_eq!(service.connect.sidecar_service.unwrap().ports, Some(vec![ServicePort::new("http", 80, true)]));
}
