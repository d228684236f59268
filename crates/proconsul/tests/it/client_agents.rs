//! Client agents in front of a server.
mod default_policy; // the ACL default of an agent that sets none
mod disk; // a data directory that rejects writes
mod faults; // the cache, and servers that fail
mod intentions; // the default for callers without an intention
mod isolation; // dead datacenters, and servers without a leader

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::{Command, Output},
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{DEV, PROMPTLY, Running, code, err, http, out, proconsul};

const JWT_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAqgErACud64RcS7S6xk4XnH7bfMFd/dbOpdobRJ+07/8=\n-----END PUBLIC KEY-----";

/// Token of [`JWT_KEY`] for the subject `web`, valid until 2100.
const JWT: &str = "eyJhbGciOiJFZERTQSJ9.eyJuYmYiOjEsImV4cCI6NDEwMjQ0NDgwMCwic3ViIjoid2ViIn0.\
    jN-WpxXkgdkvb-6pxsCU1Qxi_eAh4KcbJE-pDDT0-D2CIvHFHpalclzIXXdz4OR5QSSx5Hf3GWB3Q8OQMZ7SAQ";

const GOSSIP_KEY: &str = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";

/// The working directory of a test's processes. The client agent `web` has the data directory `data` in it.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = proconsul();
        command.current_dir(&self.0).args(arguments);
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    fn server(&self, name: &str, config: &Value) -> Node {
        fs::write(self.0.path().join("server.json"), config.to_string()).unwrap();
        Node(Running::of(self.command(&DEV).args(["--config-file=server.json", "--node", name])))
    }

    fn client_command(&self, config: &Value) -> Command {
        fs::write(self.0.path().join("client.json"), config.to_string()).unwrap();
        let mut command = self.command(&["agent", "--json", "-node=web", "-data-dir=data", "-config-file=client.json"]);
        command.args(["-bind=127.0.0.1", "-serf-lan-port=0", "-admin-port=-1"]);
        command
    }

    fn client(&self, config: &Value) -> Node {
        Node(Running::of(&mut self.client_command(config)))
    }

    /// Starts a server that demands client certificates and tokens, and has these further keys.
    fn strict_server(&self, mut config: Value) -> Node {
        for arguments in [&["tls", "ca", "create"][..], &["tls", "cert", "create", "--server"]] {
            assert_eq!(code(&self.run(arguments)), Some(0));
        }
        config["encrypt"] = GOSSIP_KEY.into();
        config["acl"] = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}});
        config["tls"] = json!({"internal_rpc": {
            "ca_file": "consul-agent-ca.pem", "cert_file": "dc1-server-consul-0.pem", "key_file": "dc1-server-consul-0-key.pem",
            "verify_incoming": true, "verify_server_hostname": true,
        }});
        self.server("server", &config)
    }

    /// Waits until `doctor agent` finds these causes.
    #[track_caller]
    fn await_diagnosis(&self, expected: &[&str]) {
        until("the diagnosis", || {
            let output = self.run(&["doctor", "agent", "--json", "--admin", "data"]);
            let report: Value = serde_json::from_slice(&output.stdout).map_err(|_| err(&output))?;
            let causes: Vec<_> = report["findings"].as_array().unwrap().iter().map(|it| &it["cause"]).collect();
            assert_eq!(code(&output), Some(i32::from(!causes.is_empty())));
            if causes.into_iter().eq(expected) { Ok(()) } else { Err(report.to_string()) }
        });
    }
}

struct Node(Running);

impl Node {
    fn address(&self, port: &str) -> &str {
        self.0.announced["listening"][port].as_str().unwrap()
    }

