//! Tests that a `ServiceHealth` view gives the same results as the state store gives for the RPC method `Health.ServiceNodes`.
use std::collections::BTreeMap;

use proconsul_convert::Mirror;
use proconsul_msgpack::GoStr;
use proconsul_proto::{
    pbservice,
    pbsubscribe::{CatalogOp, Event, EventBatch, ServiceHealthUpdate, event::Payload},
};
use proconsul_state::{Entry, Peer, Store, WatchSet};
use proconsul_stream::{Events, View as Core};
use proconsul_structs::{
    catalog::{HealthFilterType, RegisterRequest, ServiceSpecificRequest},
    check::HealthCheck,
    config_entry::{ConfigEntryOp, ConfigEntryRequest, LinkedService, TerminatingGateway},
    health::CheckServiceNode,
    query::QuerySource,
    service::{NodeService, ServiceConnect, ServiceKind},
};

use super::super::{update::decode, *};

/// An instance with a check of its own.
fn instance(node: &str, id: &str, tag: &str, status: &'static str) -> RegisterRequest {
    let check =
        HealthCheck { check_id: id.into(), status: status.into(), service_id: id.into(), ..HealthCheck::default() };
    RegisterRequest {
        node: node.into(),
        address: "10.0.0.1".into(),
        node_meta: Some(BTreeMap::from([("zone".into(), tag.to_lowercase().into())])),
        service: Some(NodeService {
            id: id.into(),
            service: "web".into(),
            port: 80,
            tags: Some(vec![tag.into()]),
            connect: ServiceConnect { native: true, ..ServiceConnect::default() },
            ..NodeService::default()
        }),
        check: Some(check),
        ..RegisterRequest::default()
    }
}

/// A store with instances whose order depends on letter case, and on what separates a name from an id.
fn store() -> Store {
    let store = Store::new();
    let instances = [
        ("b", "web", "A", "passing"),
        ("A", "web-2", "a", "critical"),
        ("a-1", "Web", "b", "passing"),
        ("a", "web", "A", "warning"),
        ("a", "WEB-10", "b", "passing"),
        ("C", "x", "a", "critical"),
        ("c-0", "x", "a", "passing"),
    ];
    for (at, (node, id, tag, status)) in instances.into_iter().enumerate() {
        let mut request = instance(node, id, tag, status);
        request.checks = request.check.take().map(|check| vec![HealthCheck { node: node.into(), ..check }]);
        store.apply(at as u64 + 2, &Entry::Register(Box::new(request)));
    }
    store
}

fn event(one: &CheckServiceNode, op: CatalogOp, index: u64) -> Event {
    let message: pbservice::CheckServiceNode = one.to_proto().expect("it is plain text");
    let update = ServiceHealthUpdate { op: op.into(), check_service_node: Some(message) };
    Event { index, payload: Some(Payload::ServiceHealth(update)) }
}

/// The view of these instances, which arrive in the opposite order.
fn viewed(topic: &ServiceHealth, instances: &[CheckServiceNode]) -> Vec<CheckServiceNode> {
    let mut view = Core::new(topic.fold().expect("a good filter"));
    for one in instances.iter().rev() {
        view.receive(&decode(event(one, CatalogOp::Register, 9))).expect("it fits");
    }
    view.receive(&Message::<Updates>::EndOfSnapshot { index: 9 }).expect("it fits");
    view.newer_than(0).expect("it is complete").value.to_vec()
}

/// Returns an instance after a round trip through protobuf, which does not distinguish nil from empty.
fn through_message(one: &CheckServiceNode) -> CheckServiceNode {
    let message: pbservice::CheckServiceNode = one.to_proto().expect("it is plain text");
    Mirror::from_proto(message).expect("it was converted above")
}

fn names(instances: &[CheckServiceNode]) -> Vec<String> {
    let name = |one: &CheckServiceNode| {
        let (node, service) = (one.node.as_ref().expect("a node"), one.service.as_ref().expect("a service"));
        format!("{}/{}", node.node, service.id)
    };
    instances.iter().map(name).collect()
}

#[test]
fn the_order_is_that_of_the_store() {
    let (_, answer) = store().snapshot().check_service_nodes(Peer::LOCAL, b"web", &mut WatchSet::new());
    assert_eq!(answer.len(), 7);
    let expected: Vec<_> = answer.iter().map(through_message).collect();
    assert_eq!(viewed(&ServiceHealth::new("web"), &answer), expected);
}

