//! Gossip: the pools, their members and their key.
use proconsul_server::{EncryptionKey, GossipConfig, MeshGateways, Network, PoolConfig, RetryJoin};

use super::*;

/// Every key of gossip that is in effect.
pub(super) const GOSSIP_HCL: &str = r#"
bind_addr          = "10.0.0.1"
advertise_addr_wan = "1.2.3.4"
retry_join         = ["10.0.0.2", "consul.example:9301"]
retry_join_wan     = ["[2001:db8::1]:8302"]
retry_interval     = "10s"
retry_interval_wan = "20s"
retry_max          = 3
retry_max_wan      = 4
rejoin_after_leave      = true
leave_on_terminate      = true
skip_leave_on_interrupt = false
reconnect_timeout     = "8h"
reconnect_timeout_wan = "9h"
gossip_lan {
  gossip_interval = "1ms"
  gossip_nodes    = 1
  probe_interval  = "2ms"
  probe_timeout   = "3ms"
  suspicion_mult  = 2
  retransmit_mult = 5
}
gossip_wan {
  gossip_interval = "4ms"
  gossip_nodes    = 6
  probe_interval  = "5ms"
  probe_timeout   = "6ms"
  suspicion_mult  = 7
  retransmit_mult = 8
}
serf_lan = "0.0.0.0"
serf_wan = "10.0.0.9"
serf_lan_allowed_cidrs = ["10.0.0.0/8", " fd00::/7 "]
serf_wan_allowed_cidrs = ["0.0.0.0/0"]
encrypt                 = "AAAAAAAAAAAAAAAAAAAAAA=="
encrypt_verify_incoming = false
encrypt_verify_outgoing = false
disable_keyring_file    = true
ports {
  serf_lan = 18301
  serf_wan = 18302
}
primary_datacenter = "dc0"
primary_gateways   = ["10.0.0.7:8443"]
connect {
  enable_mesh_gateway_wan_federation = false
}
"#;

pub(super) const GOSSIP_JSON: &str = r#"{
  "bind_addr": "10.0.0.1", "advertise_addr_wan": "1.2.3.4",
  "retry_join": ["10.0.0.2", "consul.example:9301"], "retry_join_wan": ["[2001:db8::1]:8302"],
  "retry_interval": "10s", "retry_interval_wan": "20s", "retry_max": 3, "retry_max_wan": 4,
  "rejoin_after_leave": true, "leave_on_terminate": true, "skip_leave_on_interrupt": false,
  "reconnect_timeout": "8h", "reconnect_timeout_wan": "9h",
  "gossip_lan": {
    "gossip_interval": "1ms", "gossip_nodes": 1, "probe_interval": "2ms", "probe_timeout": "3ms", "suspicion_mult": 2,
    "retransmit_mult": 5
  },
  "gossip_wan": {
    "gossip_interval": "4ms", "gossip_nodes": 6, "probe_interval": "5ms", "probe_timeout": "6ms", "suspicion_mult": 7,
    "retransmit_mult": 8
  },
  "serf_lan": "0.0.0.0", "serf_wan": "10.0.0.9",
  "serf_lan_allowed_cidrs": ["10.0.0.0/8", " fd00::/7 "], "serf_wan_allowed_cidrs": ["0.0.0.0/0"],
  "encrypt": "AAAAAAAAAAAAAAAAAAAAAA==", "encrypt_verify_incoming": false, "encrypt_verify_outgoing": false,
  "disable_keyring_file": true, "ports": {"serf_lan": 18301, "serf_wan": 18302},
  "primary_datacenter": "dc0", "primary_gateways": ["10.0.0.7:8443"],
  "connect": {"enable_mesh_gateway_wan_federation": false}
}"#;

