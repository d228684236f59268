//! Rights as operators see them: explanations, the dry run, and the log.
use serde_json::{Value, json};

use super::servers::{Node, leader};
use crate::support::{Running, err, out, run};

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";
const ACCESSOR: &str = "acce5502-0000-4000-8000-000000000000";
const SECRET: &str = "5ec2e700-0000-4000-8000-000000000000";

/// Server with a token that has a service identity, and two policies through a role.
fn guarded(more: &str) -> Running {
    let block = format!(
        r#"acl {{ enabled = true default_policy = "deny" {more} tokens {{ initial_management = "{MANAGEMENT}" }} }}"#
    );
    let server = Running::dev_with(&["--hcl", &block, "--log-level", "debug"]);
    let set = |method: &str, field: &str, record: Value| {
        server.reply(method, &json!({"Token": MANAGEMENT, field: record}).to_string())
    };
    set("ACL.PolicySet", "Policy", json!({"Name": "app", "Rules": "\nkey_prefix \"app/\" { policy = \"list\" }"}));
    set("ACL.PolicySet", "Policy", json!({"Name": "far", "Rules": "operator = \"write\"", "Datacenters": ["dc2"]}));
    set("ACL.RoleSet", "Role", json!({"Name": "team", "Policies": [{"Name": "app"}, {"Name": "far"}]}));
    let token = json!({"AccessorID": ACCESSOR, "SecretID": SECRET, "Roles": [{"Name": "team"}], "ServiceIdentities": [{"ServiceName": "web"}]});
    server.reply("ACL.TokenSet", &json!({"Token": MANAGEMENT, "Create": true, "ACLToken": token}).to_string());
    server
}

#[test]
fn explain_names_the_rule_and_its_policy() {
    let server = guarded("");
    let explain = |words: &str| {
        let output = run(&format!("acl explain {words} --server {}", server.address).split(' ').collect::<Vec<_>>());
        out(&output) + &err(&output)
    };
    let rule = r#"key_prefix "app/" { policy = "list" }  (policy app, line 2, through the role team)"#;
    for (question, answer) in [
        ("KEY app/x", &*format!("in dc1\nread   allowed  {rule}\nlist   allowed  {rule}\nwrite  denied   {rule}\n")),
        ("intention web", r#"write  denied   service "web" { policy = "write" }  (builtin/service web)"#),
        ("mesh", "read   denied   no rule: the default policy"),
        ("acl", "only a rule grants it"),
        ("key", "give the name of the key"),
        ("web", "name the kind of resource first"),
    ] {
        for who in [format!("--token {SECRET}"), format!("--token {MANAGEMENT} --accessor-id {ACCESSOR}")] {
            let said = explain(&format!("{question} {who}"));
            assert!(said.contains(answer) && !said.contains(SECRET), "{question}: {said}");
        }
    }
    assert!(explain("node n").contains("read   denied   no rule"), "the anonymous token");
}

#[test]
fn the_log_names_the_accessor_and_never_the_secret() {
    let server = guarded("dry_run = true");
    let put = |key: &str| {
        server.call("KVS.Apply", &json!({"Op": "set", "DirEnt": {"Key": key}, "Token": SECRET}).to_string())
    };
    assert!(put("uncovered").status.success());
    assert!(err(&put("app/x")).contains("Permission denied"));
    let mut log = String::new();
    while !log.contains("an access is refused") {
        log += &(server.logged("") + "\n");
    }
    let has = |parts: &[&str]| log.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(
        has(&["would refuse", ACCESSOR, "key:write", "uncovered"]) && has(&["an access is refused", ACCESSOR]),
        "{log}"
    );
    assert!(!has(&[SECRET]) && !has(&[MANAGEMENT]), "{log}");
}

#[test]
fn a_dry_run_counts_what_deny_then_refuses() {
    let mut node = Node::new(1);
    node.config["acl"] = json!({"enabled": true, "default_policy": "deny", "dry_run": true});
    node.start();
    leader(std::slice::from_ref(&node));
    let read = r#"rpc call KVS.Get -d {"Key":"k"}"#;
    node.says(read);
    let is_counted = |line: &str| line.contains("acl_dry_run_denied") && line.ends_with(r#"{permission="key:read"} 1"#);
    assert!(node.metrics().lines().any(is_counted));
    node.stop();
    node.config["acl"]["dry_run"] = json!(false);
    node.start();
    leader(std::slice::from_ref(&node));
    assert!(err(&node.run(read)).contains("anonymous token lacks permission 'key:read'"));
}

/// Runs `acl set-agent-token recovery`, and returns all that it prints.
fn set_recovery_token(secret: &str, access: &[&str]) -> String {
    let output = run(&[&["acl", "set-agent-token", "recovery", secret], access].concat());
    out(&output) + &err(&output)
}

#[test]
fn a_token_that_is_set_while_the_server_runs_holds_until_sighup() {
    let server = guarded("");
    let is_known = || server.call("Catalog.ListNodes", r#"{"Token":"s3cret"}"#).status.success();
    assert!(set_recovery_token("s3cret", &["--admin", server.admin()]).contains("PROCONSUL_ADMIN_TOKEN"));
    assert!(!is_known());
    let said = set_recovery_token("s3cret", &["--admin", server.admin(), "--token", server.token()]);
    assert!(
        said.starts_with("ACL token \"recovery\" set successfully\n") && said.contains("until a restart"),
        "{said}"
    );
    assert!(is_known() && !server.logged("token of this node is set").contains("s3cret"));
    server.signal("HUP");
    server.logged("SIGHUP");
    assert!(!is_known());
}

#[test]
fn a_persisted_token_outlasts_a_crash_and_a_damaged_file_is_set_aside() {
    let mut node = Node::new(1);
    node.config["acl"] =
        json!({"enabled": true, "enable_token_persistence": true, "tokens": {"agent_recovery": "old"}});
    node.start();
    let said = set_recovery_token("new", &["--admin", &node.data().to_string_lossy()]);
    assert_eq!(said, "ACL token \"recovery\" set successfully\n");
    node.kill();
    node.start();
    node.says("rpc call Catalog.ListNodes --token new");
    assert!(err(&node.run("rpc call Catalog.ListNodes --token old")).contains("ACL not found"));
    node.stop();
    std::fs::write(node.data().join("acl-tokens.json"), "{").expect("written");
    node.start();
    node.says("rpc call Catalog.ListNodes --token old");
    assert!(node.data().join("acl-tokens.json.damaged").exists());
}

#[test]
#[ignore = "needs time"]
fn every_bench_runs_with_a_token() {
    let server = guarded("");
    let bench = |token| {
        run(&[
            "bench",
            &server.address.to_string(),
            "all",
            "--duration",
            "100ms",
            "-n",
            "5",
            "--rate",
            "100",
            "--token",
            token,
            "--json",
        ])
    };
    assert!(err(&bench(SECRET)).contains("Permission denied"));
    let output = bench(MANAGEMENT);
    assert!(output.status.success(), "{}", err(&output));
    let rows: Vec<Value> = out(&output).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(!rows.is_empty() && rows.iter().all(|row| row["errors"] == 0), "{rows:?}");
}
