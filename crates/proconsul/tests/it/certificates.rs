//! Certificates made by `openssl`, in every command that accepts some.
use std::{fs, path::Path, process::Output};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{DEV, Running, code, err, out, proconsul};

/// A folder with what `golden/NAME` of the TLS crate has, and a server's configuration that demands certificates.
fn folder(name: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tls/tests/golden").join(name);
    for file in fs::read_dir(golden).expect("it is there") {
        let file = file.expect("a file");
        fs::copy(file.path(), folder.path().join(file.file_name())).expect("copied");
    }
    let text = "tls {\n  defaults {\n    ca_file = \"ca.pem\"\n    cert_file = \"server.pem\"\n    key_file = \"server-key.pem\"\n    \
                verify_incoming = true\n  }\n}\n";
    fs::write(folder.path().join("server.hcl"), text).expect("a file");
    folder
}

fn run(folder: &TempDir, line: &str) -> Output {
    proconsul().current_dir(folder).args(line.split_whitespace()).output().expect("the binary runs")
}

#[test]
fn those_of_version_1_serve_and_call() {
    let folder = folder("v1");
    let output = run(&folder, "validate server.hcl");
    assert_eq!(code(&output), Some(0), "{}", err(&output));
    let server = Running::of(proconsul().current_dir(&folder).args(DEV).arg("-config-file=server.hcl"));
    let at = server.address;
    let client = "--ca-file ca.pem --client-cert client.pem --client-key client-key.pem";
    let output = run(&folder, &format!("rpc call Status.Leader --json --server {at} --tls --any-name {client}"));
    assert_eq!((code(&output), out(&output).trim()), (Some(0), &*format!("\"{at}\"")), "{}", err(&output));

    let output = run(&folder, &format!("rpc call Status.Leader --server {at} --tls {client}"));
    assert_eq!(code(&output), Some(4));
    for words in ["not valid for server.dc1.consul", "no alternative names", "--any-name"] {
        assert!(err(&output).contains(words), "{words}: {}", err(&output));
    }

    let output = run(
        &folder,
        &format!("doctor {at} --no-grpc --serf-lan-port 0 --serf-wan-port 0 --json --timeout 5s {client}"),
    );
    let told: Value = serde_json::from_str(&out(&output)).expect("JSON");
    let routes = told["routes"].as_array().expect("a list");
    for how in ["byte 3, TLS, byte 0", "byte 3, TLS, byte 4", "TLS consul/rpc-single"] {
        let reached =
            |route: &&Value| route["how"] == how && route["with_certificate"] == true && route["reached"] == true;
        assert!(routes.iter().any(|route| reached(&route)), "{how}: {told:#}");
    }
    let causes: Vec<_> = told["findings"].as_array().expect("a list").iter().map(|one| &one["cause"]).collect();
    assert!(causes.contains(&&Value::from("server-no-names")), "which is right: {told:#}");
}
