use proconsul_convert::Mirror;
use proconsul_proto::{
    pbpeering::{PeeringServerAddresses, PeeringTrustBundle},
    pbpeerstream::{ExportedService, ExportedServiceList, replication_message::Response},
};
use prost::Message;

use super::*;
use crate::Key;

fn resource(kind: Kind, id: &str, message: &impl Message) -> Resource {
    Resource { key: Key(kind, id.into()), content: message.encode_to_vec() }
}

fn instance(name: &str, node: &Value, service: &Value, checks: &Value) -> Resource {
    let instance: CheckServiceNode = typed(&json!({"Node": node, "Service": service, "Checks": checks}));
    resource(Kind::Service, name, &ExportedService { nodes: vec![instance.to_proto().unwrap()] })
}

fn list(names: &[&str]) -> Resource {
    resource(Kind::ServiceList, "", &ExportedServiceList { services: names.iter().map(|&it| it.into()).collect() })
}

fn bundle(trust_domain: &str, root_pe_ms: Vec<String>) -> Resource {
    let bundle = PeeringTrustBundle {
        trust_domain: trust_domain.into(),
        peer_name: "third".into(),
        root_pe_ms,
        ..Default::default()
    };
    resource(Kind::TrustBundle, "", &bundle)
}

#[test]
fn records_belong_to_the_streams_peer_whatever_they_say() {
    let (mut to, bundle) = (Cluster::new(), bundle("other.consul", vec![root()]));
    let service = json!({"ID": "i", "Service": "web", "PeerName": "third", "Proxy": {"Config": {"a": "b"}}});
    to.import(instance("web", &json!({"Node": "n", "PeerName": "~"}), &service, &Value::Null)).unwrap();
    assert_eq!(to.summary(), ["n web/i"]);
    assert!(to.imported()[0].service.as_ref().unwrap().proxy.config.iter().flatten().next().is_none());
    to.import(bundle.clone()).unwrap();
    let index = to.index;
    to.import(bundle).unwrap();
    assert_eq!((to.peering().peer_ca_pems.len(), to.index), (1, index));
}

#[test]
fn false_and_oversized_resources_are_refused() {
    let (mut to, node, none) = (Cluster::new(), json!({"Node": "n"}), Value::Null);
    to.import(list(&["web"])).unwrap();
    let addresses = |address: &str, count| {
        resource(Kind::ServerAddresses, "", &PeeringServerAddresses { addresses: vec![address.into(); count] })
    };
    for (resource, expected) in [
        (instance("db", &node, &service("db"), &none), "not on the peer's list"),
        (instance("web", &node, &service("db"), &none), "belongs to another service"),
        (instance("web", &none, &service("web"), &none), "has no node"),
        (instance("web", &node, &none, &none), "has no id"),
        (instance("web", &node, &json!({"ID": "i", "Service": "web", "Kind": "mesh-gateway"}), &none), "neither"),
        (
            instance("web", &node, &service("web"), &json!([{"Node": "n", "CheckID": "c", "ServiceID": "j"}])),
            "not its own",
        ),
        (instance("web", &json!({"Node": "n".repeat(200_000)}), &service("web"), &none), "longer than 131072"),
        (Resource { content: vec![0x0a, 9, 0], ..list(&[]) }, "failed to unmarshal resource"),
        (list(&vec![""; 20_001]), "more than 20000 names"),
        (bundle("other.consul", Vec::new()), "lacks its roots"),
        (bundle("other.consul", vec!["x".into()]), "invalid root"),
        (bundle("OWN.consul", vec![root()]), "foreign root"),
        (addresses("a:1", 0), "expected 1 to 256"),
        (addresses("a:1", 257), "expected 1 to 256"),
        (addresses("a", 1), "with ports"),
    ] {
        let text = to.import(resource).expect_err(expected);
        assert!(text.starts_with("upsert error, ResourceURL: ") && text.contains(expected), "{text}");
    }
}

#[test]
fn a_malformed_envelope_is_refused_in_consuls_words() {
    let (mut to, good) = (Cluster::new(), || list(&[]).into_response(1));
    for (response, code, expected) in [
        (Response { resource_url: "x".into(), ..good() }, 3, "received response for unknown resource type \"x\""),
        (Response { nonce: String::new(), ..good() }, 3, "received response without a nonce for: "),
        (Response { resource: None, ..good() }, 3, "received upsert response with no content"),
        (Response { operation: 0, ..good() }, 3, "unsupported operation: \"OPERATION_UNSPECIFIED\""),
        (Response { operation: 7, ..good() }, 3, "unsupported operation: 7"),
        (Response { resource_url: Kind::Service.url().into(), ..good() }, 13, "mismatched resourceURL"),
    ] {
        let refusal = to.importer.plan(&to.tables, &to.peering(), &response).unwrap_err();
        assert!(refusal.code == code && refusal.text.contains(expected), "{refusal:?}");
    }
}

#[test]
fn a_peers_catalog_may_change_forever_but_not_grow() {
    let mut to = Cluster::new();
    to.importer.quota.bytes_max = 10_000;
    let on = |node: i32, name: &str| instance(name, &json!({"Node": format!("n{node}")}), &service(name), &Value::Null);
    (0..50).for_each(|node| to.import(on(node, "web")).unwrap());
    let refused = (0..50).find_map(|node| to.import(on(node, &format!("s{node}"))).err());
    assert!(refused.unwrap().ends_with("would exceed 10000 bytes"));
    to.import(list(&["db"])).unwrap();
    to.import(on(0, "db")).unwrap();
}