    /// Sends a request with the token `root`, and returns the body of a success.
    fn send(&self, verb: &str, path: &str, body: &str) -> Result<String, String> {
        let (address, target) = (self.address("http").parse().unwrap(), format!("/v1/{path}"));
        let response = http::request(address, verb, &target, &["X-Consul-Token: root"], body.as_bytes()).unwrap();
        let text = response.text().into_owned();
        if response.status == 200 { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    fn await_text(&self, path: &str, wanted: &str) {
        until(path, || {
            self.send("GET", path, "").and_then(|text| if text.contains(wanted) { Ok(()) } else { Err(text) })
        });
    }
}

#[track_caller]
fn until(what: &str, mut attempt: impl FnMut() -> Result<(), String>) {
    let began = Instant::now();
    while let Err(found) = attempt() {
        assert!(began.elapsed() < PROMPTLY, "{what} stays {found}");
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn services_that_are_registered_without_a_server_outlive_a_kill_and_reach_every_new_cluster() {
    let folder = Folder::new();
    let client = folder.client(&json!({}));
    client.send("PUT", "agent/service/register", r#"{"Name": "api", "Check": {"TTL": "1h"}}"#).unwrap();
    assert!(client.send("GET", "kv/a", "").unwrap_err().contains("No known Consul servers"));
    folder.await_diagnosis(&["no-server-known"]);
    drop(client);

    let mut client = folder.client(&json!({}));
    let id = fs::read_to_string(folder.0.path().join("data/node-id")).unwrap();
    let join = json!({"retry_join": [client.address("serf_lan")]});
    let first = folder.server("first", &join);
    first.await_text("health/service/api", &id);
    folder.await_diagnosis(&[]);
    client.send("PUT", "kv/a", "through the client").unwrap();
    assert_eq!(first.send("GET", "kv/a?raw", "").unwrap(), "through the client");
    for (command, wanted) in [("servers", "first"), ("conns", "to:"), ("members", "client")] {
        let output = folder.run(&[command, "--admin", "data"]);
        assert!(out(&output).contains(wanted), "{command}: {}{}", out(&output), err(&output));
    }

    // The second server has an empty catalog, and only its arrival makes the agent sync before a minute has passed.
    drop(first);
    let second = folder.server("second", &join);
    second.await_text("health/service/api", &id);

    client.0.signal("TERM");
    assert!(client.0.ended(PROMPTLY).success());
    second.await_text("health/node/web", "[]");
}

#[test]
fn auto_encrypt_gets_a_certificate_and_the_doctor_names_the_missing_permission() {
    let folder = Folder::new();
    let server = folder.strict_server(json!({"auto_encrypt": {"allow_tls": true}}));
    let client = folder.client(&json!({
        "auto_encrypt": {"tls": true}, "tls": {"defaults": {"ca_file": "consul-agent-ca.pem"}},
        "encrypt": GOSSIP_KEY, "retry_join": [server.address("serf_lan")], "ports": {"server": server.0.address.port()},
        "acl": {"enabled": true, "default_policy": "deny", "tokens": {"agent": "root"}}, "service": {"name": "api"},
    }));
    folder.await_diagnosis(&["denied"]);
    let advice = out(&folder.run(&["doctor", "agent", "api", "--admin", "data"]));
    assert!(advice.contains(r#"acl.tokens.default, which needs service:write on "api""#), "{advice}");
    client.send("PUT", "agent/token/default", r#"{"Token": "root"}"#).unwrap();
    server.await_text("catalog/service/api", r#""web""#);
    folder.await_diagnosis(&[]);
}

#[test]
fn auto_config_gets_keys_and_a_token_and_needs_its_jwt_only_once() {
    let folder = Folder::new();
    let authorizer = json!({
        "jwt_validation_pub_keys": [JWT_KEY], "claim_mappings": {"sub": "name"}, "claim_assertions": [r#"value.name == "${node}""#],
    });
    let server =
        folder.strict_server(json!({"auto_config": {"authorization": {"enabled": true, "static": authorizer}}}));
    let mut config = json!({
        "auto_config": {"enabled": true, "intro_token": JWT, "server_addresses": [server.address("rpc")]},
        "tls": {"defaults": {"ca_file": "consul-agent-ca.pem", "verify_outgoing": true}},
    });
    for (intro_token, start) in [(JWT, "first"), ("expired", "second")] {
        (config["auto_config"]["intro_token"], config["node_meta"]) = (intro_token.into(), json!({"start": start}));
        let client = folder.client(&config);
        // Only the agent's own token writes the metadata.
        server.await_text("catalog/node/web", start);
        let own: Value = serde_json::from_str(&client.send("GET", "agent/self", "").unwrap()).unwrap();
        assert_eq!((&own["Config"]["Server"], &own["DebugConfig"]["ACLsEnabled"]), (&json!(false), &json!(true)));
    }
    let file = fs::metadata(folder.0.path().join("data/auto-config.json")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);

    // The file is damaged, and its successor cannot be written yet.
    let file = folder.0.path().join("data/auto-config.json");
    fs::write(&file, "{").unwrap();
    fs::create_dir(file.with_extension("json.tmp")).unwrap();
    config["auto_config"]["intro_token"] = JWT.into();
    let client = folder.client(&config);
    client.0.logged("set aside a damaged file");
    config["node_meta"] = json!({"start": "reloaded"});
    fs::write(folder.0.path().join("client.json"), config.to_string()).unwrap();
    client.0.signal("HUP");
    server.await_text("catalog/node/web", "reloaded");
    fs::remove_dir(file.with_extension("json.tmp")).unwrap();
    client.0.logged("the changes are saved");
    assert!(file.exists());
}

#[test]
#[ignore = "needs root"]
fn root_leaves_the_files_of_a_client_agent_to_consuls_user() {
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
    let id = "6b1a3c0e-52f4-4d8a-9c27-0f3e5d7a9b11";
    for is_killed in [false, true] {
        let folder = Folder::new();
        let data = folder.0.path().join("data");
        fs::create_dir(&data).unwrap();
        std::os::unix::fs::chown(&data, Some(65534), Some(65534)).unwrap();
        let mut client = folder.client(&json!({"node_id": id, "encrypt": GOSSIP_KEY, "log_file": "data/agent.log"}));
        client.send("PUT", "agent/service/register", r#"{"Name": "api", "Check": {"TTL": "1h"}}"#).unwrap();
        client.0.signal(if is_killed { "KILL" } else { "TERM" });
        client.0.ended(PROMPTLY);
        if is_killed {
            let output = folder.run(&["migrate", "to-consul", "-data-dir=data", "-config-file=client.json"]);
            assert!(output.status.success(), "{output:?}");
        }
        let of_root = Command::new("find").args([".", "-user", "0"]).current_dir(&data).output().unwrap();
        assert!(data.join("services").is_dir());
        assert_eq!(out(&of_root), "", "killed: {is_killed}");
    }
}

#[test]
fn the_data_directory_of_a_server_is_refused() {
    let folder = Folder::new();
    drop(Running::keeping(&folder.0.path().join("data")));
    let output = folder.client_command(&json!({})).output().unwrap();
    assert!(code(&output) == Some(1) && err(&output).contains("add -server"), "{}", err(&output));
}