#[test]
fn gateways_follow_what_the_mesh_reaches_otherwise() {
    let store = store();
    for (at, (node, gateway)) in [("a", "gate-2"), ("b", "Gate-1"), ("a", "gate-1")].into_iter().enumerate() {
        let mut request = instance(node, &format!("{gateway}-{at}"), "a", "passing");
        let service = request.service.as_mut().expect("it has one");
        (service.service, service.kind) = (gateway.into(), ServiceKind::TerminatingGateway);
        service.connect = ServiceConnect::default();
        request.check = None;
        store.apply(at as u64 + 20, &Entry::Register(Box::new(request)));
    }
    for (at, gateway) in ["gate-2", "gate-1"].into_iter().enumerate() {
        let services = Some(vec![LinkedService { name: "web".into(), ..LinkedService::default() }]);
        let entry = TerminatingGateway { name: gateway.into(), services, ..TerminatingGateway::default() }.into();
        let request = ConfigEntryRequest {
            op: ConfigEntryOp::Upsert,
            datacenter: GoStr::EMPTY,
            entry,
            write_request: Default::default(),
        };
        store.apply(at as u64 + 30, &Entry::ConfigEntry(Box::new(request)));
    }
    let (_, answer) = store.snapshot().check_connect_service_nodes(Peer::LOCAL, b"web", &mut WatchSet::new());
    assert_eq!(answer.len(), 10);
    let mesh = ServiceHealth { connect: true, ..ServiceHealth::new("web") };
    assert_eq!(names(&viewed(&mesh, &answer)), names(&answer));
}

#[test]
fn conditions_are_those_of_the_query() {
    let (_, all) = store().snapshot().check_service_nodes(Peer::LOCAL, b"web", &mut WatchSet::new());
    let check = |topic: ServiceHealth, expected: &[&str]| {
        assert_eq!(names(&viewed(&topic, &all)), expected, "{topic:?}");
    };
    let web = || ServiceHealth::new("web");
    check(ServiceHealth { tags: vec!["B".into()], ..web() }, &["a/WEB-10", "a-1/Web"]);
    check(ServiceHealth { filter: "Service.ID == x and Checks.Status == passing".into(), ..web() }, &["c-0/x"]);
    let node_meta = BTreeMap::from([("zone".into(), "b".into())]);
    check(ServiceHealth { node_meta, ..web() }, &["a/web", "a/WEB-10", "a/web-2", "a-1/Web"]);
    // As on the server, an instance that is removed is replaced by the last instance.
    let healthy = ["a/web", "a/WEB-10", "c-0/x", "a-1/Web", "b/web"];
    check(ServiceHealth { health: HealthFilterType::EXCLUDE_CRITICAL, ..web() }, &healthy);
}

#[test]
fn an_instance_goes_by_its_names_in_any_case_and_one_that_matches_no_longer_too() {
    let (_, all) = store().snapshot().check_service_nodes(Peer::LOCAL, b"web", &mut WatchSet::new());
    let mut fold = ServiceHealth { filter: "Service.Port == 80".into(), ..ServiceHealth::new("web") }.fold().unwrap();
    let mut apply = |event: Event| {
        let Message::Batch(batch) = decode(event) else { panic!("it is a batch") };
        batch.events().for_each(|(_, update)| fold.apply(update).expect("it fits"));
        names(&fold.output())
    };
    let [one, other, ..] = &all[..] else { panic!("there are seven") };
    let events = vec![event(one, CatalogOp::Register, 9), event(other, CatalogOp::Register, 9)];
    assert_eq!(apply(Event { index: 9, payload: Some(Payload::EventBatch(EventBatch { events })) }).len(), 2);

    // Consul sends nothing but the name of a node that is gone.
    let mut gone = event(one, CatalogOp::Deregister, 10);
    if let Some(Payload::ServiceHealth(update)) = &mut gone.payload {
        let node = update.check_service_node.as_mut().and_then(|one| one.node.as_mut()).expect("it has one");
        *node = pbservice::Node { node: node.node.to_uppercase(), ..Default::default() };
    }
    assert_eq!(apply(gone), names(std::slice::from_ref(other)));

    let mut moved = event(other, CatalogOp::Register, 11);
    if let Some(Payload::ServiceHealth(update)) = &mut moved.payload {
        update.check_service_node.as_mut().and_then(|one| one.service.as_mut()).expect("it has one").port = 81;
    }
    assert_eq!(apply(moved), [""; 0]);
}

#[test]
fn a_request_that_events_cannot_answer_has_no_view() {
    let request = || ServiceSpecificRequest { service_name: "web".into(), ..ServiceSpecificRequest::default() };
    assert_eq!(ServiceHealth::of(&request()), Some(ServiceHealth::new("web")));
    let tagged = ServiceSpecificRequest { tag_filter: true, service_tags: Some(vec!["a".into()]), ..request() };
    assert_eq!(ServiceHealth::of(&tagged).map(|topic| topic.tags), Some(vec!["a".into()]));
    for request in [
        ServiceSpecificRequest { ingress: true, ..request() },
        ServiceSpecificRequest { merge_central_config: true, ..request() },
        ServiceSpecificRequest { sameness_group: "g".into(), ..request() },
        ServiceSpecificRequest { source: QuerySource { node: "n".into(), ..QuerySource::default() }, ..request() },
    ] {
        assert_eq!(ServiceHealth::of(&request), None);
    }
}