#[test]
fn every_gossip_key_is_set_from_either_language() {
    let ip = |text: &str| text.parse::<IpAddr>().unwrap();
    let network = |address, prefix_bits| Network { address: ip(address), prefix_bits };
    let millis = Duration::from_millis;
    let join = |addresses: &[&str], seconds, attempts_max| RetryJoin {
        addresses: addresses.iter().map(|&address| address.to_owned()).collect(),
        interval: Duration::from_secs(seconds),
        attempts_max,
    };
    let lan = PoolConfig {
        bind: ip("0.0.0.0"),
        port: PortAt::At(18301),
        advertise: Some(ip("10.0.0.1")),
        allowed: vec![network("10.0.0.0", 8), network("fd00::", 7)],
        gossip_interval: millis(1),
        gossip_nodes: 1,
        probe_interval: millis(2),
        probe_timeout: millis(3),
        suspicion_mult: 2,
        retransmit_mult: 5,
        verify_incoming: false,
        verify_outgoing: false,
        reconnect_timeout: Duration::from_secs(8 * 3600),
        retry_join: join(&["10.0.0.2", "consul.example:9301"], 10, 3),
    };
    let wan = PoolConfig {
        bind: ip("10.0.0.9"),
        port: PortAt::At(18302),
        advertise: Some(ip("1.2.3.4")),
        allowed: vec![network("0.0.0.0", 0)],
        gossip_interval: millis(4),
        gossip_nodes: 6,
        probe_interval: millis(5),
        probe_timeout: millis(6),
        suspicion_mult: 7,
        retransmit_mult: 8,
        verify_incoming: false,
        verify_outgoing: false,
        reconnect_timeout: Duration::from_secs(9 * 3600),
        retry_join: join(&["[2001:db8::1]:8302"], 20, 4),
    };
    for (name, text) in [("a.hcl", GOSSIP_HCL), ("a.json", GOSSIP_JSON)] {
        let loaded = load_texts(&[(name, text)]).unwrap();
        assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
        let GossipConfig { encrypt, disable_keyring_file, rejoin_after_leave, .. } = &loaded.gossip;
        assert_eq!(format!("{:?}", loaded.gossip.lan), format!("{lan:?}"));
        assert_eq!(format!("{:?}", loaded.gossip.wan), format!("{:?}", Some(&wan)));
        assert_eq!(encrypt.as_ref().map(EncryptionKey::reveal), Some(&[0; 16][..]));
        assert!(*disable_keyring_file && *rejoin_after_leave && loaded.state_dir().is_none());
        assert_eq!(loaded.gossip.mesh_gateways, None, "they are off");
        assert_eq!(loaded.leave, LeaveOn { terminate: true, interrupt: true });
    }
}

#[test]
fn a_server_stops_without_leaving_unless_it_is_told_to() {
    assert_eq!(load(&[], Config::dev()).unwrap().leave, LeaveOn { terminate: false, interrupt: false });
}

#[test]
fn members_and_networks_of_all_files_are_joined() {
    let loaded = load_texts(&[
        ("a.hcl", "retry_join = [\"a\", \"\"]\nserf_lan_allowed_cidrs = [\"10.0.0.0/8\"]"),
        ("b.hcl", "start_join = [\"b\"]\nretry_join = [\"{{ `c d` }}\"]\nserf_lan_allowed_cidrs = [\"10.0.0.1/32\"]"),
    ])
    .unwrap();
    assert_eq!(loaded.gossip.lan.retry_join.addresses, ["a", "b", "c", "d"]);
    assert_eq!(loaded.gossip.lan.allowed.len(), 2);
    let told: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
    let words = "The 'start_join' field is deprecated. Use the 'retry_join' field instead.";
    assert!(told.len() == 1 && told[0].contains(words), "{told:?}");
}

#[test]
fn cloud_auto_join_entries_and_commands_are_kept_and_an_unusable_one_is_reported() {
    const VALID: &str = "provider=aws tag_key=a secret_access_key=s3cret";
    let text = format!(
        "retry_join = [\n  \"10.0.0.1\",\n  \"provider=linode api_token=s3cret\",\n  \"exec=discover provider=aws\",\n  {VALID:?},\n]\n"
    );
    let loaded = hcl(&text).unwrap();
    assert_eq!(
        loaded.gossip.lan.retry_join.addresses,
        ["10.0.0.1", "provider=linode api_token=s3cret", "exec=discover provider=aws", VALID]
    );
    assert!(!format!("{loaded:?}").contains("s3cret"));
    assert_eq!(warned(&loaded), [(3, "retry_join", true)]);
    let told: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
    assert!(told.len() == 1 && told[0].contains("has a cloud auto-join entry"), "{told:?}");
    assert!(told[0].contains("linode is not supported") && !told[0].contains("s3cret"), "{told:?}");
    assert!(hcl("retry_join = [\"10.0.0.1\"]").unwrap().warnings.is_empty());
}

