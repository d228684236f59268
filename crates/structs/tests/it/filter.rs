//! The fields that filter expressions can select.

use proconsul_bexpr::{Kind, Selectable};
use proconsul_structs::{
    check::HealthCheck,
    filter::Consul,
    node::Node,
    service::{NodeService, ServiceNode},
};

/// Lists the selectable fields of a kind, in the format of `filter_fields.txt`.
fn describe(row: &str, path: &str, kind: &Kind, out: &mut Vec<String>) {
    let word = match kind {
        Kind::Str => "str",
        Kind::Int(64) => "int",
        Kind::Bool => "bool",
        Kind::Map(_) => "map",
        Kind::List(of) if of.is_primitive() => "texts",
        Kind::List(_) => "list",
        Kind::Struct(_) => "struct",
        other => panic!("no field of Consul's is {other:?}"),
    };
    if !path.is_empty() {
        out.push(format!("{row} {path} {word}"));
    }
    let below = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    match kind {
        Kind::Map(of) => describe(row, &below("*"), of, out),
        Kind::Struct(fields) | Kind::List(Kind::Struct(fields)) => {
            fields.iter().for_each(|field| describe(row, &below(field.name), &field.kind, out));
        }
        _ => {}
    }
}

#[test]
fn the_fields_are_those_that_consul_lets_select() {
    let mut ours = Vec::new();
    describe("Node", "", &<Node as Selectable<Consul>>::KIND, &mut ours);
    describe("ServiceNode", "", &<ServiceNode as Selectable<Consul>>::KIND, &mut ours);
    describe("NodeService", "", &<NodeService as Selectable<Consul>>::KIND, &mut ours);
    describe("HealthCheck", "", &<HealthCheck as Selectable<Consul>>::KIND, &mut ours);
    for (name, kind) in [("Node", "struct"), ("Service", "struct"), ("Checks", "list")] {
        ours.push(format!("CheckServiceNode {name} {kind}"));
    }
    ours.sort();
    let mut recorded: Vec<&str> =
        include_str!("filter_fields.txt").lines().filter(|line| !line.starts_with('#')).collect();
    recorded.sort_unstable();
    assert!(recorded.len() > 80);
    assert_eq!(ours, recorded);
}
