use proconsul_server::{Bootstrap, ClusterConfig, MixedRole};

use super::*;

/// Every key of a cluster.
pub(super) const CLUSTER_HCL: &str = r#"
bootstrap = false
bootstrap_expect = 3
primary_datacenter = "East"
read_replica = true
mixed_cluster_role = "non-voter"
raft_protocol = 3
raft_prevote_disabled = true
raft_snapshot_threshold = 500
raft_snapshot_interval = "5s"
raft_trailing_logs = 100
raft_store_check_interval = "0s"
server_rejoin_age_max = "6h"
performance { raft_multiplier = 2, leave_drain_time = "1s" }
autopilot {
  cleanup_dead_servers = false
  last_contact_threshold = "2s"
  max_trailing_logs = 7
  min_quorum = 3
  server_stabilization_time = "3s"
}
"#;

const BASE: &str = "data_dir = \"data\"\nbind_addr = \"127.0.0.1\"";

fn flags(mode: Mode, texts: &[&str]) -> Flags {
    Flags { mode, fragments: texts.iter().map(ToString::to_string).collect(), ..Flags::default() }
}

fn read(mode: Mode, texts: &[&str]) -> Result<Loaded, String> {
    load_with(&[], &flags(mode, texts), Config::dev()).map_err(|error| error.to_string())
}

fn clustered(text: &str) -> Clustered {
    read(Mode::Clustered, &[BASE, text]).unwrap().cluster.unwrap()
}

#[test]
fn every_key_of_a_cluster_is_set() {
    let loaded = read(Mode::Clustered, &[BASE, CLUSTER_HCL]).unwrap();
    assert_eq!(loaded.warnings, []);
    assert_eq!(loaded.state_dir(), Some(Path::new("data")));
    let config = loaded.cluster.unwrap().config;
    assert_eq!((config.bootstrap, config.mixed_role), (Bootstrap::Expect(3), MixedRole::NonVoter));
    assert_eq!(
        (loaded.features.primary_datacenter.as_str(), config.read_replica, config.prevote_disabled),
        ("east", true, true)
    );
    assert_eq!((config.snapshot_threshold, config.trailing_logs, config.raft_multiplier), (500, 100, 2));
    let times = [config.snapshot_interval, config.store_check_interval, config.leave_drain_time, config.rejoin_age_max];
    assert_eq!(times, [5, 0, 1, 6 * 3600].map(Duration::from_secs));
    let autopilot = config.autopilot;
    assert_eq!((autopilot.cleanup_dead_servers, autopilot.max_trailing_logs, autopilot.min_quorum), (false, 7, 3));
    assert_eq!(format!("{} {}", autopilot.last_contact_threshold, autopilot.server_stabilization_time), "2s 3s");
}

#[test]
fn zero_means_the_default_where_it_does_in_consul() {
    let text = "raft_snapshot_threshold = 0\nraft_trailing_logs = 0\nraft_snapshot_interval = \"0s\"";
    assert_eq!(format!("{:?}", clustered(text).config), format!("{:?}", ClusterConfig::new("data")));
}

#[test]
fn no_cluster_is_founded_by_accident() {
    for (text, bootstrap) in [
        ("", Bootstrap::Alone),
        ("bootstrap = true\nretry_join = [\"a\"]", Bootstrap::Alone),
        ("bootstrap_expect = 1\nserver = true", Bootstrap::Alone),
        ("bootstrap_expect = 1\nbootstrap = true", Bootstrap::Alone),
        ("bootstrap_expect = 5", Bootstrap::Expect(5)),
        ("server = true", Bootstrap::Join),
        ("bootstrap = false", Bootstrap::Join),
        ("bootstrap_expect = 0", Bootstrap::Join),
        ("retry_join = [\"a\"]", Bootstrap::Join),
        ("retry_join = []", Bootstrap::Join),
        ("start_join = [\"a\"]", Bootstrap::Join),
        ("retry_join_wan = [\"a\"]", Bootstrap::Join),
        ("non_voting_server = true", Bootstrap::Join),
    ] {
        let Clustered { config, alone_by_default } = clustered(text);
        assert_eq!((config.bootstrap, alone_by_default), (bootstrap, text.is_empty()), "{text}");
    }
}

