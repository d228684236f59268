//! Servers in surroundings that fail or surprise.
use std::{
    io,
    process::{Child, Command},
};

use serde_json::json;

use super::servers::{Node, until};
use crate::support::{Refusing, Running, code, proconsul};

/// Gives a command a standard output and a standard error whose reader is gone.
fn without_reader(command: &mut Command) -> &mut Command {
    let (_, writer) = io::pipe().expect("a pipe");
    command.stdout(writer.try_clone().expect("a descriptor")).stderr(writer)
}

/// A process that is killed when the test ends.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ended_already = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_server_without_a_reader_of_its_log_is_elected_reloads_and_counts_the_lines() {
    let node = Node::new(1);
    let mut server = Process(without_reader(&mut node.command()).spawn().expect("it starts"));
    until("it leads", || node.raft(), |raft| raft.role == "Leader");
    let dropped = || {
        let metrics = node.metrics();
        let line = metrics.lines().find(|line| line.contains("log_dropped") && !line.starts_with('#'));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).unwrap_or(0)
    };
    for signal in ["HUP", "USR1", "USR2", "TERM"] {
        let before = dropped();
        assert!(
            Command::new("kill").args(["-s", signal, &server.0.id().to_string()]).status().expect("kill(1)").success()
        );
        if signal != "TERM" {
            until("a line is dropped", dropped, |now| *now > before);
        }
    }
    assert_eq!(server.0.wait().expect("it is ours").code(), Some(0));
}

#[test]
fn no_command_panics_on_a_closed_output() {
    let nobody = Refusing::new();
    for (line, expected) in
        [("rpc list", 0), ("rpc list nothing-has-this-name", 0), (&format!("members --admin {}", nobody.address), 4)]
    {
        let output = without_reader(proconsul().args(line.split(' '))).output().expect("the binary runs");
        assert_eq!(code(&output), Some(expected), "{line}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_long_data_directory_has_its_admin_socket_also_after_a_crash() {
    let mut node = Node::new(1);
    node.config["data_dir"] = json!(node.data().join("pipelines/nightly-integration/".repeat(5)));
    for _ in 0..2 {
        node.start();
        assert_eq!(node.raft().id, node.id);
        node.kill();
    }
}

#[test]
fn a_member_whose_name_is_reserved_in_the_catalog_is_reported() {
    let first = Node::new(1);
    let leader = Running::of(&mut first.command());
    let mut newcomer = Node::new(0);
    let name = newcomer.config["node_name"].as_str().expect("a name").to_owned();
    let check = json!({"CheckID": "serfHealth", "Name": "Serf Health Status", "Status": "passing"});
    let holder =
        json!({"Node": name, "ID": "11111111-2222-3333-4444-555555555555", "Address": "192.0.2.1", "Check": check});
    until("the holder", || leader.call("Catalog.Register", &holder.to_string()), |output| output.status.success());
    newcomer.config["retry_join"] = json!([leader.announced["listening"]["serf_lan"]]);
    newcomer.start();
    assert!(leader.logged(&format!("Node name {name} is reserved by node")).contains("WARN"));
}
