//! Addresses: templates, several in a value, and the ones to advertise.
use proconsul_discover::sockaddr::{Flags, InterfaceAddress, Machine};
use proconsul_server::ListenAt;

use super::*;

/// A machine with interfaces, each `name address/prefix`, all of them up.
fn machine(addresses: &[&str]) -> Machine {
    let address = |text: &&str| {
        let (name, network) = text.split_once(' ').unwrap();
        let flags = if name == "lo" { Flags::UP.and(Flags::LOOPBACK) } else { Flags::UP.and(Flags::BROADCAST) };
        InterfaceAddress { name: name.into(), flags, network: network.parse().unwrap() }
    };
    Machine { addresses: addresses.iter().map(address).collect(), default_interface: Some("eth0".to_owned()) }
}

const USUAL: [&str; 5] = ["lo 127.0.0.1/8", "lo ::1/128", "eth0 10.1.2.3/24", "eth0 fe80::1/64", "eth1 8.8.4.4/24"];

/// Loads a configuration for a machine: the server's settings, problems and warnings.
fn on(machine: &Machine, text: &str) -> (Config, Vec<String>, Vec<String>) {
    let mut settings = Settings::new(Config::dev());
    let mut warnings = Vec::new();
    apply(Path::new("a.hcl"), Format::Hcl, text, &mut settings, &mut warnings)
        .unwrap_or_else(|error| panic!("{error}"));
    let mut problems = Vec::new();
    settings.addresses.take(
        machine,
        &mut settings.server,
        &settings.features.primary_datacenter,
        &mut settings.gossip,
        &mut problems,
        &mut warnings,
    );
    let told = |all: Vec<String>| all;
    (
        settings.server,
        told(problems.iter().map(ToString::to_string).collect()),
        told(warnings.iter().map(ToString::to_string).collect()),
    )
}