#[test]
fn a_server_listens_everywhere_only_if_it_was_told_of_others() {
    // `examine`, as this machine may have no address to advertise.
    let loaded = |text| examine(&[], &flags(Mode::Clustered, &["data_dir = \"data\"", text]), Config::dev()).0;
    for (text, bind) in [("", "127.0.0.1"), ("server = true", "0.0.0.0"), ("advertise_addr = \"10.0.0.1\"", "0.0.0.0")]
    {
        let Loaded { server, gossip, leave, .. } = loaded(text);
        assert_eq!(server.bind_addr.to_string(), bind, "{text}");
        assert_eq!((server.grpc, gossip.lan.port, leave), (PortAt::Off, PortAt::At(8301), LeaveOn::default()));
    }
}

#[test]
fn values_that_no_cluster_runs_with_are_errors() {
    for (text, words) in [
        ("bootstrap = true\nbootstrap_expect = 3", "mutually exclusive"),
        ("bootstrap = true\nread_replica = true", "bootstrap bootstraps a cluster of one"),
        ("bootstrap_expect = 1\nread_replica = true", "bootstrap_expect bootstraps a cluster of one"),
        ("performance { raft_multiplier = 0 }", "performance.raft_multiplier cannot be 0. Must be between 1 and 10"),
        ("performance { raft_multiplier = 11 }", "cannot be 11"),
        ("autopilot { max_trailing_logs = -1 }", "autopilot.max_trailing_logs cannot be -1"),
        ("raft_protocol = 2", "raft_protocol version 2 is not supported"),
        ("raft_snapshot_interval = \"-1s\"", "raft_snapshot_interval is negative"),
        ("primary_datacenter = \"a b\"", "a datacenter's name has"),
    ] {
        for mode in [Mode::Clustered, Mode::Validate] {
            let error = read(mode, &[BASE, text]).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
        assert_eq!(
            read(Mode::Dev, &[text]).is_ok(),
            text.starts_with("bootstrap"),
            "--dev bootstraps no cluster: {text}"
        );
    }
    assert!(read(Mode::Clustered, &[BASE, "raft_protocol = 2", "Raft_Protocol = 3"]).is_ok(), "the last value counts");
}

#[test]
fn promises_that_are_not_kept_stop_a_server_without_dev() {
    for (text, words) in [("encrypt = \"x\"", "encrypt is no gossip key"), ("server = false", "server is false")] {
        let error = read(Mode::Clustered, &[BASE, text]).unwrap_err();
        assert!(error.contains(words), "{text}: {error}");
    }
    assert_eq!(read(Mode::Validate, &["server = false"]).unwrap().warnings.len(), 1, "it starts a client agent");
    assert!(read(Mode::Validate, &["encrypt = \"x\""]).unwrap_err().contains("encrypt is no gossip key"));
    assert!(read(Mode::Clustered, &[]).unwrap_err().contains("data_dir cannot be empty"));
}

#[test]
fn an_even_number_of_founders_is_a_warning() {
    let warnings = read(Mode::Validate, &["bootstrap_expect = 4"]).unwrap().warnings;
    assert_eq!(warnings[0].text, "is 4, which tolerates no more failures than 3: use 3 or 5");
}

#[test]
fn the_role_comes_from_the_environment_unless_a_flag_names_it() {
    let role = |variable: &str, given: Option<&str>| {
        let mut flags = flags(Mode::Clustered, &[BASE]);
        flags.read_environment(|name| (name == "PROCONSUL_MIXED_CLUSTER_ROLE").then(|| variable.into()));
        let flag = FLAGS.iter().find(|flag| flag.key == "mixed_cluster_role").unwrap();
        flags.set.extend(given.map(|given| (flag, vec![given.to_owned()])));
        load_with(&[], &flags, Config::dev()).map(|loaded| loaded.cluster.unwrap().config.mixed_role)
    };
    assert_eq!(role("", None).unwrap(), MixedRole::Voter);
    assert_eq!(role("leader", None).unwrap(), MixedRole::Leader);
    assert_eq!(role("leader", Some("voter")).unwrap(), MixedRole::Voter);
    let error = role("boss", None).unwrap_err().to_string();
    assert!(error.starts_with("PROCONSUL_MIXED_CLUSTER_ROLE: mixed_cluster_role is \"boss\": use one of"), "{error}");
}
