//! Memory of the catalog. This binary has one test, because the allocator counts the whole process.
use std::alloc::System;

use proconsul_msgpack::GoStr;
use proconsul_state::{Entry, Outcome, Peer, Tables, WatchSet};
use proconsul_structs::{
    catalog::{DeregisterRequest, RegisterRequest},
    check::HealthCheck,
    proxy::Upstream,
    service::{NodeService, ServiceKind},
};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const NODES: usize = 200;
const SERVICES: usize = 40;
/// Half of them are sidecars.
const INSTANCES_PER_NODE: usize = 10;
/// Limit for an instance with two checks, and its share of its node, its service and all indexes.
const INSTANCE_BYTES_MAX: usize = 900;

fn node_name(node: usize) -> GoStr {
    format!("node-{node}").into()
}

fn registration(node: usize, position: usize) -> Entry {
    let name = |offset: usize| GoStr::from(format!("service-{}", (node * 5 + position / 2 + offset) % SERVICES));
    let mut service = NodeService {
        id: format!("{}-{node}-{position}", name(0)).into(),
        service: name(0),
        tags: Some(vec!["production".into(), "router.rule=Host(`shop.example.com`)".into()]),
        meta: Some([("team".into(), "checkout".into())].into()),
        address: format!("10.1.{node}.{position}").into(),
        port: 8000,
        ..NodeService::default()
    };
    if position % 2 == 1 {
        let upstream = |offset| Upstream { destination_name: name(offset), ..Upstream::default() };
        service.kind = ServiceKind::ConnectProxy;
        service.service = format!("{}-sidecar-proxy", name(0)).into();
        service.proxy.destination_service_name = name(0);
        service.proxy.destination_service_id = format!("{}-{node}-{}", name(0), position - 1).into();
        service.proxy.upstreams = Some((1..4).map(upstream).collect());
    }
    let check = |(number, output): (usize, String)| HealthCheck {
        node: node_name(node),
        check_id: format!("service:{}:{number}", service.id).into(),
        service_id: service.id.clone(),
        status: "passing".into(),
        output: output.into(),
        ..HealthCheck::default()
    };
    let outputs = [format!("TCP connect {}: Success", service.address), "a long page ".repeat(100)];
    Entry::Register(Box::new(RegisterRequest {
        node: node_name(node),
        address: format!("10.0.0.{node}").into(),
        checks: Some(outputs.into_iter().enumerate().map(check).collect()),
        service: Some(service),
        ..RegisterRequest::default()
    }))
}

#[test]
fn an_instance_is_small_also_after_reads_and_its_removal_frees_all_that_it_shared() {
    let (mut tables, mut index) = (Tables::new(), 0);
    let mut apply = |tables: &mut Tables, entry: Entry| {
        index += 1;
        assert!(matches!(tables.advance(index, &entry).outcome, Outcome::Nothing));
    };
    let region = Region::new(ALLOCATOR);
    let held = || region.change().bytes_allocated.saturating_sub(region.change().bytes_deallocated);
    for node in 0..NODES {
        (0..INSTANCES_PER_NODE).for_each(|position| apply(&mut tables, registration(node, position)));
    }
    let instances = NODES * INSTANCES_PER_NODE;
    assert_eq!(tables.service_dump(Peer::LOCAL, &mut WatchSet::off()).1.len(), instances);
    assert_eq!(tables.services(Peer::LOCAL, &mut WatchSet::off()).1.len(), instances);
    assert_eq!(tables.service_names(Peer::LOCAL, &mut WatchSet::off()).1.len(), 2 * SERVICES);
    let each = held() / instances;
    println!("{each} bytes for each instance");
    assert!(each <= INSTANCE_BYTES_MAX, "{each} bytes for each instance");

    let lookups = Region::new(ALLOCATOR);
    assert!((0..NODES).all(|_| tables.instance_count(Peer::LOCAL, b"node-7") == INSTANCES_PER_NODE));
    assert!(lookups.change().allocations < NODES, "a lookup allocates");

    for node in 0..NODES {
        let request = DeregisterRequest { node: node_name(node), ..DeregisterRequest::default() };
        apply(&mut tables, Entry::Deregister(Box::new(request)));
    }
    drop(tables);
    assert!(held() < 8192, "{} bytes are left", held());
}
