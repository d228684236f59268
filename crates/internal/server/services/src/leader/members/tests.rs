use std::net::Ipv4Addr;

use proconsul_state::Store;
use proconsul_structs::service::Weights;

use super::*;

const ID: &str = "7ab4c3c2-1d3f-4a0e-9a5e-0b1b6f0a2d11";

fn here() -> Here {
    Here { datacenter: "dc1".into(), node: "Leader".into() }
}

fn client(name: &str) -> Member {
    let tags = [("role", "node"), ("dc", "dc1"), ("id", ID), ("build", "1.21.4:3a5e1f2c"), ("vsn", "2")];
    Member {
        name: name.into(),
        address: Ipv4Addr::new(10, 0, 0, 7).into(),
        tags: tags.map(|(name, value)| (name.into(), value.into())).into(),
        status: Status::Alive,
        protocol: [1, 5, 2],
    }
}

fn server(name: &str) -> Member {
    let tags = [("role", "consul"), ("port", "8300"), ("raft_vsn", "3"), ("grpc_tls_port", "8503"), ("expect", "3")];
    tags.into_iter().fold(client(name), |member, (name, value)| with(member, name, value))
}

fn with(mut member: Member, tag: &str, value: &str) -> Member {
    member.tags.insert(tag.into(), value.into());
    member
}

fn without(mut member: Member, tag: &str) -> Member {
    member.tags.remove(tag);
    member
}

fn at(address: [u8; 4], member: Member) -> Member {
    Member { address: address.into(), ..member }
}

fn now(status: Status, member: Member) -> Member {
    Member { status, ..member }
}

/// Catalog in which these members were reconciled one after another.
fn catalog(members: &[Member]) -> Store {
    let store = Store::new();
    for (member, index) in members.iter().zip(1..) {
        let entry = reconcile(member, &store.snapshot(), &here()).expect("the member changes the catalog");
        store.apply(index, &entry);
    }
    store
}