#[test]
fn other_datacenters_are_joined_through_mesh_gateways() {
    let on = "connect { enable_mesh_gateway_wan_federation = true }\n";
    let gateways =
        |text: &str| hcl(&format!("{on}{text}")).unwrap_or_else(|error| panic!("{error}")).gossip.mesh_gateways;
    let primary = |gateways: &[&str]| {
        let primary_gateways = gateways.iter().map(|&gateway| gateway.to_owned()).collect();
        Some(MeshGateways { primary_gateways })
    };
    assert_eq!(gateways(""), primary(&[]));
    let second = "primary_datacenter = \"DC0\"\nprimary_gateways = [\"{{ `10.0.0.7:1 gw:2` }}\"]";
    assert_eq!(gateways(second), primary(&["10.0.0.7:1", "gw:2"]));
    assert_eq!(hcl(second).unwrap().gossip.mesh_gateways, None);

    for (text, expected) in [
        ("node_name = \"a/b\"", "needs a node_name without slashes"),
        ("retry_join_wan = [\"10.0.0.1\"]", "is incompatible with retry_join_wan"),
        ("primary_gateways = [\"10.0.0.7:1\"]", ":2: primary_gateways is for the other datacenters"),
    ] {
        let told = hcl(&format!("{on}{text}")).expect_err(text).problems();
        assert!(told.len() == 1 && told[0].to_string().contains(expected), "{text}: {told:?}");
    }
    let without = on.replace("{ ", "{\nenabled = false\n").replace(" }", "\n}");
    let told = hcl(&without).expect_err(&without).problems();
    assert!(told[0].to_string().contains("needs connect.enabled = true"), "{told:?}");
}

#[test]
fn there_is_no_gossip_in_clear_where_a_key_was_asked_for() {
    for (key, expected) in [
        ("s3cret", None),
        ("aGVsbG8=", None),
        ("AAAAAAAAAAAAAAAAAAAAAA", None),
        ("AAAAAAAAAAAAAAAAAAAAAA==", Some(16)),
        ("AAAAAAAAAAAAAAAAAAAAAB==", Some(16)), // Go's decoder ignores the last bits
        ("AAAAAAAAAAAAAAAA\\nAAAAAAAAAAAAAAAA\\n", Some(24)),
        ("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", Some(32)),
    ] {
        match hcl(&format!("encrypt = \"{key}\"\n")).map_err(|error| error.to_string()) {
            Ok(loaded) => assert_eq!(loaded.gossip.encrypt.map(|key| key.reveal().len()), expected, "{key}"),
            Err(error) => {
                assert!(expected.is_none() && error.contains("a.hcl:1: encrypt is no gossip key"), "{error}");
                assert!(!error.contains(key), "a key is not shown: {error}");
            }
        }
    }
}

#[test]
fn only_the_gossip_key_of_the_last_file_counts() {
    let (good, bad) = ("encrypt = \"AAAAAAAAAAAAAAAAAAAAAA==\"", "encrypt = \"x\"");
    let of = |first, second| load_texts(&[("a.hcl", first), ("b.hcl", second)]).unwrap();
    let fixed = of(bad, good);
    assert!(fixed.gossip.encrypt.is_some() && fixed.gossip.lan.port != PortAt::Off && fixed.warnings.is_empty());
    load_texts(&[("a.hcl", good), ("b.hcl", bad)]).unwrap_err();
    let without = of(bad, "encrypt = \"\"");
    assert!(without.gossip.encrypt.is_none() && without.gossip.lan.port != PortAt::Off);
}

#[test]
fn a_pool_has_its_default_port_unless_another_is_set() {
    let ports = |text: &str| {
        let gossip = hcl(text).unwrap_or_else(|error| panic!("{error}")).gossip;
        (gossip.lan.port, gossip.wan.map(|wan| wan.port))
    };
    let default = (PortAt::At(8301), Some(PortAt::At(8302)));
    assert_eq!(ports(""), default);
    assert_eq!(ports("ports { serf_lan = 8301 }").0, PortAt::At(8301));
    assert_eq!(ports("ports { serf_lan = 0 }").0, PortAt::At(0));
    for off in ["-1", "0", "-7"] {
        assert_eq!(ports(&format!("ports {{ serf_wan = {off} }}")).1, None);
    }
    assert_eq!(ports("ports { serf_wan = -1 }\ngossip_wan { gossip_nodes = 1 }").1, None);
}

