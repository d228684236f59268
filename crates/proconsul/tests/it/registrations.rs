//! The services and checks of a server's own node, across restarts, reloads and changes of its tokens.
use std::{
    fs,
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{DEV, PROMPTLY, Running, http, proconsul, refusal};

/// A configuration file and a data directory.
struct Folder(TempDir);

impl Folder {
    fn new(config: &Value) -> Self {
        let folder = Self(TempDir::new().unwrap());
        folder.configure(config);
        folder
    }

    fn configure(&self, config: &Value) {
        fs::write(self.0.path().join("config.json"), config.to_string()).unwrap();
    }

    fn command(&self) -> Command {
        let mut command = proconsul();
        command.current_dir(&self.0).args(DEV.iter().filter(|argument| **argument != "--dev"));
        command.args(["--node=alone", "--data-dir=data", "--config-file=config.json"]);
        command
    }

    /// Starts a cluster of one, and waits until it has a leader. Dropping it kills the process.
    fn start(&self) -> Node {
        let node = Node(Running::of(&mut self.command()));
        node.wait_for("status/leader", |leader| leader.as_str().is_some_and(|leader| !leader.is_empty()));
        node
    }

    fn files(&self, directory: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.0.path().join("data").join(directory)).unwrap();
        entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file()).collect()
    }
}

struct Node(Running);

impl Node {
    /// Sends a request with the token `root`, and returns its status and its body.
    fn send(&self, verb: &str, path: &str, body: &Value) -> (u16, String) {
        let address = self.0.announced["listening"]["http"].as_str().unwrap().parse().unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = http::request(address, verb, &format!("/v1/{path}"), &["X-Consul-Token: root"], body.as_bytes());
        let response = response.unwrap();
        (response.status, response.text().into_owned())
    }

    #[track_caller]
    fn put(&self, path: &str, body: &Value) {
        let (status, text) = self.send("PUT", path, body);
        assert_eq!(status, 200, "{path}: {text}");
    }

    fn get(&self, path: &str) -> Value {
        serde_json::from_str(&self.send("GET", path, &Value::Null).1).unwrap_or_default()
    }

    #[track_caller]
    fn wait_for(&self, path: &str, holds: impl Fn(&Value) -> bool) {
        let start = Instant::now();
        while !holds(&self.get(path)) {
            assert!(start.elapsed() < 3 * PROMPTLY, "{path} stays {}", self.get(path));
            thread::sleep(Duration::from_millis(20));
        }
    }

    #[track_caller]
    fn wait_for_catalog(&self, names: &[&str]) {
        self.wait_for("catalog/services", |services| keys(services) == names);
    }
}

fn keys(object: &Value) -> Vec<&str> {
    object.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect()
}

fn with_ttl(name: &str) -> Value {
    json!({"Name": name, "Check": {"TTL": "1h"}})
}

#[test]
fn acknowledged_changes_survive_a_kill() {
    let folder = Folder::new(&json!({}));
    let node = folder.start();
    node.put("config", &json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}));
    let mut web = with_ttl("web");
    web["Connect"] = json!({"SidecarService": {"Check": {"TTL": "1h"}}});
    node.put("agent/service/register", &web);
    node.put("agent/service/register", &with_ttl("gone"));
    node.put("agent/service/deregister/gone", &Value::Null);
    node.put("agent/check/warn/service:web?note=slow", &Value::Null);
    node.put("agent/maintenance?enable=true&reason=disk", &Value::Null);
    let checks = node.get("agent/checks");
    assert_eq!(keys(&checks), ["_node_maintenance", "service:web", "service:web-sidecar-proxy"]);
    drop(node);

    let node = folder.start();
    assert_eq!(node.get("agent/checks"), checks);
    let sidecar = node.get("agent/service/web-sidecar-proxy");
    assert_eq!((&sidecar["Port"], &sidecar["Proxy"]["Config"]["protocol"]), (&json!(21000), &json!("http")));
    node.put("config", &json!({"Kind": "service-defaults", "Name": "web", "Protocol": "grpc"}));
    node.wait_for("catalog/service/web-sidecar-proxy", |it| it[0]["ServiceProxy"]["Config"]["protocol"] == "grpc");
    node.put("agent/service/deregister/web", &Value::Null);
    assert_eq!((keys(&node.get("catalog/services")), folder.files("services")), (vec!["consul"], vec![]));
}

#[test]
fn anti_entropy_removes_only_what_was_registered_after_the_upgrade() {
    let folder = Folder::new(&json!({}));
    // The agent's own registration returns after the first full sync, and the next one is a minute away.
    let register = |node: &Node, name: &str| {
        node.put("agent/service/register", &json!({"Name": "own"}));
        let (service, check) = (json!({"Service": name}), json!({"Name": name}));
        node.put(
            "catalog/register",
            &json!({"Node": "alone", "SkipNodeUpdate": true, "Service": service, "Check": check}),
        );
    };
    register(&folder.start(), "before");
    // The data of a server that ran without an agent lacks this file.
    fs::remove_file(folder.0.path().join("data/anti-entropy-since")).unwrap();
    register(&folder.start(), "later");
    let node = folder.start();
    node.put("agent/service/register", &json!({"Name": "own"}));
    node.wait_for_catalog(&["before", "consul", "own"]);
    node.wait_for("health/node/alone", |checks| {
        checks.as_array().into_iter().flatten().map(|check| &check["CheckID"]).eq(["before", "serfHealth"])
    });
}

