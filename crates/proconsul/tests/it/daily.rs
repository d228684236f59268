//! The commands that talk to an agent's HTTP API.
//!
//! The files `daily/*.txt` are transcripts of Consul's command, which ours must reproduce. A line with `$` is a script for `sh`. The
//! lines after it are its standard output (`|`), its standard error (`!`) and an exit code other than 0 (`?`). `[..]` stands for any
//! text.
#[cfg(target_os = "linux")]
mod chart; // the entry point under Consul's Helm chart
#[cfg(target_os = "linux")]
mod inheritance; // what child programs inherit, and signals
mod locks; // locks that are lost
mod mesh; // connect expose, connect redirect-traffic and troubleshoot
mod operations; // debug, resource, operator usage and operator feature
#[cfg(target_os = "linux")]
mod package; // the scripts and the unit in dist
mod transports; // addresses, HTTPS, and the choice of a transport

use std::{
    fs,
    os::unix::fs::symlink,
    path::Path,
    process::{Command, Output, Stdio},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{BINARY, ReservedPort, Running, code, err, out, proconsul};

/// Defines `eventually SCRIPT`, which repeats a script until it succeeds.
const PRELUDE: &str =
    r#"eventually() { for _ in $(seq 200); do eval "$1" >/dev/null 2>&1 && return; sleep 0.1; done; }"#;

/// An agent, and a shell whose commands talk to it.
struct Shell {
    agent: Running,
    folder: TempDir,
}

impl Shell {
    /// Starts an agent. `more` is given the working directory, and returns a second configuration file.
    fn new(more: impl FnOnce(&Path) -> Value) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        // Peering and the WAN pool need a real number for their ports.
        let reserved = [(); 2].map(|()| ReservedPort::new());
        let [grpc_tls, serf_wan] = reserved.each_ref().map(|port| port.address.port());
        let common = json!({
            "node_name": "one",
            "node_id": "11111111-2222-3333-4444-555555555555",
            "node_meta": {"rack": "1"},
            "encrypt": "BBBBBBBBBBBBBBBBBBBBBA==",
            "log_level": "info",
            "ports": {"http": 0, "dns": -1, "server": 0, "serf_lan": 0, "serf_wan": serf_wan, "grpc": -1, "grpc_tls": grpc_tls},
        });
        for name in ["bin", "conf"] {
            fs::create_dir(path(name)).unwrap();
        }
        fs::write(path("conf/1.json"), common.to_string()).unwrap();
        fs::write(path("conf/2.json"), more(folder.path()).to_string()).unwrap();
        fs::write(path("good.jwt"), include_str!("daily/good.jwt")).unwrap();
        fs::write(path("jwt.json"), include_str!("daily/jwt.json")).unwrap();
        for name in ["bin/proconsul", "bin/consul"] {
            symlink(BINARY, path(name)).unwrap();
        }
        let flags = ["agent", "-dev", "--json", "--admin-port", "0", "-config-dir"];
        Self { agent: Running::of(proconsul().args(flags).arg(path("conf"))), folder }
    }

    fn plain() -> Self {
        Self::new(|_| json!({}))
    }

    fn with_acls() -> Self {
        Self::new(
            |_| json!({"acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}}}),
        )
    }

    fn listening(&self, port: &str) -> &str {
        self.agent.announced["listening"][port].as_str().unwrap_or_else(|| panic!("{}", self.agent.announced))
    }

    /// Returns a shell for a script, with `$RPC`, `$GRPC` and `$ADMIN` for the agent's other listeners.
    fn command(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("{PRELUDE}\n{script}")).current_dir(&self.folder).stdin(Stdio::null()).env_clear();
        shell.env("PATH", format!("{}/bin:{}", self.folder.path().display(), std::env::var("PATH").unwrap()));
        shell.env("CONSUL_HTTP_ADDR", self.listening("http")).env("CONSUL_HTTP_TOKEN", "root").env("LC_ALL", "C");
        shell.env("RPC", self.listening("rpc")).env("ADMIN", self.listening("admin"));
        shell.env("GRPC", self.agent.announced["listening"]["grpc"].as_str().unwrap_or_default());
        shell
    }

    fn run(&self, script: &str) -> Output {
        self.command(script).output().unwrap()
    }

    /// Returns the output of a script that must succeed.
    fn prints(&self, script: &str) -> String {
        let output = self.run(script);
        assert_eq!(code(&output), Some(0), "{script}: {}{}", out(&output), err(&output));
        out(&output)
    }

    /// Checks that a script exits with this code, and has this text in its error.
    fn fails(&self, script: &str, exit_code: i32, part: &str) {
        let output = self.run(script);
        assert!(code(&output) == Some(exit_code) && err(&output).contains(part), "{script}: {output:?}");
    }

    fn replay(&self, transcript: &str) {
        for step in transcript.split("\n$ ").skip(1) {
            let mut lines = step.lines();
            let (script, expected) = (lines.next().unwrap(), lines.collect::<Vec<_>>());
            let output = self.run(script);
            let mut found = [marked('|', &out(&output)), marked('!', &err(&output))].concat();
            found.extend(code(&output).filter(|code| *code != 0).map(|code| format!("? {code}")));
            let is_same = found.len() == expected.len() && expected.iter().zip(&found).all(|(it, line)| fits(it, line));
            assert!(is_same, "$ {script}\nConsul:\n{}\nproconsul:\n{}", expected.join("\n"), found.join("\n"));
        }
    }
}

fn marked(mark: char, text: &str) -> Vec<String> {
    assert!(text.is_empty() || text.ends_with('\n'), "the last line has no end: {text}");
    text.lines().map(|line| format!("{mark}{line}")).collect()
}

fn fits(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once("[..]") else { return pattern == line };
    line.strip_prefix(start)
        .is_some_and(|line| (0..=line.len()).any(|at| line.get(at..).is_some_and(|it| fits(rest, it))))
}

#[test]
#[ignore = "needs time"]
fn kv_prints_what_consul_prints() {
    Shell::plain().replay(include_str!("daily/kv.txt"));
}

#[test]
#[ignore = "needs time"]
fn services_catalog_watch_and_maint_print_what_consul_prints() {
    Shell::plain().replay(include_str!("daily/services.txt"));
}

#[test]
#[ignore = "needs time"]
fn connect_envoy_prints_the_bootstrap_that_consul_prints() {
    // With Consul's bootstrap, Envoy offers the agent at most TLS 1.2.
    let context = "|            \"common_tls_context\": {\n";
    let versions = ["\"tls_params\": {", "  \"tls_maximum_protocol_version\": \"TLSv1_3\"", "},"];
    let versions = versions.map(|line| format!("|              {line}\n")).concat();
    Shell::plain().replay(&include_str!("daily/envoy.txt").replace(context, &format!("{context}{versions}")));
}

#[test]
fn envoy_gets_the_tls_port_only_with_a_ca_to_verify_it() {
    // In a configuration file, port 0 closes the gRPC port.
    let plain = ReservedPort::new();
    let shell = Shell::new(|_| json!({"ports": {"grpc": plain.address.port()}}));
    shell.prints("echo pem > ca.pem; proconsul services register -name gate -kind mesh-gateway -port 1");
    for (flag, port) in [("", "grpc"), ("-grpc-ca-file ca.pem", "grpc_tls")] {
        let bootstrap = shell.prints(&format!("proconsul connect envoy -gateway mesh -bootstrap {flag}"));
        let port = shell.listening(port).rsplit_once(':').unwrap().1;
        assert!(bootstrap.contains(&format!("\"port_value\": {port}\n")), "{flag}: {bootstrap}");
    }
}

#[test]
fn envoy_reads_its_bootstrap_from_an_inherited_file_and_an_old_envoy_is_refused() {
    let shell = Shell::with_acls();
    let script = "#!/bin/sh\n[ $1 = --version ] && { echo \"envoy  version: 0/$VERSION/Clean\"; exit; }\n\
                  grep -c '\"value\": \"root\"' $2; shift 2; echo \"$@\"; exit 7\n";
    fs::write(shell.folder.path().join("script"), script).unwrap();
    // `cp` writes the program, since a file that this process has open for writing cannot be run.
    shell.prints(
        "cp script bin/envoy; chmod +x bin/envoy; proconsul services register -name gate -kind mesh-gateway -port 1",
    );
    let start = "proconsul connect envoy -gateway mesh -grpc-addr $CONSUL_HTTP_ADDR";
    for (more, expected) in
        [("-l debug", "1\n--disable-hot-restart -l debug\n"), ("--restart-epoch=1", "1\n--restart-epoch=1\n")]
    {
        let output = shell.run(&format!("VERSION=1.34.1 {start} -- {more}"));
        assert_eq!((code(&output), out(&output).as_str()), (Some(7), expected), "{output:?}");
    }
    for (version, warns) in [("1.39.3", false), ("1.40.0", true)] {
        let output = shell.run(&format!("VERSION={version} {start}"));
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains("is newer than 1.39"), warns, "{output:?}");
    }
    shell.fails(&format!("VERSION=1.30.4 {start}"), 1, "Envoy version 1.30.x is not supported");
    shell.fails(&format!("{start} -envoy-binary ./none"), 1, "name it with -envoy-binary");
}