#[test]
fn gossip_that_cannot_be_is_told_with_its_key() {
    for (text, expected) in [
        ("ports { serf_lan = -1 }", "ports.serf_lan is -1, which disables a port; a server cannot be without this one"),
        ("ports { serf_lan = 65536 }", "ports.serf_lan is 65536: a port is between 1 and 65535"),
        ("ports { serf_wan = 65536 }", "ports.serf_wan is 65536: a port is between 1 and 65535, or -1 for none"),
        ("ports { serf_lan = 8302 }", "ports.serf_lan is 8302, and so is ports.serf_wan at the same address"),
        ("ports { serf_wan = 8301 }", "ports.serf_wan is 8301, and so is ports.serf_lan at the same address"),
        ("ports { serf_wan = 8300 }", "ports.serf_wan is 8300, and so is ports.server at the same address"),
        ("retry_join = [\"{{ nope }}\"]", "retry_join has \"{{ nope }}\": it is no address template"),
        ("retry_interval = \"soon\"", "retry_interval is \"soon\", which is not a duration"),
        ("serf_lan_allowed_cidrs = [\"10.0.0.1\"]", "serf_lan_allowed_cidrs has \"10.0.0.1\", an invalid cidr"),
        ("serf_wan_allowed_cidrs = [\"::/+8\"]", "serf_wan_allowed_cidrs has \"::/+8\", an invalid cidr"),
        ("gossip_lan { suspicion_mult = 4294967296 }", "gossip_lan.suspicion_mult is 4294967296, which is too many"),
        ("bootstrap_expect = -1", "bootstrap_expect cannot be -1. Must be greater than or equal to zero"),
    ] {
        let told = hcl(text).expect_err(text).problems();
        assert!(told.len() == 1 && told[0].to_string().contains(expected), "{text}: {told:?}");
    }
    let apart = "advertise_addr_wan = \"1.2.3.4\"\nserf_wan = \"127.0.0.2\"\nports { serf_lan = 8302 }";
    assert!(hcl(apart).is_ok(), "the same port of another address");
}

#[test]
fn values_that_would_harm_are_raised() {
    let loaded = hcl("reconnect_timeout = \"15m\"\nreconnect_timeout_wan = \"0s\"\nretry_interval = \"0s\"\n\
                      retry_interval_wan = \"-1s\"\nretry_max = -1\ngossip_lan {\n  probe_interval = \"-1s\"\n}")
    .unwrap();
    let (lan, wan) = (loaded.gossip.lan, loaded.gossip.wan.unwrap());
    let hours = |hours: u64| Duration::from_secs(hours * 3600);
    assert_eq!((lan.reconnect_timeout, wan.reconnect_timeout), (hours(8), hours(72)));
    let pause = Duration::from_secs(30);
    assert_eq!((lan.retry_join.interval, wan.retry_join.interval, lan.retry_join.attempts_max), (pause, pause, 0));
    assert_eq!(lan.probe_interval, Duration::ZERO);
    let [warning] = &loaded.warnings[..] else { panic!("{:?}", loaded.warnings) };
    assert!(warning.text.starts_with("is \"15m\", and counts as 8h"), "{warning}");
}

#[test]
fn the_servers_that_are_expected_are_passed_on_with_a_warning() {
    for (expected, passed) in [(0, 0), (1, 0), (3, 3)] {
        let loaded = hcl(&format!("bootstrap_expect = {expected}")).unwrap();
        assert_eq!(loaded.gossip.bootstrap_expect, passed);
        assert_eq!(warned(&loaded), [(1, "bootstrap_expect", expected > 0)]);
    }
}

#[test]
fn members_are_told_the_address_of_the_server_port() {
    let advertised = |text: &str| {
        let gossip = hcl(text).unwrap_or_else(|error| panic!("{error}")).gossip;
        [gossip.lan.advertise, gossip.wan.unwrap().advertise].map(|ip| ip.map(|ip| ip.to_string()).unwrap_or_default())
    };
    assert_eq!(advertised("bind_addr = \"127.0.0.2\""), ["", ""], "where the ports are");
    assert_eq!(advertised("advertise_addr = \"1.2.3.4\""), ["1.2.3.4", "1.2.3.4"]);
    assert_eq!(advertised("advertise_addr_wan = \"1.2.3.4\""), ["", "1.2.3.4"]);
    assert_eq!(advertised("serf_lan = \"0.0.0.0\""), ["127.0.0.1", ""]);
}