#[test]
fn a_damaged_file_is_reported_and_kept_and_harms_no_other_service() {
    let folder = Folder::new(&json!({}));
    let node = folder.start();
    node.put("agent/service/register", &with_ttl("damaged"));
    let file = folder.files("services").remove(0);
    node.put("agent/service/register", &with_ttl("intact"));
    drop(node);
    fs::write(&file, r#"{"Token":"s3cret","Serv"#).unwrap();

    let node = folder.start();
    let line = node.0.logged("skipped a damaged file");
    assert!(line.contains(file.file_name().unwrap().to_str().unwrap()) && !line.contains("s3cret"), "{line}");
    assert_eq!(keys(&node.get("agent/checks")), ["service:intact"]);
    node.wait_for_catalog(&["consul", "intact"]);
    assert!(file.exists());
}

#[test]
fn a_service_whose_check_file_is_damaged_is_critical_in_the_catalog_until_the_check_is_registered_again() {
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}});
    let folder = Folder::new(&json!({"acl": acl}));
    let service = json!({"Name": "db", "Check": {"TTL": "1h", "Status": "passing"}});
    let has_status = |node: &Node, status| node.wait_for("health/checks/db", |checks| checks[0]["Status"] == status);
    let node = folder.start();
    node.wait_for("acl/token/self", Value::is_object);
    node.put("agent/service/register", &service);
    has_status(&node, "passing");
    drop(node);
    fs::write(&folder.files("checks")[0], "").unwrap();

    let node = folder.start();
    has_status(&node, "critical");
    node.put("agent/service/register", &service);
    node.put("agent/check/pass/service:db", &Value::Null);
    has_status(&node, "passing");
}

#[test]
fn a_damaged_check_of_an_unknown_service_stops_the_start_until_its_file_is_deleted() {
    let folder = Folder::new(&json!({}));
    folder.start().put("agent/service/register", &json!({"Name": "db", "Check": {"CheckID": "own", "TTL": "1h"}}));
    let file = folder.files("checks").remove(0);
    fs::write(&file, r#"{"Token":"s3cret","Che"#).unwrap();
    let error = refusal(&mut folder.command());
    let named = format!("without the check: data/checks/{}", file.file_name().unwrap().display());
    assert!(error.contains(&named) && !error.contains("s3cret"), "{error}");
    fs::remove_file(file).unwrap();
    assert_eq!(keys(&folder.start().get("agent/services")), ["db"]);
}

#[test]
fn a_reload_replaces_the_definitions_of_the_files_and_keeps_the_rest() {
    let service = |name: &str| json!({"name": name, "check": {"ttl": "1h"}});
    let folder = Folder::new(&json!({"services": [service("kept"), service("old")]}));
    let node = folder.start();
    node.put("agent/service/register", &with_ttl("api"));
    node.put("agent/check/pass/service:kept", &Value::Null);

    folder.configure(&json!({"services": [service("kept"), service("new")], "node_meta": {"rack": "2"}}));
    node.put("agent/reload", &Value::Null);
    node.wait_for_catalog(&["api", "consul", "kept", "new"]);
    node.wait_for("catalog/nodes", |nodes| nodes[0]["Meta"]["rack"] == "2");
    assert_eq!(node.get("health/checks/kept")[0]["Status"], "passing");

    folder.configure(&json!({"services": [{"name": "script", "check": {"args": ["true"], "interval": "1s"}}]}));
    let (status, text) = node.send("PUT", "agent/reload", &Value::Null);
    assert!(status == 500 && text.contains("Scripts are disabled"), "{status} {text}");
    assert_eq!(keys(&node.get("agent/services")), ["api", "kept", "new"]);
}

#[test]
fn a_service_that_acls_have_blocked_is_synced_once_the_agent_has_a_token() {
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}});
    let folder = Folder::new(&json!({"acl": acl, "services": [{"name": "web"}]}));
    let node = folder.start();
    node.0.logged("ACLs blocked the sync");
    node.wait_for_catalog(&["consul"]);
    node.put("agent/token/config_file_service_registration", &json!({"Token": "root"}));
    node.wait_for_catalog(&["consul", "web"]);
}

#[test]
fn a_blocking_query_returns_when_the_hash_of_its_service_changes() {
    let folder = Folder::new(&json!({}));
    let node = folder.start();
    node.put("agent/service/register", &json!({"Name": "web", "Port": 1}));
    let hash = node.get("agent/service/web")["ContentHash"].take();
    let address = node.0.announced["listening"]["http"].as_str().unwrap().parse().unwrap();
    let target = format!("/v1/agent/service/web?hash={}", hash.as_str().unwrap());
    let waiting = thread::spawn(move || http::request(address, "GET", &target, &[], b"").unwrap());
    node.put("agent/service/register", &json!({"Name": "other"}));
    node.put("agent/service/register", &json!({"Name": "web", "Port": 2}));
    assert!(waiting.join().unwrap().text().contains(r#""Port":2"#));
}
