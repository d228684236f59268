use proconsul_structs::service::ServicePort;

use super::*;

pub(super) const NEWER_HCL: &str = r#"
disable_kv_key_validation = false
restart_grace = "5m"
check_state_max_age = "0s"
token_dirs = "/a, /b"
http_config { read_timeout = "0s", write_timeout = "1s", read_header_timeout = "2s", idle_timeout = "10s" }
telemetry { certificate { enabled = false, critical_threshold_days = 1, warning_threshold_days = 2 } }
tls {
  defaults { tls_ecdh_curves = "x25519, CurveP256" }
  grpc { tls_min_version = "TLSv1_3" }
  https { tls_ecdh_curves = ["P-384"] }
}"#;

#[test]
fn the_keys_of_newer_consul_are_read() {
    let loaded = hcl(NEWER_HCL).unwrap();
    let NodeSettings { http_timeouts: http, certificate_telemetry: certificates, ecdh_curves, .. } = &loaded.node;
    assert!(!loaded.node.disable_kv_key_validation && loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    assert_eq!(loaded.node.token_dirs, ["/a", "/b"].map(PathBuf::from));
    assert_eq!([http.read, http.write, http.read_header, http.idle], [0, 1, 2, 10].map(Duration::from_secs));
    assert_eq!((loaded.parts.http.write_timeout, loaded.parts.http.idle_timeout), (http.write, http.idle));
    assert_eq!(loaded.features.connect.token_dirs, loaded.node.token_dirs);
    assert_eq!(loaded.setup().ecdh_curves.internal_rpc.len(), ecdh_curves.internal_rpc.len());
    assert_eq!(loaded.parts.http.tls_ecdh_curves.len(), ecdh_curves.https.len());
    assert_eq!(
        (certificates.enabled, certificates.critical_threshold_days, certificates.warning_threshold_days),
        (false, 1, 2)
    );
    assert_eq!(ecdh_curves.internal_rpc, ["X25519", "P-256"]);
    assert_eq!(ecdh_curves.grpc, ["X25519MLKEM768", "X25519", "P-256"]);
    assert_eq!(ecdh_curves.https, ["P-384"]);
}

#[test]
fn a_newer_key_without_effect_is_harmful_only_if_it_asks_for_something() {
    for (text, is_harmful) in [
        (r#"feature_gates { bootstrap = { "consul-ai" = true } }"#, true),
        (r#"feature_gates { bootstrap = { "localized-dns" = false } }"#, false),
        (r#"connect { virtual_ip_cidr_v4 = "10.0.0.0/8" }"#, true),
        (r#"connect { virtual_ip_cidr_v4 = "240.0.0.0/4" }"#, false),
        (r#"connect { virtual_ip_cidr_v6 = "2000::/3" }"#, true),
        (r#"federation_state_anti_entropy_sync_interval = "1m""#, false),
        (r#"reporting { snapshot_retention_time = "1h" }"#, true),
        (r#"telemetry { certificate { cache_duration = "1m" } }"#, false),
        (r#"service { name = "a", ai { role = "b" } }"#, true),
        (
            r#"service { name = "a", connect { sidecar_service { proxy { upstreams { destination_name = "b", destination_port = "c" } } } } }"#,
            true,
        ),
    ] {
        let loaded = hcl(text).unwrap();
        assert_eq!(loaded.warnings.first().map(|warning| warning.harmful), Some(is_harmful), "{text}");
    }
}

#[test]
fn invalid_values_of_newer_keys_are_errors() {
    for (text, fault) in [
        (r#"http_config { read_timeout = "10ms" }"#, "at least 1s"),
        (r#"http_config { write_timeout = "-1s" }"#, "is negative"),
        (r#"http_config { read_header_timeout = "0s" }"#, "at least 1s"),
        (r#"http_config { idle_timeout = "9s" }"#, "at least 10s"),
        (r#"tls { grpc { tls_ecdh_curves = "P-1" } }"#, "use some of X25519MLKEM768"),
        (r#"feature_gates { bootstrap = { other = true } }"#, "feature_gates.bootstrap.other"),
        (r#"restart_grace = "5m1s""#, "at most 5m"),
        (r#"check_state_max_age = "-1s""#, "is negative"),
        (r#"service { name = "a", ports { name = "b", port = 1 } }"#, "must be marked as Default"),
        (r#"service { name = "a", port = 1, ports { name = "b", port = 1, default = true } }"#, "both Port and Ports"),
    ] {
        let told = problems(hcl(text));
        assert!(told.len() == 1 && told[0].contains(fault), "{text}: {told:?}");
    }
}

#[test]
fn a_service_has_named_ports() {
    let text =
        r#"service { name = "a", ports = [{ name = "b", port = 1 }, { name = "c", port = 2, default = true }] }"#;
    let ports = hcl(text).unwrap().parts.agent.services.remove(0).ports.unwrap();
    assert_eq!(ports, [ServicePort::new("b", 1, false), ServicePort::new("c", 2, true)]);
}

#[test]
fn the_times_of_a_restart_come_from_a_file_a_variable_or_a_flag() {
    let seconds = |node: NodeSettings| (node.restart_grace.as_secs(), node.check_state_max_age.as_secs());
    assert_eq!(seconds(hcl("").unwrap().node), (0, 300));
    assert_eq!(seconds(hcl(NEWER_HCL).unwrap().node), (300, 0));
    let mut flags = Flags::default();
    flags.read_environment(|name| {
        ["PROCONSUL_RESTART_GRACE", "PROCONSUL_CHECK_STATE_MAX_AGE"].contains(&name).then(|| "7s".into())
    });
    assert_eq!(seconds(load_with(&[], &flags, Config::dev()).unwrap().node), (7, 7));
    flags.set.push((FLAGS.iter().find(|flag| flag.name == "restart-grace").unwrap(), vec!["8s".to_owned()]));
    assert_eq!(seconds(load_with(&[], &flags, Config::dev()).unwrap().node), (8, 7));
}

#[test]
fn inline_certificates_come_from_a_file_a_variable_or_a_flag_and_need_a_restart() {
    let [unset, set] = ["", "xds { inline_certificates = true }"].map(|text| hcl(text).unwrap());
    assert!(!unset.node.xds_inline_certificates && set.node.xds_inline_certificates);
    assert_eq!(unset.keys_needing_restart(&set), ["xds.inline_certificates"]);
    let with = |variable: &str, flag: Option<&str>| {
        let mut flags = Flags::default();
        flags.read_environment(|name| (name == "PROCONSUL_XDS_INLINE_CERTIFICATES").then(|| variable.into()));
        let row = FLAGS.iter().find(|flag| flag.name == "xds-inline-certificates").unwrap();
        flags.set.extend(flag.map(|value| (row, vec![value.to_owned()])));
        load_with(&[], &flags, Config::dev()).ok().map(|loaded| loaded.node.xds_inline_certificates)
    };
    assert_eq!([with("1", None), with("true", Some("false")), with("yes", None)], [Some(true), Some(false), None]);
}
