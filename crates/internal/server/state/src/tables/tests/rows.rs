//! Compact rows return what was registered, however much they share.

use proconsul_structs::check::HealthCheckDefinition;
use proconsul_structs::proxy::ConnectProxyConfig;
use proconsul_structs::service::{ServiceAddress, Weights};

use super::*;

#[test]
fn rows_that_differ_in_one_field_are_each_built_as_they_were_registered() {
    let changes: &[fn(&mut NodeService, &mut HealthCheck)] = &[
        |_, _| {},
        |service, _| service.tags = Some(Vec::new()),
        |service, _| service.tags = Some(vec![GoStr::EMPTY]),
        |service, _| service.meta = Some([].into()),
        |service, _| service.meta = Some([(text("key"), GoStr::EMPTY)].into()),
        |service, _| service.tagged_addresses = Some([].into()),
        |service, _| {
            let address = |port| ServiceAddress { address: text("::1"), port };
            service.tagged_addresses = Some([(GoStr::EMPTY, address(0)), (text("wan"), address(-1))].into());
        },
        |service, _| (service.address, service.port, service.socket_path) = (text("a"), 256, text("path")),
        |service, _| {
            let destination_service_id = text("id");
            service.proxy = ConnectProxyConfig { destination_service_id, local_service_port: 7, ..Default::default() };
        },
        |_, check| (check.name, check.notes, check.exposed_port) = (text("name"), text("notes"), 9),
        |_, check| check.output = "x".repeat(128).into(),
        |_, check| check.output = "x".repeat(129).into(),
        |_, check| check.output = "y".repeat(129).into(),
        |_, check| {
            let [http, tcp, udp, grpc, h2ping, alias_service, body] = ["1", "2", "3", "4", "5", "6", "7"].map(text);
            check.definition =
                HealthCheckDefinition { http, tcp, udp, grpc, h2ping, alias_service, body, ..Default::default() };
        },
    ];
    let mut world = World::default();
    for (number, change) in changes.iter().enumerate() {
        let name = format!("node-{number}");
        let mut service = NodeService { weights: Some(Weights { passing: 1, warning: 1 }), ..service("web") };
        let mut check = with_check(node(&name), "check", "web", "passing").check.expect("it has one");
        change(&mut service, &mut check);
        let request = RegisterRequest { check: Some(check.clone()), ..with_service(node(&name), service.clone()) };
        let index = world.done(&register(request));
        service.raft_index = RaftIndex { create_index: index, modify_index: index };
        (check.raft_index, check.service_name) = (service.raft_index, text("web"));
        check.service_tags = service.tags.clone();
        let found =
            world.tables.node_with_all(Peer::LOCAL, name.as_bytes(), &mut WatchSet::off()).1.expect("it is there");
        assert_eq!((found.services, found.checks), (vec![service.into()], vec![check.into()]), "change {number}");
    }
}

#[test]
fn an_instance_is_found_by_each_of_its_addresses_and_by_no_other_text() {
    let tagged = [("lan", "10.0.0.2"), ("wan", "10.0.0.3")]
        .map(|(name, address)| (text(name), ServiceAddress { address: text(address), port: i64::from(b'p') }));
    let instance = NodeService { address: text("10.0.0.1"), tagged_addresses: Some(tagged.into()), ..service("web") };
    let mut world = World::default();
    world.done(&register(with_service(node("n"), instance)));
    let found = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "lan", "wan", "p", "web", ""]
        .map(|address| world.tables.service_address_nodes(Peer::LOCAL, &text(address), &mut WatchSet::off()).1.len());
    assert_eq!(found, [1, 1, 1, 0, 0, 0, 0, 0]);
}

#[test]
fn the_tags_of_a_service_are_merged_again_only_after_its_own_change() {
    let tagged = |on, name, tags: &[&str]| {
        let tags = Some(tags.iter().copied().map(text).collect());
        register(with_service(node(on), NodeService { tags, ..service(name) }))
    };
    let mut world = World::default();
    world.done(&tagged("n1", "db", &["primary"]));
    let first = |world: &World| world.tables.service_tags(Peer::LOCAL).next().map(std::ptr::from_ref);
    let (_held, of_db) = (world.clone(), first(&world));
    for entry in [
        tagged("n2", "web", &["v2", "blue"]),
        tagged("n1", "web", &["v1", "blue"]),
        tagged("n3", "Web", &["v3"]),
        tagged("n2", "web", &[]),
        deregister("n1", "web", ""),
        deregister("n3", "", ""),
    ] {
        world.done(&entry);
        let scanned = tags_by_name(&world.tables.services(Peer::LOCAL, &mut WatchSet::off()).1);
        assert_eq!(scanned, world.tables.service_tags(Peer::LOCAL).cloned().collect());
        assert_eq!(first(&world), of_db);
    }
}

#[test]
fn the_instances_of_a_list_share_the_checks_of_their_node() {
    let mut world = World::default();
    for name in ["db", "web"] {
        world.done(&register(with_check(with_service(node("n"), service(name)), "disk", "", "passing")));
    }
    let (_, found) = world.tables.service_dump(Peer::LOCAL, &mut WatchSet::off());
    let checks: Vec<_> = found.iter().flat_map(|one| one.checks.iter().flatten()).collect();
    assert!(matches!(checks[..], [one, other] if std::sync::Arc::ptr_eq(&one.0, &other.0)));
}