#[test]
#[ignore = "needs time"]
fn lock_prints_what_consul_prints() {
    // After a lost lock, Consul exits with 0.
    let terminated = "!Error running handler: signal: terminated\n";
    let transcript = include_str!("daily/lock.txt").replace(terminated, &format!("{terminated}!Lock lost [..]\n? 1\n"));
    Shell::plain().replay(&transcript);
}

#[test]
#[ignore = "needs time"]
fn login_and_the_cluster_commands_print_over_http_what_consul_prints() {
    Shell::with_acls().replay(include_str!("daily/cluster.txt"));
}

#[test]
fn damaged_input_writes_nothing_and_no_write_is_reported_that_did_not_happen() {
    let shell = Shell::plain();
    shell.fails("proconsul kv put -base64 a 'aGk=!'", 1, "Cannot base 64 decode data");
    shell.fails(r#"proconsul kv import '[{"key": "a", "value": "aGk="}, {"key": "b", "value": "!"}]'"#, 1, "for key b");
    shell.fails(r#"proconsul kv import '[{"key": "a"}, null]'"#, 1, "not an object");
    assert_eq!(shell.prints("proconsul kv get -keys"), "");
    shell.prints("proconsul kv put a/b old");
    shell.fails("proconsul kv put a/c/../b new", 1, "Unexpected response code: 307");
    assert_eq!(shell.prints("proconsul --json kv get a/b | grep -c b2xk"), "1\n");
    if cfg!(target_os = "linux") {
        shell.fails("proconsul kv export > /dev/full", 1, "Error writing the output");
    }
}

#[test]
fn monitor_follows_the_log_until_it_is_stopped_or_the_agent_ends() {
    let shell = Shell::plain();
    let follow = "proconsul monitor -log-json > log & eventually 'proconsul reload; grep -q @message log'";
    assert_eq!(shell.prints(&format!("{follow}; kill $!; wait $! && head -c 1 log; rm log")), "{");
    let ended = shell.run(&format!("{follow}; kill -9 {}; wait $!", shell.agent.id()));
    assert_eq!(code(&ended), Some(1));
    assert!(shell.prints("cat log").ends_with("remote side has exited or crashed.\n"));
}
