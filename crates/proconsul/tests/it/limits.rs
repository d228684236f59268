//! `limits` of a running server: refusals, logs, metrics, and a change by SIGHUP.
use std::{fs, net::TcpStream, thread, time::Duration};

use tempfile::TempDir;

use crate::support::{DEV, PROMPTLY, Running, code, err, proconsul};

fn write(folder: &TempDir, mode: &str, read_rate: f64) {
    let text = format!(
        "limits {{\n  request_limits {{\n    mode = {mode:?}\n    read_rate = {read_rate}\n    write_rate = 0\n  }}\n}}\n"
    );
    fs::write(folder.path().join("limits.hcl"), text).expect("a file");
}

fn server(folder: &TempDir) -> Running {
    let flags = ["-config-file=limits.hcl", "-log-level=info,proconsul_layers=debug"];
    Running::of(proconsul().current_dir(folder).args(DEV).args(flags))
}

/// Counts reads that are answered until one is refused, `at_most` in all.
fn reads(server: &Running, at_most: usize) -> usize {
    (0..at_most).take_while(|_| code(&server.call("KVS.Get", READ)) == Some(0)).count()
}

/// Waits for the log line of a read above the limit. The calls of the server's own anti-entropy have such lines too.
fn exceeded(server: &Running) -> String {
    let mut lines = std::iter::repeat_with(|| server.logged("RPC exceeded allowed rate limit"));
    lines.find(|line| line.contains("KVS.Get")).expect("the lines have no end")
}

const READ: &str = r#"{"Key": "a"}"#;
const WRITE: &str = r#"{"Op": "set", "DirEnt": {"Key": "a", "Value": "MQ=="}}"#;

#[test]
fn sighup_changes_the_rates_of_a_server_that_runs() {
    let folder = tempfile::tempdir().expect("a folder");
    // A rate below one lets one call through, and the next after a minute and more. As in Consul, anti-entropy may make that call.
    write(&folder, "enforcing", 0.01);
    let server = server(&folder);
    assert!(reads(&server, 2) <= 1);
    let said = exceeded(&server);
    for word in ["global/read", "limit_enforced=true"] {
        assert!(said.contains(word), "{said}");
    }
    let refused = server.call("KVS.Get", READ);
    assert!(err(&refused).contains("rate limit exceeded, try again later or against a different server"));
    let refused = server.call("KVS.Apply", WRITE);
    assert!(err(&refused).contains("rate limit exceeded for operation that can only be performed by the leader"));
    for _ in 0..5 {
        server.reply("Status.Ping", "{}");
    }

    write(&folder, "permissive", 0.01);
    server.signal("HUP");
    assert!(server.logged("SIGHUP").contains("INFO"));
    assert_eq!(reads(&server, 2), 2);
    assert!(exceeded(&server).contains("limit_enforced=false"));
    server.reply("KVS.Apply", WRITE);

    write(&folder, "strict", 0.01);
    server.signal("HUP");
    assert!(server.logged("SIGHUP").contains("limits.request_limits.mode"), "it is told what is wrong");
    server.reply("KVS.Apply", WRITE);

    write(&folder, "enforcing", 1000.0);
    server.signal("HUP");
    assert!(server.logged("SIGHUP").contains("INFO"));
    assert_eq!(reads(&server, 3), 3, "another rate begins with its whole burst");

    server.signal("USR1");
    let mut told = Vec::new();
    for _ in 0..PROMPTLY.as_millis() / 10 {
        let is_of_kv = |line: &String| line.contains("rpc.rate_limit.exceeded{") && line.contains("op=\"KVS.");
        told.extend(server.log_lines().into_iter().filter(is_of_kv));
        if told.len() >= 4 {
            break;
        }
        thread::sleep(Duration::from_millis(10));
    }
    for (mode, op, limit_type) in [
        ("enforcing", "KVS.Apply", "global/write"),
        ("enforcing", "KVS.Get", "global/read"),
        ("permissive", "KVS.Apply", "global/write"),
        ("permissive", "KVS.Get", "global/read"),
    ] {
        let labels = format!("{{limit_type=\"{limit_type}\",mode=\"{mode}\",op=\"{op}\"}}");
        assert!(told.iter().any(|line| line.contains(&labels)), "{labels}: {told:?}");
    }
}

#[test]
fn the_log_has_the_address_of_a_client_at_its_connection_limit() {
    let server = Running::dev_with(&["-http-port", "0", "-hcl", "limits { http_max_conns_per_client = 1 }"]);
    let http = server.announced["listening"]["http"].as_str().expect("an address");
    let [_admitted, rejected] = [(); 2].map(|()| TcpStream::connect(http).expect("a connection"));
    let line = server.logged("limits.http_max_conns_per_client");
    let from = format!("from={}", rejected.local_addr().expect("an address"));
    assert!(line.split(' ').any(|field| field == from), "{line}");
}
