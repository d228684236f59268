use proconsul_proto::pbpeering::PeeringState;
use proptest::{collection::vec, prelude::*, sample::select};

use super::*;
use crate::{addresses, removal};

fn gateway() -> Value {
    json!({"Kind": "mesh-gateway", "ID": "g", "Service": "g", "Port": 443, "TaggedAddresses": {"wan": {"Address": "fd::1"}}})
}

#[test]
fn a_peer_sees_the_worst_check_and_gets_only_what_changes_for_it() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    from.register("n", &service("web"), &[("a", "passing"), ("b", "warning")]);
    from.register("m", &service("hidden"), &[]);
    from.register("s", &service("consul"), &[]);
    from.export(&["web", "consul", "Consul"]);
    assert_eq!(from.send(&mut to)[0], "exported-service-list");
    assert_eq!(to.summary(), ["n web/i i:overall-check=warning"]);
    from.register("n", &service("web"), &[("a", "warning")]);
    assert!(from.send(&mut to).is_empty());
    from.register("n", &service("web"), &[("_node_maintenance", "critical")]);
    assert_eq!(from.send(&mut to), ["web"]);
    assert_eq!(to.summary(), ["n web/i i:overall-check=maintenance"]);
    from.export(&["hidden"]);
    from.send(&mut to);
    assert_eq!(to.summary(), ["m hidden/i"]);
}

#[test]
fn gateways_stand_in_for_the_proxies_of_a_chain() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    from.register("n", &gateway(), &[]);
    from.configure(&json!({"Kind": "service-resolver", "Name": "old", "Redirect": {"Service": "new one"}}));
    from.configure(&json!({"Kind": "service-resolver", "Name": "servers", "Redirect": {"Service": "consul"}}));
    from.export(&["*"]);
    from.send(&mut to);
    assert_eq!(to.summary(), ["n old-sidecar-proxy/old-sidecar-proxy-instance-0"]);
    let proxy = to.imported().remove(0).service.unwrap();
    let identities = ["ns/default/dc/dc1/svc/old", "gateway/mesh/dc/dc1", "ns/default/dc/dc1/svc/new%20one"];
    let identities = identities.map(|path| format!("spiffe://own.consul/{path}"));
    let meta =
        json!({"SNI": ["old.default.default.other.external.own.consul"], "SpiffeID": identities, "Protocol": "tcp"});
    assert_eq!((proxy.port, &proxy.connect.peer_meta), (443, &typed(&meta)));
    from.register("m", &service("web"), &[]);
    from.send(&mut to);
    assert_eq!(to.imported().len(), 2, "a new list does not cost the chain its proxies");
}

#[test]
fn busy_services_do_not_starve_the_others() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    from.export(&["*"]);
    for status in ["passing", "warning", "critical", "passing"] {
        (0..100).for_each(|it| from.register(&format!("n{it}"), &service(&format!("s{it}")), &[("c", status)]));
        assert_eq!(from.send(&mut to).len(), 64);
    }
    assert_eq!(to.imported().len(), 100);
}

#[test]
fn peers_dial_living_servers_or_gateways() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    let server = |meta| json!({"ID": "consul", "Service": "consul", "Meta": meta});
    from.register("a", &server(json!({"grpc_port": "1", "grpc_tls_port": "2"})), &[]);
    from.register("b", &server(json!({"grpc_port": "3"})), &[("serfHealth", "critical")]);
    assert_eq!(addresses::own(&from.tables).unwrap(), ["10.0.0.1:2", "10.0.0.1:3"]);
    from.send(&mut to);
    assert_eq!(to.peering().peer_server_addresses, ["10.0.0.1:2"]);
    from.configure(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
    assert_eq!(addresses::own(&from.tables), Err(addresses::Unreachable::NoGateway));
    assert!(from.send(&mut to).is_empty());
    from.register("g", &gateway(), &[]);
    from.send(&mut to);
    assert_eq!(to.peering().peer_server_addresses, ["[fd::1]:443"]);
    assert_eq!(addresses::to_dial(&from.tables, &from.peering()), ["10.0.0.1:443", "a:1"]);
}

#[test]
fn a_removal_spares_the_own_nodes_and_the_record_of_a_terminated_peering() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    (0..200).for_each(|it| from.register(&format!("n{it}"), &service("web"), &[]));
    to.register("n0", &service("web"), &[]);
    from.export(&["web"]);
    from.send(&mut to);
    let planned = |of: &Cluster, peering: &Peering| removal(&of.tables, peering, &"dc1".into());
    assert!(planned(&to, &to.peering()).is_empty());
    to.apply(&entry::terminate(ID.into()));
    planned(&to, &to.peering()).iter().for_each(|entry| to.apply(entry));
    assert!(to.summary().is_empty() && to.tables.has_node(Peer::LOCAL, b"n0"));
    assert_eq!(to.peering().state(), PeeringState::Terminated);
    assert!(planned(&to, &Peering { name: "~".into(), ..Peering::clone(&to.peering()) }).is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_history_ends_as_a_first_export_does_and_a_resync_writes_nothing(
        steps in vec((0..10, select(&["n", "m"][..]), select(&["a", "b"][..]), any::<bool>()), 1..40),
    ) {
        let (mut from, mut to, mut fresh) = (Cluster::new(), Cluster::new(), Cluster::new());
        from.export(&["*"]);
        for (step, node, name, flag) in steps {
            let without = |field: &str, id: &str| Entry::Deregister(typed(&json!({"Node": node, field: id})));
            match step {
                0 => from.register(node, &service(name), &[("c", if flag { "passing" } else { "critical" })]),
                1 => from.register(node, &json!({"ID": "j", "Service": name, "Connect": {"Native": flag}}), &[]),
                2 => from.register(node, &gateway(), &[]),
                3 => from.apply(&without("ServiceID", if flag { "i" } else { "g" })),
                4 => from.apply(&without("CheckID", if flag { "c" } else { "" })),
                5 => from.export(&[if flag { "*" } else { name }]),
                6 => from.reconnect(),
                _ => drop(from.send(&mut to)),
            }
        }
        from.send(&mut to);
        let index = to.index;
        for peer in [&mut fresh, &mut to] {
            from.reconnect();
            from.send(peer);
        }
        prop_assert_eq!((to.summary(), to.index), (fresh.summary(), index));
    }
}

#[test]
fn an_export_in_another_letter_case_removes_no_proxies() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    from.register("n", &gateway(), &[]);
    from.configure(&json!({"Kind": "service-resolver", "Name": "web"}));
    for names in [&["web"][..], &["web", "Web"], &["web"]] {
        from.export(names);
        from.send(&mut to);
        assert_eq!(to.summary(), ["n web-sidecar-proxy/web-sidecar-proxy-instance-0"], "{names:?}");
    }
}

#[test]
fn named_ports_reach_the_peer_and_so_does_a_change_of_them() {
    let (mut from, mut to) = (Cluster::new(), Cluster::new());
    from.export(&["web"]);
    for number in [8080, 8081] {
        let ports = json!([{"Name": "metrics", "Port": 9090}, {"Name": "http", "Port": number, "Default": true}]);
        from.register("n", &json!({"ID": "i", "Service": "web", "Ports": ports}), &[]);
        from.send(&mut to);
        let imported = to.imported().remove(0).service.unwrap();
        assert_eq!((imported.ports().len(), imported.default_port()), (2, number));
    }
}