fn good(machine: &Machine, text: &str) -> Config {
    let (server, problems, _) = on(machine, text);
    assert!(problems.is_empty(), "{text}: {problems:?}");
    server
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

#[test]
fn templates_are_expanded_wherever_an_address_stands() {
    let here = machine(&USUAL);
    assert_eq!(good(&here, r#"bind_addr = "{{ GetPrivateIP }}""#).bind_addr, ip("10.1.2.3"));
    assert_eq!(good(&here, r#"bind_addr = "{{ GetInterfaceIP \"eth1\" }}""#).bind_addr, ip("8.8.4.4"));
    let server = good(
        &here,
        r#"
        bind_addr      = " {{ GetAllInterfaces | include \"network\" \"10.0.0.0/8\" | attr \"address\" }} "
        advertise_addr = "{{ GetPublicIP }}"
        addresses {
          grpc_tls = "{{ GetInterfaceIP \"lo\" }} {{ GetInterfaceIP \"eth1\" }}"
        }
        client_addr    = "{{ GetPrivateIP }}"
        "#,
    );
    assert_eq!((server.bind_addr, server.advertise.lan), (ip("10.1.2.3"), Some(ip("8.8.4.4"))));
    assert_eq!((server.grpc_addr, server.grpc_tls_addr), (ip("10.1.2.3"), ip("8.8.4.4")));
}

#[test]
fn grpc_ports_take_several_addresses_and_unix_sockets() {
    let here = machine(&USUAL);
    let server = good(
        &here,
        r#"client_addr = "127.0.0.1 {{ GetPrivateIP }}"
           addresses { grpc_tls = "unix:///run/grpc.sock [::]" }"#,
    );
    assert_eq!(server.grpc_listen, [ListenAt::Ip(ip("127.0.0.1")), ListenAt::Ip(ip("10.1.2.3"))]);
    assert_eq!(server.grpc_tls_listen, [ListenAt::Unix("/run/grpc.sock".into()), ListenAt::Ip(ip("::"))]);
    let (server, problems, warnings) = on(&here, r#"client_addr = "{{ GetInterfaceIP \"none\" }}""#);
    assert_eq!((server.grpc, server.grpc_tls, problems.len()), (PortAt::Off, PortAt::Off, 0));
    assert!(
        warnings[0].starts_with("a.hcl:1: client_addr gives no address: the HTTP, HTTPS, DNS and gRPC ports are off"),
        "{warnings:?}"
    );
}

#[test]
fn a_server_that_listens_everywhere_tells_others_its_one_private_address() {
    let here = machine(&USUAL);
    let advertised = |text: &str| good(&here, text).advertise.lan;
    assert_eq!(advertised(r#"bind_addr = "0.0.0.0""#), Some(ip("10.1.2.3")));
    assert_eq!(advertised("bind_addr = \"0.0.0.0\"\nadvertise_addr = \"1.2.3.4\""), Some(ip("1.2.3.4")));
    assert_eq!(advertised(r#"bind_addr = "127.0.0.1""#), None, "the address itself");
    // A template that finds nothing means the same as no key.
    assert_eq!(
        advertised("bind_addr = \"0.0.0.0\"\nadvertise_addr = \"{{ GetInterfaceIP `x` }}\""),
        Some(ip("10.1.2.3"))
    );

    let only = |addresses: &[&str], text: &str| good(&machine(addresses), text).advertise.lan;
    assert_eq!(
        only(&["lo 127.0.0.1/8"], r#"bind_addr = "0.0.0.0""#),
        Some(ip("127.0.0.1")),
        "there is no other interface"
    );
    assert_eq!(only(&["lo ::1/128", "eth0 2600::1/64"], r#"bind_addr = "[::]""#), Some(ip("2600::1")));
}

#[test]
fn what_is_no_address_for_a_key_is_told_with_the_remedy() {
    let usual = machine(&USUAL);
    let two = machine(&["lo 127.0.0.1/8", "eth0 10.0.0.1/8", "docker0 172.17.0.1/16"]);
    for (here, text, expected) in [
        (&usual, r#"bind_addr = "localhost""#, "a.hcl:1: bind_addr is \"localhost\", which is no IP address"),
        (&usual, r#"bind_addr = """#, "bind_addr gives no address on this machine"),
        (&usual, r#"bind_addr = "{{ GetInterfaceIP \"nope\" }}""#, "bind_addr gives no address on this machine"),
        (
            &usual,
            r#"bind_addr = "{{ GetPrivatIP }}""#,
            "bind_addr is \"{{ GetPrivatIP }}\": it is no address template at character 4",
        ),
        (&usual, r#"bind_addr = "10.0.0.1 10.0.0.2""#, "bind_addr gives several addresses, and can be one"),
        (&usual, r#"bind_addr = "unix:///x""#, "bind_addr cannot be a unix socket"),
        (
            &usual,
            r#"bind_addr = "::""#,
            "bind_addr is ::, and this machine has no public IPv6 address to advertise: set advertise_addr",
        ),
        (
            &two,
            r#"bind_addr = "0.0.0.0""#,
            "has several private IPv4 addresses (10.0.0.1, 172.17.0.1): set advertise_addr",
        ),
        (&usual, r#"advertise_addr = "0.0.0.0""#, "advertise_addr cannot be 0.0.0.0 or ::"),
        (&usual, r#"advertise_addr_wan = "[::]""#, "advertise_addr_wan cannot be 0.0.0.0 or ::"),
        (&usual, r#"advertise_addr_ipv4 = "::1""#, "advertise_addr_ipv4 is ::1: it must be an IPv4 address"),
        (
            &usual,
            r#"advertise_addr_wan_ipv6 = "1.2.3.4""#,
            "advertise_addr_wan_ipv6 is 1.2.3.4: it must be an IPv6 address",
        ),
        (&usual, r#"client_addr = "unix:///x""#, "client_addr cannot be a unix socket"),
        (
            &usual,
            r#"client_addr = "127.0.0.1 nonsense""#,
            "client_addr is \"nonsense\" (of \"127.0.0.1 nonsense\"), which is no IP",
        ),
        (&usual, r#"serf_lan = "1.2.3.4 5.6.7.8""#, "serf_lan gives several addresses"),
        (&usual, r#"addresses { dns = "unix:///x" }"#, "addresses.dns cannot be a unix socket"),
        (&usual, r#"addresses { http = "{{ nope }}" }"#, "addresses.http is \"{{ nope }}\": it is no address template"),
        (
            &usual,
            r#"recursors = ["dns.example", "0.0.0.0"]"#,
            "recursors has \"0.0.0.0\": write the address of a DNS server",
        ),
    ] {
        let (_, problems, _) = on(here, text);
        assert!(problems.len() == 1 && problems[0].contains(expected), "{text}: {problems:?}");
    }
}

#[test]
fn an_address_of_an_earlier_file_that_a_later_one_replaces_is_not_looked_at() {
    let files =
        [("a.hcl", "bind_addr = \"{{ GetInterfaceIP \\\"none\\\" }}\""), ("b.hcl", "bind_addr = \"127.0.0.2\"")];
    assert_eq!(load_texts(&files).unwrap().server.bind_addr, ip("127.0.0.2"));
}

#[test]
fn a_key_of_clients_only_is_refused() {
    for text in ["advertise_reconnect_timeout = \"15m\"", "auto_encrypt { tls = true }"] {
        let error = hcl(text).unwrap_err().to_string();
        assert!(error.contains("can only be used on a client"), "{error}");
    }
    assert!(hcl("advertise_reconnect_timeout = \"0s\"").is_ok());
}

#[test]
fn grpc_in_tls_without_a_certificate_is_a_warning() {
    let loaded = hcl("ports {\n  grpc_tls = 8503\n}").unwrap();
    let told: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
    assert!(
        told[0].contains("a.hcl:2: ports.grpc_tls has no certificate (tls.grpc, cert_file and key_file)"),
        "{told:?}"
    );
    assert!(hcl("ports {\n  grpc_tls = 0\n}").unwrap().warnings.is_empty());
}
