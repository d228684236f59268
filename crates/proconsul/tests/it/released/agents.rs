//! The data directories in a release's `data.tar.gz`. The gossip keys, the members and the agent tokens come only from there.
use std::{fs, process::Command, time::Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{AGENT_RELEASES, IMPORTING_RELEASES, released};
use crate::support::{PROMPTLY, Refusing, Running, back_off, http, proconsul};

const GOSSIP_KEY: &str = "cmVsZWFzZWQtZ29zc2lwLWtleS1vZi10aGUtdGVzdHM=";

/// Paths of the HTTP API, each with a text that its response has on the nodes `server` and `client`.
const AGENT_DATA: &[(&str, &str)] = &[
    ("agent/service/api", r#""Tags":["released"]"#),
    ("agent/service/api-proxy", r#""protocol":"http""#),
    ("agent/checks", "released-output"),
    ("agent/checks", "released-reason"),
];

/// The same for the data of the cluster.
const CLUSTER_DATA: &[(&str, &str)] = &[
    ("kv/released/in-snapshot?raw", "released"),
    ("kv/released/in-log?raw", "released"),
    ("catalog/service/web", "8080"),
    ("session/list", "released"),
    ("query/released/execute", "192.0.2.1"),
    ("acl/policy/name/released", "key_prefix"),
    ("acl/tokens", "enrolled"),
    ("catalog/gateway-services/released", r#""web""#),
    ("agent/connect/ca/leaf/api", "BEGIN CERTIFICATE"),
    ("operator/keyring", GOSSIP_KEY),
];

struct Directories(TempDir);

impl Directories {
    fn unpack(release: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let status =
            Command::new("tar").arg("-xzf").arg(released(release, "data.tar.gz")).current_dir(&folder).status();
        assert!(status.expect("tar(1) is there").success());
        Self(folder)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    /// Replaces every address in a file, because the recorded ports may belong to anybody by now.
    fn redirect(&self, file: &str, address: &str) {
        let text = self.read(file);
        let parts: Vec<_> = text.split("127.0.0.1:").map(|part| part.trim_start_matches(char::is_numeric)).collect();
        fs::write(self.0.path().join(file), parts.join(address)).unwrap();
    }

    /// Starts a node whose gossip snapshot has all members at `members`.
    fn start(&self, name: &str, members: &str, config: &Value) -> Running {
        let id = self.read(&format!("{name}/node-id"));
        for pool in ["local", "remote"] {
            let file = format!("{name}/serf/{pool}.snapshot");
            if self.0.path().join(&file).exists() {
                self.redirect(&file, members);
            }
        }
        fs::write(self.0.path().join("config.json"), config.to_string()).unwrap();
        let mut command = proconsul();
        command.current_dir(&self.0).args(["agent", "--json", "-node", name, "-data-dir", name]);
        command.args(["-config-file=config.json", "-bind=127.0.0.1", "-serf-lan-port=0", "-admin-port=-1"]);
        if self.0.path().join(name).join("raft").exists() {
            command.args(["-server", "-bootstrap", "-server-port=0", "-serf-wan-port=0", "-grpc-tls-port=-1"]);
        }
        let node = Running::of(&mut command);
        await_text(&node, "recovery", "agent/self", id.trim());
        node
    }
}

/// Waits for a successful response that contains `wanted`.
fn await_text(node: &Running, token: &str, path: &str, wanted: &str) {
    let address = node.announced["listening"]["http"].as_str().unwrap().parse().unwrap();
    let began = Instant::now();
    loop {
        let response =
            http::request(address, "GET", &format!("/v1/{path}"), &[&format!("X-Consul-Token: {token}")], b"").unwrap();
        if response.status == 200 && response.text().contains(wanted) {
            return;
        }
        assert!(began.elapsed() < PROMPTLY, "{path} lacks {wanted}: {}\n{:#?}", response.text(), node.log_lines());
        back_off(began);
    }
}

#[test]
fn a_released_server_and_its_client_agent_start_with_all_their_data() {
    let config = json!({
        "acl": {"enabled": true, "default_policy": "deny", "enable_token_persistence": true},
        "server_rejoin_age_max": "876000h", "performance": {"raft_multiplier": 1}, "node_meta": {"start": "upgraded"},
    });
    for release in AGENT_RELEASES {
        let directories = Directories::unpack(release);
        let nobody = Refusing::new();
        let server = directories.start("server", &nobody.address, &config);
        CLUSTER_DATA.iter().for_each(|(path, wanted)| await_text(&server, "root", path, wanted));
        if IMPORTING_RELEASES.contains(release) {
            // The token `counted` has made these calls before the upgrade, and none since.
            await_text(&server, "root", "proconsul/token-usage", r#""Reads":7,"Writes":0,"Denied":0"#);
        }
        let client = directories.start("client", server.announced["listening"]["serf_lan"].as_str().unwrap(), &config);
        for node in [&server, &client] {
            AGENT_DATA.iter().for_each(|(path, wanted)| await_text(node, "root", path, wanted));
        }
        // This write needs the client's gossip snapshot, its keyring and its agent token.
        await_text(&server, "root", "catalog/node/client", "upgraded");
    }
}

#[test]
fn a_released_client_agent_with_auto_config_starts_without_a_server() {
    for release in AGENT_RELEASES {
        let directories = Directories::unpack(release);
        let nobody = Refusing::new();
        directories.redirect("enrolled/auto-config.json", &nobody.address);
        let stored: Value = serde_json::from_str(&directories.read("enrolled/auto-config.json")).unwrap();
        fs::write(directories.0.path().join("ca.pem"), stored["ExtraCACertificates"][0].as_str().unwrap()).unwrap();
        let config = json!({
            "auto_config": {"enabled": true, "intro_token": "expired", "server_addresses": [nobody.address]},
            "tls": {"defaults": {"ca_file": "ca.pem", "verify_outgoing": true}},
            "acl": {"tokens": {"agent_recovery": "recovery"}},
        });
        let client = directories.start("enrolled", &nobody.address, &config);
        await_text(&client, "recovery", "agent/self", r#""ACLsEnabled":true"#);
        client.logged("certificate has expired");
    }
}

#[test]
fn a_check_starts_with_the_status_that_a_release_has_saved() {
    // Without the file `result` the script hangs, so the output can only be the saved one.
    let config = json!({
        "check": {"name": "released", "args": ["sh", "-c", "cat result || exec sleep 30"], "interval": "1h", "timeout": "1h"},
        "enable_local_script_checks": true, "check_state_max_age": "876000h",
    });
    for release in IMPORTING_RELEASES {
        let directories = Directories::unpack(release);
        // A status counts only until the machine reboots.
        let file = "checked/check-statuses.json";
        let mut saved: Value = serde_json::from_str(&directories.read(file)).unwrap();
        saved["Boot"] = json!(fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim());
        fs::write(directories.0.path().join(file), saved.to_string()).unwrap();
        let nobody = Refusing::new();
        await_text(&directories.start("checked", &nobody.address, &config), "", "agent/checks", "released-result");
    }
}

#[test]
fn a_server_that_a_release_has_imported_starts_with_consuls_data_and_its_own() {
    let config =
        json!({"datacenter": "east", "server_rejoin_age_max": "876000h", "performance": {"raft_multiplier": 1}});
    for release in IMPORTING_RELEASES {
        let directories = Directories::unpack(release);
        let nobody = Refusing::new();
        let server = directories.start("imported", &nobody.address, &config);
        for key in ["first", "last", "released/after-import"] {
            await_text(&server, "", &format!("kv/{key}"), key);
        }
    }
}
