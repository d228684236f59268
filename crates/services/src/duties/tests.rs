use proconsul_msgpack::{from_slice, to_vec};
use proconsul_proto::pbpeering;
use proconsul_state::{Entry, Outcome, Store};
use proconsul_structs::{
    config_entry::{ConfigEntryRequest, ServiceDefaults, ServiceIntentions},
    peering::PeeringWriteRequest,
};
use prost::Message;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

const ID: &str = "11111111-2222-3333-4444-555555555555";

fn wire<T: DeserializeOwned>(value: Value) -> T {
    from_slice(&to_vec(&value).unwrap()).unwrap()
}

fn authority(provider: &str) -> Entry {
    Entry::ConnectCa(wire(json!({"Op": "set-config", "Config": {"Provider": provider}})))
}

fn federation(state: Value) -> Entry {
    Entry::FederationState(wire(json!({"Op": "upsert", "State": state})))
}

fn service(service: Value) -> Entry {
    Entry::Register(wire(json!({"Node": "n", "Address": "10.0.0.1", "Service": service})))
}

fn config(entry: impl Into<ConfigEntry>) -> Entry {
    let request = ConfigEntryRequest { op: wire(json!("upsert")), entry: entry.into(), ..Default::default() };
    Entry::ConfigEntry(Box::new(request))
}

/// Names the missing duties of a default cluster with a plain service, after one more entry.
fn missing_after(entry: Option<Entry>, secondary: bool) -> Vec<&'static str> {
    let idle =
        [authority("consul"), federation(json!({"Datacenter": "dc1"})), service(json!({"ID": "a", "Service": "a"}))];
    let store = Store::new();
    for (index, entry) in (1..).zip(idle.into_iter().chain(entry)) {
        let outcome = store.apply(index, &entry).outcome;
        assert!(!matches!(outcome, Outcome::Error(_)), "{outcome:?}");
    }
    missing(&store.snapshot(), secondary).iter().map(|duty| duty.name).collect()
}

#[test]
fn an_idle_cluster_misses_nothing_unless_it_is_secondary() {
    assert_eq!(missing_after(None, false), [""; 0]);
    assert_eq!(missing_after(None, true), ["replication from the primary datacenter"]);
}

#[test]
fn each_duty_is_found_by_its_own_sign() {
    let peering = Some(Peering { id: ID.into(), name: "east".into(), ..Peering::default() });
    let peering = pbpeering::PeeringWriteRequest { peering, ..Default::default() }.encode_to_vec();
    let table = [
        ("ACLs", Entry::AclTokenSet(wire(json!({"Tokens": [{"AccessorID": ID, "SecretID": "s"}]})))),
        ("service mesh", service(json!({"ID": "b", "Service": "b", "Connect": {"Native": true}}))),
        ("external certificate authority", authority("vault")),
        ("config entries", config(ServiceDefaults { name: "a".into(), ..Default::default() })),
        ("intentions", config(ServiceIntentions { name: "a".into(), ..Default::default() })),
        ("prepared queries", Entry::PreparedQuery(wire(json!({"Op": "create", "Query": {"ID": ID}})))),
        ("cluster peering", Entry::PeeringWrite(Box::new(PeeringWriteRequest(peering.into())))),
        ("replication to secondary datacenters", federation(json!({"Datacenter": "dc2"}))),
        ("federation states", federation(json!({"Datacenter": "dc1", "MeshGateways": [{}]}))),
    ];
    assert_eq!(table.len() + 1, LACKING.len());
    for (name, entry) in table {
        assert_eq!(missing_after(Some(entry), false), [name]);
    }
}
