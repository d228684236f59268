use std::path::Path;

use super::*;
use crate::{
    client::Received,
    source::{examine_over, valid},
};

/// Every key of a client agent, but for the switch `auto_config.enabled`.
pub(super) const CLIENT_HCL: &str = r#"
advertise_reconnect_timeout = "15m"
cache { entry_fetch_rate = 0.5, entry_fetch_max_burst = 3 }
auto_encrypt { tls = true, dns_san = ["a.example"], ip_san = ["10.0.0.1", "none"] }
auto_config {
  intro_token = "s3cret", intro_token_file = "jwt", server_addresses = ["10.0.0.2:8300"], dns_sans = ["b.example"], ip_sans = ["::2"]
}
"#;

const BASE: &str = "data_dir = \"data\"\nbind_addr = \"127.0.0.1\"";
const AUTO_CONFIG: &str = "auto_config { enabled = true }\nauto_encrypt { tls = false }";
const VERIFY: &str = "tls { defaults { verify_outgoing = true } }";

fn flags(texts: &[&str]) -> Flags {
    let fragments = texts.iter().map(ToString::to_string).collect();
    Flags { mode: Mode::Clustered, is_agent: true, fragments, ..Flags::default() }
}

fn read(texts: &[&str]) -> Result<Loaded, String> {
    load_with(&[], &flags(texts), Config::dev()).map_err(|error| error.to_string())
}

#[test]
fn a_client_agent_has_consuls_defaults() {
    let loaded = read(&[BASE]).unwrap();
    assert!(loaded.client.as_ref().is_some_and(|client| client.enrollment.is_none()) && loaded.cluster.is_none());
    assert!(loaded.leave.terminate && loaded.leave.interrupt && loaded.gossip.wan.is_none());
    assert_eq!((loaded.server.grpc, loaded.server.grpc_tls), (PortAt::Off, PortAt::Off));
    assert_eq!([loaded.state_dir(), loaded.parts.agent.data_dir.as_deref()], [Some(Path::new("data")); 2]);
    let leave = read(&[BASE, "leave_on_terminate = false\nskip_leave_on_interrupt = true"]).unwrap().leave;
    assert!(!leave.terminate && !leave.interrupt);
    assert!(read(&[BASE, "server = true"]).unwrap().client.is_none());
}

#[test]
fn each_way_of_enrollment_takes_its_own_names() {
    let loaded = read(&[BASE, CLIENT_HCL]).unwrap();
    assert_eq!(warned(&loaded), [(4, "auto_encrypt.ip_san", true), (4, "auto_encrypt.tls", true)]);
    assert_eq!((loaded.node.entry_fetch_rate, loaded.node.entry_fetch_max_burst), (Some(0.5), 3));
    assert!(!format!("{loaded:?}").contains("s3cret"));
    let client = loaded.client.unwrap();
    assert_eq!(client.advertise_reconnect_timeout, Duration::from_secs(900));
    let Enrollment { auto_config, dns_sans, ip_sans } = client.enrollment.unwrap();
    assert!(auto_config.is_none() && dns_sans == ["a.example"] && ip_sans == [IpAddr::from([10, 0, 0, 1])]);

    let enrollment = read(&[BASE, CLIENT_HCL, AUTO_CONFIG, VERIFY]).unwrap().client.unwrap().enrollment.unwrap();
    assert!(
        enrollment.dns_sans == ["b.example"] && enrollment.auto_config.unwrap().server_addresses == ["10.0.0.2:8300"]
    );
}

#[test]
fn keys_that_do_not_fit_are_refused() {
    for (texts, expected) in [
        (&["bind_addr = \"127.0.0.1\""][..], "data_dir cannot be empty"),
        (&[BASE, "bootstrap = true"], "bootstrap requires 'server = true'"),
        (&[BASE, "bootstrap_expect = 3"], "bootstrap_expect requires 'server = true'"),
        (&[BASE, "auto_encrypt { allow_tls = true }"], "auto_encrypt.allow_tls requires 'server = true'"),
        (&[BASE, "encrypt = \"short\""], "encrypt is no gossip key"),
        (&[BASE, "cache { entry_fetch_rate = 0 }"], "must be positive"),
        (&[BASE, CLIENT_HCL, AUTO_CONFIG], "needs TLS"),
        (&[BASE, CLIENT_HCL, VERIFY, "auto_config { enabled = true }"], "includes auto_encrypt.tls"),
        (&[BASE, AUTO_CONFIG, VERIFY], "needs auto_config.intro_token"),
        (&[BASE, AUTO_CONFIG, VERIFY], "needs auto_config.server_addresses"),
        (&[BASE, AUTO_CONFIG, "server = true"], "auto_config.enabled can only be used on a client"),
    ] {
        let error = read(texts).unwrap_err();
        assert!(error.contains(expected), "{texts:?}: {error}");
    }
}

#[test]
fn the_files_override_what_auto_config_has_received() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("auto-config.json");
    let reply = r#"{"Config": {"Datacenter": "east", "PrimaryDatacenter": "", "TLS": {"MinVersion": "tls13", "CipherSuites": ""},
        "ACL": {"Enabled": true, "DefaultPolicy": "deny", "DownPolicy": "deny", "Tokens": {"Agent": "issued"}},
        "Gossip": {"RetryJoinLAN": ["10.0.0.3:8301", "exec=true"], "Encryption": null}}}"#;
    fs::write(&file, reply).unwrap();
    let own = "acl { down_policy = \"allow\" }\nretry_join = [\"10.0.0.4\"]";
    let received = Received::read(&file).unwrap();
    let loaded = valid(examine_over(received.as_ref(), &[], &flags(&[BASE, own]), Config::dev())).unwrap();
    let acl = &loaded.features.acl;
    assert!(acl.enabled && !acl.default_allow && acl.down_policy == proconsul_services::acl::DownPolicy::Allow);
    assert_eq!((&*loaded.server.datacenter, acl.tokens.agent.reveal().to_string()), ("east", "issued".to_owned()));
    assert_eq!(loaded.gossip.lan.retry_join.addresses, ["10.0.0.3:8301", "10.0.0.4"]);
    assert_eq!(loaded.server.tls.internal_rpc.min_version, MinVersion::Tls13);
    assert!(!loaded.node.sets_default_policy);

    fs::write(&file, "{\"s3cret").unwrap();
    assert!(Received::read(&file).unwrap().is_none());
}

#[test]
fn auto_config_turns_the_verification_of_server_names_on_but_never_off() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("auto-config.json");
    for (is_received, own) in [
        (true, VERIFY),
        (false, "tls { defaults { verify_server_hostname = true } }"),
        (false, "tls { internal_rpc { verify_server_hostname = true } }"),
        (false, "verify_server_hostname = true"),
    ] {
        fs::write(&file, format!(r#"{{"Config": {{"TLS": {{"VerifyServerHostname": {is_received}}}}}}}"#)).unwrap();
        let received = Received::read(&file).unwrap();
        let loaded = valid(examine_over(received.as_ref(), &[], &flags(&[BASE, own]), Config::dev())).unwrap();
        assert!(loaded.server.tls.internal_rpc.verify_server_hostname, "{own}");
    }
}
