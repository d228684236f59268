//! A client agent whose data directory rejects writes.
//!
//! A file size limit of zero stands in for a full disk: it needs no privileges, and the test can lift it while the agent runs.
#![cfg(target_os = "linux")]

use rustix::process::{Pid, Resource, getrlimit, prlimit};

use super::*;

const NEW_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQ==";
const PROXY: &str = "agent/service/api-sidecar-proxy";

fn start_on_full_disk(folder: &Folder, config: &Value) -> Node {
    let agent = folder.client_command(config);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"trap '' XFSZ; ulimit -Sf 0 && exec "$0" "$@""#]).arg(agent.get_program());
    Node(Running::of(shell.args(agent.get_args()).current_dir(&folder.0).env_remove("RUST_LOG")))
}

#[test]
fn an_agent_starts_and_is_drained_on_a_full_disk_and_saves_everything_afterwards() {
    let folder = Folder::new();
    let server = folder.server("server", &json!({"encrypt": GOSSIP_KEY}));
    let config = json!({"encrypt": GOSSIP_KEY, "retry_join": [server.address("serf_lan")]});
    let mut client = folder.client(&config);
    client.await_text("catalog/nodes", "server");
    let service = json!({"Name": "api", "Port": 1, "Connect": {"SidecarService": {"Check": {"TTL": "1h"}}}});
    client.send("PUT", "agent/service/register", &service.to_string()).unwrap();
    // It leaves, so that it may return on another port.
    client.0.signal("TERM");
    client.0.ended(PROMPTLY);
    let serf = folder.0.path().join("data/serf");
    fs::write(serf.join("local.snapshot"), "clock: 1\nclo").unwrap();

    let client = start_on_full_disk(&folder, &config);
    server.await_text("health/service/api?passing", "api");
    let error = client.send("PUT", "agent/maintenance?enable=true", "").unwrap_err();
    assert!(error.contains("in effect, but not saved"), "{error}");
    server.await_text("health/node/web", "_node_maintenance");
    server.send("PUT", "config", r#"{"Kind": "service-defaults", "Name": "api", "Protocol": "grpc"}"#).unwrap();
    client.await_text(PROXY, "grpc");
    for (verb, what) in [("POST", "install"), ("PUT", "use")] {
        until(what, || match server.send(verb, "operator/keyring", &json!({"Key": NEW_KEY}).to_string()) {
            Err(error) if error.contains("in effect, but not saved") => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }

    prlimit(Pid::from_raw(client.0.id().try_into().unwrap()), Resource::Fsize, getrlimit(Resource::Fsize)).unwrap();
    for _file in ["services and checks", "serf keyring", "serf snapshot"] {
        client.0.logged("the changes are saved");
    }
    drop((client, server));
    assert!(fs::read_to_string(serf.join("local.keyring")).unwrap().contains(NEW_KEY));
    assert!(fs::read_to_string(serf.join("local.snapshot")).unwrap().contains("\nalive: server"));
    // The server's port may belong to another test by now.
    fs::remove_file(serf.join("local.snapshot")).unwrap();
    let client = folder.client(&json!({}));
    client.await_text("agent/checks", "_node_maintenance");
    client.await_text(PROXY, "grpc");
}

#[test]
#[ignore = "needs namespaces"]
fn an_agent_starts_with_its_tokens_and_deregisters_on_a_read_only_disk() {
    let folder = Folder::new();
    let mut acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}});
    let server = folder.server("server", &json!({"acl": acl}));
    acl["enable_token_persistence"] = true.into();
    let config = json!({"acl": acl, "retry_join": [server.address("serf_lan")], "pid_file": "data/pid"});
    let mut client = folder.client(&config);
    until("the token", || client.send("PUT", "agent/token/agent", r#"{"Token": "root"}"#).map(drop));
    client.send("PUT", "agent/service/register", r#"{"Name": "api"}"#).unwrap();
    client.0.signal("TERM");
    client.0.ended(PROMPTLY);

    let read_only = |namespaces| {
        let script = r#"mount --bind data data && mount -o remount,bind,ro data && exec "$0" "$@""#;
        let mut command = Command::new("unshare");
        command.args([namespaces, "sh", "-c", script]).current_dir(&folder.0);
        command
    };
    let works = |namespaces: &&'static str| read_only(*namespaces).arg("true").status().is_ok_and(|it| it.success());
    let namespaces = ["-m", "-rm"].into_iter().find(works).expect("this user can mount with unshare(1)");
    let agent = folder.client_command(&config);
    let client = Node(Running::of(read_only(namespaces).arg(agent.get_program()).args(agent.get_args())));
    client.await_text("catalog/service/api", "api");
    let error = client.send("PUT", "agent/service/deregister/api", "").unwrap_err();
    assert!(error.contains("in effect, but not saved"), "{error}");
    // Only the persisted agent token may remove it.
    until("the removal", || {
        server.send("GET", "catalog/services", "").and_then(|it| if it.contains("api") { Err(it) } else { Ok(()) })
    });
}
