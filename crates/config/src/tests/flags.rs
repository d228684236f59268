//! Flags do what their keys do, and win over files.
use super::*;
use crate::keys::{Effect, all};

/// Loads files and flags, each `name value`.
fn with_flags(files: &[(&str, &str)], flags: &[&str]) -> Result<Loaded, ConfigError> {
    let directory = TempDir::new().unwrap();
    let paths: Vec<PathBuf> = files.iter().map(|(name, _)| directory.path().join(name)).collect();
    for (path, (_, text)) in paths.iter().zip(files) {
        fs::write(path, text).unwrap();
    }
    let flag = |given: &&str| {
        let (name, value) = given.split_once(' ').unwrap_or((given, "true"));
        (FLAGS.iter().find(|flag| flag.name == name).unwrap_or_else(|| panic!("{name}")), vec![value.to_owned()])
    };
    load_with(&paths, &Flags { set: flags.iter().map(flag).collect(), ..Flags::default() }, Config::dev())
}

#[test]
fn a_flag_is_read_as_its_key_is() {
    let flags = [
        "datacenter DC1",
        "node  a ",
        "node-id 1F2E3D4C-5b6a-4978-8796-a5b4c3d2e1f0",
        "domain example.org.",
        "alt-domain alt.example.",
        "log-level ERR",
        "max-query-time 5m",
        "node-meta rack:r1:b",
        "server-port 8301",
        "admin-port -1",
    ];
    let Loaded { server, log_level, admin, warnings, .. } = with_flags(&[], &flags).unwrap();
    assert_eq!((server.datacenter.as_str(), server.node_name.as_str()), ("dc1", "a"));
    assert_eq!(server.node_id.as_deref(), Some("1f2e3d4c-5b6a-4978-8796-a5b4c3d2e1f0"));
    assert_eq!((server.domain.as_str(), server.alt_domain.as_str()), ("example.org", "alt.example"));
    assert_eq!((log_level.as_str(), server.query_times.max), ("error", Duration::from_secs(300)));
    assert_eq!(server.node_meta.get("rack").map(String::as_str), Some("r1:b"));
    assert_eq!((server.server_port, admin.port), (8301, AdminPort::Off));
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn flags_win_over_files_and_fragments_over_flags() {
    let file = ("a.hcl", "node_name = \"file\"\ndatacenter = \"file\"\nlog_level = \"warn\"");
    assert_eq!(with_flags(&[file], &["node flag"]).unwrap().server.node_name, "flag");
    let flags = Flags {
        set: vec![(&FLAGS[0], vec!["flag".to_owned()])],
        fragments: vec!["node_name = \"fragment\"".to_owned(), "ports { server = 1 }".to_owned()],
        ..Flags::default()
    };
    let server = load_with(&[], &flags, Config::dev()).unwrap().server;
    assert_eq!((server.node_name.as_str(), server.server_port), ("fragment", 1));
    let flags = Flags { fragments: vec![String::new(), "\nnode_nmae = 1".to_owned()], ..Flags::default() };
    let error = load_with(&[], &flags, Config::dev()).unwrap_err().to_string();
    assert_eq!(error, "--hcl (2):2: node_nmae is not a key of Consul's; did you mean node_name?");
}

#[test]
fn a_grpc_port_of_zero_is_off_in_a_file_and_any_port_as_a_flag() {
    let ports = |loaded: Loaded| (loaded.server.grpc, loaded.server.grpc_tls);
    let file = ("a.hcl", "ports {\n  grpc = 0\n  grpc_tls = -5\n}");
    assert_eq!(ports(with_flags(&[file], &[]).unwrap()), (PortAt::Off, PortAt::Off));
    assert_eq!(ports(with_flags(&[file], &["grpc-port 0"]).unwrap()), (PortAt::At(0), PortAt::Off));
    assert_eq!(ports(with_flags(&[file], &["grpc-tls-port -1"]).unwrap()), (PortAt::Off, PortAt::Off));
}

#[test]
fn a_gossip_port_of_zero_is_any_port_as_a_flag() {
    let ports = |flags: &[&str]| {
        let gossip = with_flags(&[("a.hcl", "ports {\n  serf_wan = -1\n}")], flags).unwrap().gossip;
        (gossip.lan.port, gossip.wan.map(|wan| wan.port))
    };
    assert_eq!(ports(&[]), (PortAt::At(8301), None));
    assert_eq!(ports(&["serf-lan-port 0", "serf-wan-port 0"]), (PortAt::At(0), Some(PortAt::At(0))));
    assert_eq!(ports(&["serf-lan-port 1", "serf-wan-port 2"]), (PortAt::At(1), Some(PortAt::At(2))));
}

#[test]
fn members_of_flags_and_files_are_joined() {
    let file = ("a.hcl", "retry_join = [\"a\"]");
    let loaded = with_flags(&[file], &["retry-join b", "join c", "join-wan d"]).unwrap();
    assert_eq!(loaded.gossip.lan.retry_join.addresses, ["a", "b", "c"]);
    assert_eq!(loaded.gossip.wan.unwrap().retry_join.addresses, ["d"]);
    let told = with_flags(&[], &["retry-join provider=aws"]).unwrap().warnings[0].to_string();
    assert!(told.contains("--retry-join: retry_join") && told.contains("has a cloud auto-join entry"), "{told}");
}

#[test]
fn what_is_wrong_with_a_flag_is_told_with_its_name() {
    for (flag, expected) in [
        ("datacenter a b", "--datacenter: datacenter is \"a b\": a datacenter's name has"),
        ("grpc-port 70000", "--grpc-port: ports.grpc is 70000: a port is between 1 and 65535"),
        ("server-port -1", "--server-port: ports.server is -1, which disables a port"),
        ("log-level loud", "--log-level: log_level is \"loud\": use one of trace"),
        ("retry-interval soon", "--retry-interval: retry_interval is \"soon\", which is not a duration"),
    ] {
        let error = with_flags(&[], &[flag]).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{flag}: {error}");
    }
    for filter in ["info,proconsul_mux=debug", "off", "proconsul_server"] {
        assert_eq!(with_flags(&[], &[&format!("log-level {filter}")]).unwrap().log_level, filter);
    }
}

#[test]
fn a_flag_whose_key_has_no_effect_gives_the_warning_of_the_key() {
    let loaded = with_flags(&[], &["bootstrap-expect 3", "protocol 2", "segment x", "server"]).unwrap();
    let told: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
    let words = "--bootstrap-expect: bootstrap_expect is NOT IN EFFECT: this server waits for no others";
    assert!(told[0].starts_with(words), "{told:?}");
    assert_eq!(told[1], "--protocol: protocol is known, but has no effect");
    assert!(told[2].starts_with("--segment: segment is NOT IN EFFECT: it is Consul Enterprise's"), "{told:?}");
    assert_eq!(told.len(), 3, "{told:?}");
}

#[test]
fn every_flag_has_a_key_and_help_if_that_key_has_an_effect() {
    for flag in FLAGS {
        let all = all();
        let (_, key) = all.iter().find(|(path, _)| path == flag.key).unwrap_or_else(|| panic!("{flag:?}"));
        let in_effect = matches!(key.effect, Effect::Sets(..));
        assert_eq!(!flag.help.is_empty(), in_effect, "{flag:?}");
    }
    let mut names: Vec<&str> = FLAGS.iter().map(|flag| flag.name).collect();
    names.sort_unstable();
    assert!(names.windows(2).all(|pair| pair[0] != pair[1]));
}
