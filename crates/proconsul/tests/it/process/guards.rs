//! Guards of the HTTP API: streams end with their token, blocked paths, secrets in the log, and the settings that are shown.
use super::*;

const ACL: &str = r#"acl { enabled = true, default_policy = "deny", tokens { initial_management = "root" } }"#;
const SECRET: &str = "5ec2e700-0000-4000-8000-000000000000";

#[test]
fn streams_of_logs_and_metrics_end_with_their_token() {
    const ID: &str = "1d000000-0000-4000-8000-000000000000";
    let folder = Folder::new(ACL);
    let server = folder.start(&["-dev"]);
    let policies = r#"[{"Name": "global-management"}]"#;
    let token = format!(r#"{{"AccessorID": "{ID}", "SecretID": "{SECRET}", "Policies": {policies}}}"#);
    eventually("the token is created", || put(&server, "/v1/acl/token?token=root", &token) == 200);
    let record = format!("/v1/acl/token/{ID}?token=root");
    for (path, verb, body) in [("metrics/stream", "PUT", "{}"), ("monitor", "DELETE", "")] {
        assert_eq!(put(&server, &record, &token), 200);
        let (head, stream) = open(http(&server), "GET", &format!("/v1/agent/{path}?token={SECRET}"), &[], b"").unwrap();
        assert_eq!(head.status, 200);
        assert_eq!(request(http(&server), verb, &record, &[], body.as_bytes()).unwrap().status, 200);
        // An interval of metrics may end meanwhile, with thousands of lines.
        let began = std::time::Instant::now();
        for _ in stream.lines().map(Result::unwrap).take_while(|line| line != "0") {
            assert!(began.elapsed() < proconsul_testkit::PATIENCE, "{path} goes on");
        }
    }
}

#[test]
fn block_endpoints_covers_profiles_and_the_ui() {
    let folder = Folder::new(r#"http_config { block_endpoints = ["/debug/pprof", "/ui", "/robots"] }"#);
    let server = folder.start(&["-dev"]);
    for path in ["/debug/pprof", "/debug/pprof/", "/debug/%70prof/heap", "/ui/", "/robots.txt"] {
        assert_eq!(get(&server, path).status, 403, "{path}");
    }
    assert_eq!(get(&server, "/v1/agent/self").status, 200);
}

#[test]
fn block_endpoints_covers_the_resource_api() {
    let folder = Folder::new(r#"http_config { block_endpoints = ["/api/demo/v2/artist"] }"#);
    let server = folder.start(&["-dev"]);
    eventually("another type is served", || get(&server, "/api/demo/v2/album").status == 200);
    for (path, status) in [
        ("/api/demo/v2/artist", 403),
        ("/api/demo/v2/artist/a", 403),
        ("/%61pi/demo/v2/%61rtist/a", 403),
        ("/api/demo%2Fv2%2Fartist/a", 403),
        // No other spelling reaches the type.
        ("/api/demo/v2/Artist/a", 404),
        ("/api/Demo/V2/artist/a", 404),
        ("/api//demo/v2/artist/a", 307),
        ("/api/demo/v2/album/../artist/a", 307),
    ] {
        for verb in ["GET", "PUT", "DELETE"] {
            assert_eq!(request(http(&server), verb, path, &[], b"").unwrap().status, status, "{verb} {path}");
        }
    }
}

#[test]
fn ca_roots_are_cached_only_with_use_cache() {
    for (use_cache, expected) in [(true, Some("HIT")), (false, None)] {
        let folder = Folder::new(&format!("http_config {{ use_cache = {use_cache} }}"));
        let server = folder.start(&["-dev"]);
        for path in ["/v1/agent/connect/ca/roots", "/v1/agent/connect/ca/roots?cached"] {
            eventually("there is a root", || get(&server, path).text().contains("BEGIN CERTIFICATE"));
            assert_eq!(get(&server, path).header("x-cache"), expected, "{path}");
        }
    }
}

#[test]
fn a_token_in_a_mistyped_url_reaches_neither_the_log_nor_an_error() {
    let folder = Folder::new("");
    let server = folder.start(&["-dev"]);
    let (_, stream) = open(http(&server), "GET", "/v1/agent/monitor?loglevel=debug", &[], b"").unwrap();
    for start in [
        "kv/a?stale?token=",
        "kv/a?dc=east?token=",
        "kv/a?cas=1?Token=",
        "kv/a?token%3D",
        "kv/a?X-Consul-Token=",
        "kv/a%3Ftoken=",
        "agent/service/a&token=",
    ] {
        let response = get(&server, &format!("/v1/{start}{SECRET}"));
        assert!(!response.text().contains(SECRET), "{}", response.text());
    }
    get(&server, "/v1/kv/last");
    for line in stream.lines().map(Result::unwrap).take_while(|line| !line.contains("/v1/kv/last")) {
        assert!(!line.contains(SECRET), "{line}");
    }
}

#[test]
fn self_shows_the_settings_in_effect_after_a_reload() {
    let folder = Folder::new("enable_script_checks = true");
    let server = folder.start(&["-dev"]);
    let mut expected = json(&server, "/v1/agent/self")["DebugConfig"].take();
    let blocked = r#"http_config { block_endpoints = ["/v1/kv"] }"#;
    folder.configure(&[ACL, blocked, "dns_config { only_passing = true }", "limits { rpc_max_burst = 7 }"].join("\n"));
    assert_eq!(put(&server, "/v1/agent/reload", ""), 200);
    expected["DNSOnlyPassing"] = true.into();
    expected["RPCMaxBurst"] = 7.into();
    assert_eq!(json(&server, "/v1/agent/self")["DebugConfig"], expected);
}

#[test]
fn self_shows_the_reloaded_settings_of_raft() {
    let folder = Folder::new("");
    let server = folder.start(&KEEPING);
    folder.configure("raft_snapshot_threshold = 120\nraft_trailing_logs = 777");
    assert_eq!(put(&server, "/v1/agent/reload", ""), 200);
    let shown = json(&server, "/v1/agent/self")["DebugConfig"].take();
    assert_eq!([&shown["RaftSnapshotThreshold"], &shown["RaftTrailingLogs"]], [120, 777]);
}

#[test]
fn the_checks_of_the_node_are_not_repeated_without_limit() {
    let folder = Folder::new("");
    let server = folder.start(&["-dev"]);
    for id in 0..40 {
        assert_eq!(put(&server, "/v1/agent/service/register", &format!(r#"{{"Name": "web", "ID": "{id}"}}"#)), 200);
    }
    let check = format!(r#"{{"Name": "large", "TTL": "1h", "Notes": "{}"}}"#, "n".repeat(450_000));
    assert_eq!(put(&server, "/v1/agent/check/register", &check), 200);
    assert_eq!(get(&server, "/v1/agent/health/service/name/web").status, 400);
    assert_eq!(get(&server, "/v1/agent/health/service/name/web?format=text").text(), "critical");
}

#[test]
fn upstreams_are_counted_before_they_are_validated() {
    let folder = Folder::new("");
    let server = folder.start(&["-dev"]);
    let body = format!(r#"{{"Name": "web", "Proxy": {{"Upstreams": [{}{{}}]}}}}"#, "{},".repeat(19_999));
    let response = request(http(&server), "PUT", "/v1/agent/service/register", &[], body.as_bytes()).unwrap();
    assert!(response.text().contains("20000 checks and upstreams"), "{}", response.text());
}
