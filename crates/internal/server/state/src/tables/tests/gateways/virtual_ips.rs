//! Virtual IPs in a cluster: when they are first assigned, and which ones a terminating gateway keeps.

use super::*;
use crate::snapshot::tests::{restored, saved};
use crate::{Snapshot, Store};
use proconsul_structs::connect_ca::{CaOp, CaRequest, CaRoot};
use proconsul_structs::raft::IndexEntry;

fn autopilot() -> Entry {
    Entry::Autopilot(Box::default())
}

fn roots() -> Entry {
    let root = CaRoot { id: text("root"), active: true, ..CaRoot::default() };
    Entry::ConnectCa(Box::new(CaRequest { op: CaOp::SetRoots, roots: Some(vec![root.into()]), ..Default::default() }))
}

fn flags() -> [Entry; 2] {
    Tables::new().missing_virtual_ip_flags().try_into().unwrap()
}

fn after(entries: impl IntoIterator<Item = Entry>) -> World {
    let mut world = World::default();
    for entry in entries {
        world.done(&entry);
    }
    world
}

/// Last byte of each name's address; 0 without one.
fn addresses<const N: usize>(tables: &Tables, names: [&str; N]) -> [u8; N] {
    names.map(|name| tables.virtual_ip(Peer::LOCAL, name.as_bytes()).map_or(0, |address| address.octets()[3]))
}

fn restarted(world: &World) -> World {
    let snapshot = Snapshot { index: world.index, tables: world.tables.clone() };
    World { index: world.index, tables: restored(&saved(&snapshot)).unwrap().tables }
}

#[test]
fn a_log_of_consul_assigns_no_address_before_its_flag() {
    let [services, gateways] = flags();
    let mut world = after([autopilot(), upsert(speaking("early", "http")), proxy_for("early"), roots()]);
    let (_, proxies) = world.tables.service_nodes(Peer::LOCAL, b"early-proxy", &mut WatchSet::off());
    assert!(proxies[0].service_tagged_addresses.iter().flatten().next().is_none());
    for entry in [services, upsert(terminating("gw", &["behind"])), proxy_for("web"), gateways] {
        world = restarted(&world);
        world.done(&entry);
    }
    world.done(&upsert(terminating("other", &["late"])));
    assert_eq!(addresses(&world.tables, ["early", "behind", "web", "late"]), [0, 0, 1, 2]);
    assert!(world.tables.missing_virtual_ip_flags().is_empty());
}

#[test]
fn a_log_of_the_first_release_keeps_the_addresses_that_it_assigned_before_the_flags() {
    let [services, gateways] = flags();
    let behind = upsert(terminating("gw", &["behind"]));
    let world =
        after([proxy_for("a"), autopilot(), proxy_for("b"), services, behind, gateways, roots(), proxy_for("c")]);
    assert_eq!(addresses(&world.tables, ["a", "b", "behind", "c"]), [1, 2, 3, 4]);
}

#[test]
fn an_unreplicated_log_needs_no_flags() {
    let store = Store::new();
    for (index, entry) in (1..).zip([autopilot(), roots(), upsert(terminating("gw", &["behind"])), proxy_for("web")]) {
        store.apply_unreplicated(index, &entry);
    }
    assert_eq!(addresses(&store.snapshot(), ["behind", "web"]), [1, 2]);
}

/// Histories after which Consul's links differ from the derived ones, and whether `web` then keeps its address.
fn histories() -> [(Vec<Entry>, bool); 5] {
    let renamed = register(with_service(node("n"), NodeService { service: text("other"), ..service("web") }));
    let (any, settings) = (|| upsert(terminating("gw", &["*"])), || upsert(speaking("web", "tcp")));
    let named = || upsert(terminating("gw", &["*", "web"]));
    [
        (vec![any(), settings(), instance("web"), renamed], true),
        (vec![any(), upsert(destination("web")), settings()], true),
        (vec![named(), settings(), instance("web"), deregister("n", "web", "")], false),
        (vec![named(), upsert(destination("web")), remove(destination("web")), settings()], false),
        // The link of a gateway that is gone claims nothing.
        (vec![any(), upsert(destination("web")), settings(), remove(terminating("gw", &[]))], false),
    ]
}

#[test]
fn an_address_is_freed_by_consuls_links_of_a_wildcard_also_after_a_restart() {
    for (number, (history, is_kept)) in histories().into_iter().enumerate() {
        let world = after(flags().into_iter().chain(history));
        for mut world in [restarted(&world), world] {
            world.done(&remove(speaking("web", "tcp")));
            assert_eq!(world.tables.virtual_ip(Peer::LOCAL, b"web").is_some(), is_kept, "history {number}");
        }
    }
}

#[test]
fn an_instance_that_became_native_leaves_its_address_behind() {
    let history = [upsert(terminating("gw", &["*"])), instance("web"), native("web"), deregister("n", "web", "")];
    assert_eq!(addresses(&after(flags().into_iter().chain(history)).tables, ["*", "web"]), [1, 2]);
}

#[test]
fn a_name_that_an_entry_spells_differently_loses_its_address() {
    let history = [upsert(terminating("gw", &["web"])), upsert(terminating("gw", &["Web"]))];
    assert_eq!(addresses(&after(flags().into_iter().chain(history)).tables, ["web"]), [0]);
}

#[test]
fn outdated_claims_in_a_snapshot_of_consul_are_dropped() {
    let [(history, _), ..] = histories();
    let world = after(flags().into_iter().chain(history));
    let records: Vec<_> = world.tables.saved_gateway_claims();
    assert_eq!(records.len(), 1);
    let mut tables = world.tables.clone();
    tables.restore_index(&IndexEntry { key: records[0].clone().into(), value: world.index - 1 });
    tables.restore_gateway_claims();
    assert!(tables.saved_indexes().keys().all(|name| !records.contains(name)));
}