fn map(pairs: &[(&str, &str)]) -> Option<BTreeMap<GoStr, GoStr>> {
    Some(pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
}

fn health(status: &str, output: &str) -> Option<HealthCheck> {
    Some(HealthCheck {
        node: "n".into(),
        check_id: "serfHealth".into(),
        name: "Serf Health Status".into(),
        status: status.into(),
        output: output.into(),
        ..HealthCheck::default()
    })
}

/// Registration of a client that joined.
fn joined() -> RegisterRequest {
    RegisterRequest {
        datacenter: "dc1".into(),
        id: ID.into(),
        node: "n".into(),
        address: "10.0.0.7".into(),
        node_meta: map(&[("consul-version", "1.21.4")]),
        check: health("passing", "Agent alive and reachable"),
        ..RegisterRequest::default()
    }
}

fn consul_service(meta: &[(&str, &str)]) -> Option<NodeService> {
    let common = [
        ("non_voter", "false"),
        ("raft_version", "3"),
        ("read_replica", "false"),
        ("serf_protocol_current", "2"),
        ("serf_protocol_max", "5"),
        ("serf_protocol_min", "1"),
        ("version", "1.21.4"),
    ];
    Some(NodeService {
        id: "consul".into(),
        service: "consul".into(),
        port: 8300,
        weights: Some(Weights { passing: 1, warning: 1 }),
        meta: map(&[&common[..], meta].concat()),
        ..NodeService::default()
    })
}

fn register(request: RegisterRequest) -> Option<Entry> {
    Some(Entry::Register(Box::new(request)))
}

fn removal(node: &str) -> Entry {
    let request = DeregisterRequest { datacenter: "dc1".into(), node: node.into(), ..DeregisterRequest::default() };
    Entry::Deregister(Box::new(request))
}

#[test]
fn a_member_changes_the_catalog_as_in_consul() {
    use Status::{Failed, Leaving, Left, Reaped};
    let grpc_tls = [("grpc_tls_port", "8503")];
    let failed = RegisterRequest {
        check: health("critical", "Agent not live or unreachable"),
        node_meta: None,
        skip_node_update: true,
        ..joined()
    };
    let joined_server = RegisterRequest { service: consul_service(&grpc_tls), ..joined() };
    let moved = |request: RegisterRequest| RegisterRequest { address: "10.0.0.8".into(), ..request };
    let upgraded = with(server("n"), "read_replica", "1");
    let upgraded_service = consul_service(&[grpc_tls[0], ("read_replica", "true")]);
    let ipv6 = |address: &str| Member { address: address.parse().expect("it is an address"), ..client("n") };
    let at_ipv6 = RegisterRequest { address: "2001:db8::1".into(), ..joined() };

    for (case, before, member, expected) in [
        ("client joined", vec![], client("n"), register(joined())),
        ("server joined", vec![], server("n"), register(joined_server.clone())),
        ("client is there", vec![client("n")], client("n"), None),
        ("server is there", vec![server("n")], server("n"), None),
        ("client moved", vec![client("n")], at([10, 0, 0, 8], client("n")), register(moved(joined()))),
        ("server moved", vec![server("n")], at([10, 0, 0, 8], server("n")), register(moved(joined_server.clone()))),
        (
            "service has other metadata",
            vec![server("n")],
            upgraded,
            register(RegisterRequest { service: upgraded_service, ..joined() }),
        ),
        ("client became a server", vec![client("n")], server("n"), register(joined_server)),
        ("client is back", vec![client("n"), now(Failed, client("n"))], client("n"), register(joined())),
        ("client failed", vec![client("n")], now(Failed, client("n")), register(failed.clone())),
        ("client still fails", vec![client("n"), now(Failed, client("n"))], now(Failed, client("n")), None),
        (
            "failed client moved",
            vec![client("n"), now(Failed, client("n"))],
            at([10, 0, 0, 8], now(Failed, client("n"))),
            register(moved(failed)),
        ),
        ("unknown client failed", vec![], now(Failed, client("n")), None),
        ("client leaves", vec![client("n")], now(Leaving, client("n")), None),
        ("client left", vec![client("n")], now(Left, client("n")), Some(removal("n"))),
        ("client reaped", vec![client("n")], now(Reaped, client("n")), Some(removal("n"))),
        ("server left", vec![server("n")], now(Left, server("n")), Some(removal("n"))),
        ("unknown client left", vec![], now(Left, client("n")), None),
        ("own name left", vec![server("Leader")], now(Left, server("leader")), None),
        ("own name reaped", vec![server("Leader")], now(Reaped, server("Leader")), None),
        ("other datacenter", vec![], with(client("n"), "dc", "dc2"), None),
        ("server of another datacenter", vec![client("n")], with(now(Left, server("n")), "dc", "dc2"), None),
        ("no build tag", vec![], without(client("n"), "build"), None),
        ("no role", vec![], without(client("n"), "role"), None),
        ("server of a segment", vec![], with(server("n"), "segment", "a"), None),
        ("IPv6", vec![], ipv6("2001:db8::1"), register(at_ipv6)),
        ("IPv4 in IPv6", vec![], ipv6("::ffff:10.0.0.7"), register(joined())),
    ] {
        assert_eq!(reconcile(&member, &catalog(&before).snapshot(), &here()), expected, "{case}");
    }
}

#[test]
fn an_agents_own_registration_is_kept() {
    let store = catalog(&[client("n")]);
    let tagged_addresses = map(&[("lan", "10.0.0.7")]);
    let node_meta = map(&[("consul-version", "1.21.4"), ("rack", "4")]);
    let by_agent = RegisterRequest {
        tagged_addresses: tagged_addresses.clone(),
        node_meta: node_meta.clone(),
        check: None,
        ..joined()
    };
    store.apply(2, &Entry::Register(Box::new(by_agent)));
    let moved = reconcile(&at([10, 0, 0, 8], client("n")), &store.snapshot(), &here());
    let address = "10.0.0.8".into();
    assert_eq!(moved, register(RegisterRequest { address, tagged_addresses, node_meta, ..joined() }));
}

#[test]
fn a_server_with_a_malformed_tag_is_none() {
    let check = |tag: &str, value: &str, joins: bool| {
        let member = with(server("n"), tag, value);
        assert_eq!(reconcile(&member, &Store::new().snapshot(), &here()).is_some(), joins, "{tag}={value}");
    };
    for number in ["port", "vsn", "raft_vsn", "expect", "wan_join_port", "ft_si"] {
        check(number, "1", true);
        check(number, "", false);
        check(number, "x", false);
    }
    check("build", "dev", false);
    check("sl_a", "10.0.0.7:8301", true);
    check("sl_a", "10.0.0.7", false);
    check("grpc_tls_port", "0", false);
    check("grpc_port", "x", true);
    for needed in ["port", "vsn", "build"] {
        assert_eq!(reconcile(&without(server("n"), needed), &Store::new().snapshot(), &here()), None, "{needed}");
    }
}

#[test]
fn agents_that_the_pool_has_forgotten_are_removed() {
    let store = catalog(&[server("Leader"), client("Known"), client("gone")].map(|member| without(member, "id")));
    let external =
        RegisterRequest { node: "external".into(), address: "10.1.0.1".into(), ..RegisterRequest::default() };
    store.apply(9, &Entry::Register(Box::new(external)));
    let known = BTreeSet::from(["KNOWN".to_owned()]);
    assert_eq!(reconcile_reaped(&known, &store.snapshot(), &here()), [removal("gone")]);
}

/// `golden.txt` has the catalog entries in the log of a Consul 1.21.4 server, in their order: a client joins, is killed, starts
/// again and leaves. A line has the writer, the member, its status as the leader sees it, and the entry's bytes.
#[test]
fn the_log_has_the_entries_of_consuls() {
    let one = [
        ("id", "589feeb4-8a06-49c4-c474-226418f40be4"),
        ("port", "36951"),
        ("grpc_port", "44289"),
        ("bootstrap", "1"),
        ("wan_join_port", "48681"),
    ];
    let one = one.into_iter().fold(without(server("One"), "grpc_tls_port"), |one, (tag, value)| with(one, tag, value));
    let c1 = with(client("c1"), "id", "b51bc668-b89a-cb8f-6d31-a8ffb1d6d250");
    let here = Here { datacenter: "dc1".into(), node: "One".into() };
    let store = Store::new();
    for (line, index) in include_str!("golden.txt").lines().zip(1..) {
        let [writer, name, status, hex] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("the recording is hexadecimal");
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let recorded = Entry::decode(&bytes).expect("it is an entry of the log");
        if writer == "leader" {
            let status = match status {
                "alive" => Status::Alive,
                "failed" => Status::Failed,
                _ => Status::Left,
            };
            let member = now(status, at([127, 0, 0, 1], if name == "One" { one.clone() } else { c1.clone() }));
            assert_eq!(reconcile(&member, &store.snapshot(), &here).as_ref(), Some(&recorded), "{name} {status:?}");
        }
        store.apply(index, &recorded);
    }
}
