//! Tokens of the commands: for the admin listener, and from the environment.
use std::fs;

use serde_json::json;

use super::servers::{Node, until};
use crate::support::{Running, err, out, proconsul};

/// The initial token may be any text, and a header takes UTF-8 only as bytes.
const MANAGEMENT: &str = "geheimer-schlüssel";

#[test]
#[ignore = "needs time"]
fn commands_send_an_acl_token_and_the_admin_token_is_only_in_its_file() {
    let mut node = Node::new(1);
    node.config["acl"] =
        json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}});
    node.config["ports"]["admin"] = json!(0);
    let server = Running::of(&mut node.command());
    let file = server.announced["admin_token_file"].as_str().expect("it says where");
    let secret = fs::read_to_string(file).expect("it is written").trim().to_owned();
    let run = |line: &str, variables: &[(&str, &str)]| {
        let mut command = proconsul();
        command.args(line.split(' ')).args(["--admin", server.admin()]).envs(variables.iter().copied());
        command.output().expect("the binary runs")
    };
    let with_flag = |command: &str| run(&format!("{command} --token {MANAGEMENT}"), &[]);
    until("the management token", || with_flag("conns"), |output| output.status.success());
    for command in ["conns", "streams", "slow", "top", "members", "servers", "event --name deploy"] {
        let denied = run(command, &[]);
        assert!(!denied.status.success() && out(&denied).is_empty(), "{command}: {denied:?}");
        for permitted in [
            with_flag(command),
            run(command, &[("CONSUL_HTTP_TOKEN", MANAGEMENT)]),
            run(&format!("{command} --token-file {file}"), &[]),
        ] {
            assert!(permitted.status.success(), "{command}: {}", err(&permitted));
        }
    }
    assert!(secret.len() == 32 && !format!("{} {:?}", server.announced, server.log_lines()).contains(&secret));
}

#[test]
fn the_token_file_of_the_environment_comes_before_its_token() {
    let acl = json!({"acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}}});
    let (server, folder) = (Running::dev_with(&["--hcl", &acl.to_string()]), tempfile::tempdir().expect("a folder"));
    fs::write(folder.path().join("token"), format!("{MANAGEMENT}\n")).expect("written");
    let at = format!("--server {}", server.address);
    for line in [
        format!("acl policy list {at}"),
        format!("rpc call ACL.PolicyList {at}"),
        format!("conns --admin {}", server.admin()),
    ] {
        let run = |file: &str| {
            let mut command = proconsul();
            command
                .args(line.split(' '))
                .env("CONSUL_HTTP_TOKEN", "wrong")
                .env("CONSUL_HTTP_TOKEN_FILE", folder.path().join(file));
            command.output().expect("the binary runs")
        };
        assert!(run("token").status.success(), "{line}");
        assert!(err(&run("missing")).contains("CONSUL_HTTP_TOKEN_FILE: failed to read"), "{line}");
    }
}