#[test]
fn a_name_with_an_address_is_found_in_every_peer() {
    let imported = |peer: &str, name: &str| {
        let Entry::Register(request) = native(name) else { unreachable!() };
        register(RegisterRequest { peer_name: text(peer), ..*request })
    };
    let world =
        after([("", "a"), ("", "z"), ("p", "b"), ("p\0", "c"), ("pp", "d")].map(|(peer, name)| imported(peer, name)));
    for (name, has) in [("a", true), ("b", true), ("c", true), ("d", true), ("D", false), ("e", false)] {
        assert_eq!(world.tables.has_virtual_ip_in_any_peer(&text(name)), has, "{name}");
    }
}

#[test]
fn a_cluster_keeps_an_instance_whose_check_spells_its_id_differently() {
    let history = || [instance("web"), register(with_check(node("n"), "c", "WEB", "passing"))];
    let mut world = after([autopilot()].into_iter().chain(history()));
    assert_eq!(world.refused(&deregister("n", "web", "")), "Missing service registration");
    world.clone().done(&deregister("n", "", ""));
    world.done(&deregister("n", "", "c"));
    world.done(&deregister("n", "web", ""));
    after(history()).done(&deregister("n", "web", ""));
}

/// Applies what the leader appends for stale proxies, and returns the number of those entries.
fn refresh(world: &mut World) -> usize {
    let stale = world.tables.proxies_with_stale_virtual_ip();
    let entries: Vec<_> = stale.iter().filter_map(|proxy| world.tables.virtual_ip_refresh(proxy)).collect();
    for entry in &entries {
        world.apply(&Entry::decode(&entry.encode().unwrap()).unwrap());
    }
    entries.len()
}

/// Last byte of the virtual IP that each proxy of a name shows.
fn shown(world: &World, peer: &str, name: &str) -> Vec<u8> {
    let proxies = world.tables.services.reached(Peer::named(&text(peer)), name.as_bytes());
    let tagged =
        proxies.map(|proxy| proxy.service().tagged_addresses.unwrap()[&text("consul-virtual")].address.to_string());
    tagged.map(|address| address.parse::<std::net::Ipv4Addr>().unwrap().octets()[3]).collect()
}

#[test]
fn a_proxy_that_outlasts_its_service_gets_an_address_of_its_own() {
    for peer in ["", "p"] {
        let on = |host: &str, entry| match entry {
            Entry::Register(it) => register(RegisterRequest { peer_name: text(peer), node: text(host), ..*it }),
            Entry::Deregister(mut it) => {
                it.peer_name = text(peer);
                Entry::Deregister(it)
            }
            other => other,
        };
        let outlast = [proxy_for("web"), instance("web"), deregister("n", "web", "")].map(|entry| on("n", entry));
        let cases = [
            (vec![], vec![1], 1),
            (vec![on("n", proxy_for("db"))], vec![2], 1),
            (vec![on("n", proxy_for("db")), on("m", proxy_for("web"))], vec![2, 2], 1),
            (vec![on("m", proxy_for("web"))], vec![1, 1], 0),
            (vec![on("n", deregister("n", "web-proxy", ""))], vec![], 0),
        ];
        for (then, addresses, entries) in cases {
            let world = after(flags().into_iter().chain(outlast.clone()).chain(then));
            for mut world in [restarted(&world), world] {
                assert_eq!([refresh(&mut world), refresh(&mut world)], [entries, 0], "{addresses:?}");
                assert_eq!(shown(&world, peer, "web"), addresses);
                let assigned = world.tables.virtual_ip(Peer::named(&text(peer)), b"web");
                assert_eq!(assigned.map(|address| address.octets()[3]), addresses.first().copied());
            }
        }
    }
}

#[test]
fn a_repair_ahead_of_the_next_service_gives_the_address_back_also_after_a_removal_in_flight() {
    let removals = [deregister("n", "web", ""), deregister("n", "web-proxy", "")].map(std::sync::Arc::new);
    for (applied, in_flight, db) in [(0, 0, 2), (1, 1, 2), (0, 1, 2), (1, 2, 1), (2, 2, 1)] {
        let mut world = after(flags().into_iter().chain([proxy_for("web"), instance("web")]));
        assert!(
            world.tables.may_take_virtual_ip(&proxy_for("db")) && !world.tables.may_take_virtual_ip(&proxy_for("web"))
        );
        removals[..applied].iter().for_each(|removal| drop(world.apply(removal)));
        let repair = world.tables.virtual_ip_repair(&removals[applied..in_flight]);
        assert_eq!(repair.is_some(), in_flight == 1, "{applied} {in_flight}");
        for entry in removals[applied..in_flight].iter().map(|removal| &**removal).chain(&repair) {
            world.apply(entry);
        }
        world.apply(&proxy_for("db"));
        assert_eq!(shown(&world, "", "db"), [db], "{applied} {in_flight}");
        assert_eq!(refresh(&mut world), 0);
    }
}

#[test]
fn a_refresh_does_not_bring_a_deregistered_proxy_back() {
    let mut world = after(flags().into_iter().chain([proxy_for("web"), instance("web"), deregister("n", "web", "")]));
    let [proxy] = &world.tables.proxies_with_stale_virtual_ip()[..] else { panic!("one proxy is stale") };
    let proposed = world.tables.virtual_ip_refresh(proxy).unwrap();
    world.done(&deregister("n", "web-proxy", ""));
    assert!(world.tables.virtual_ip_refresh(proxy).is_none());
    world.apply(&proposed);
    assert_eq!((shown(&world, "", "web"), addresses(&world.tables, ["web"])), (vec![], [0]));
}
