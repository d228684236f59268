//! Conditions of queries on nodes and services.

use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    catalog::HealthFilterType,
    check::HealthCheck,
    conditions::{has_tags, remove_unhealthy, satisfies},
    health::CheckServiceNode,
    node::Node,
};

fn with(name: &str, states: &[&'static str]) -> CheckServiceNode {
    let node = Node { node: name.into(), ..Node::default() };
    let check =
        |status: &&'static str| Shared::from(HealthCheck { status: (*status).into(), ..HealthCheck::default() });
    let checks = (!states.is_empty()).then(|| states.iter().map(check).collect());
    CheckServiceNode { node: Some(Shared::from(node)), checks, ..CheckServiceNode::default() }
}

#[test]
fn the_last_instance_takes_the_place_of_a_removed_one() {
    let all = || {
        Some(vec![
            with("critical", &["passing", "critical"]),
            with("passing", &["passing"]),
            with("warning", &["warning"]),
            with("odd", &["purple"]),
            with("none", &[]),
        ])
    };
    let left = |wanted| {
        let mut nodes = all();
        remove_unhealthy(&mut nodes, wanted);
        let names = nodes.iter().flatten().flat_map(|one| &one.node).map(|node| node.node.to_string());
        names.collect::<Vec<_>>()
    };
    assert_eq!(left(HealthFilterType::INCLUDE_ALL), ["critical", "passing", "warning", "odd", "none"]);
    assert_eq!(left(HealthFilterType::EXCLUDE_CRITICAL), ["none", "passing", "warning", "odd"]);
    assert_eq!(left(HealthFilterType::INCLUDE_ONLY_PASSING), ["none", "passing"]);
    assert_eq!(left(HealthFilterType(7)).len(), 5, "what nobody knows leaves out nobody");
    let mut nothing = None;
    remove_unhealthy(&mut nothing, HealthFilterType::INCLUDE_ONLY_PASSING);
    assert_eq!(nothing, None, "nil stays nil");
}

#[test]
fn tags_are_compared_without_case_and_metadata_with_it() {
    let tags = Some(vec!["Primary".into(), "v1".into()]);
    assert!(has_tags(&tags, &["primary".into(), "V1".into()]) && has_tags(&tags, &[]) && has_tags(&None, &[]));
    assert!(!has_tags(&tags, &["primary".into(), "v2".into()]) && !has_tags(&None, &["v1".into()]));
    let meta = Some(BTreeMap::from([("zone".into(), "a".into()), ("rack".into(), "7".into())]));
    assert!(satisfies(&meta, &BTreeMap::from([("zone".into(), "a".into())])) && satisfies(&None, &BTreeMap::new()));
    assert!(!satisfies(&meta, &BTreeMap::from([("zone".into(), "A".into())])));
    assert!(!satisfies(&None, &BTreeMap::from([("zone".into(), GoStr::EMPTY)])));
}
