//! The test suite of Consul's Go client, unchanged. It starts the first `consul` on the path for each test, which here is our binary.
use std::{env, fs, iter, os::unix::fs::symlink, path::Path, process::Command};

use anyhow::{Context, Result, ensure};

use super::{go::WITHOUT_DWARF, servers::workspace_root};
use crate::run::succeed;

/// Value of `--only` that selects the suite.
pub(super) const NAME: &str = "api";

const PACKAGES: [&str; 2] = ["github.com/hashicorp/consul/api", "github.com/hashicorp/consul/api/watch"];

/// Tests that cannot pass, each with the reason.
const LEFT_OUT: &[(&str, &str)] = &[(
    "TestAPI_ConnectCAConfig_get_set",
    "it needs `test_state`, a hook in Consul's CA provider for Consul's own tests",
)];

/// Case that expects the alert for a missing client certificate in its error. It runs by itself, over HTTP/1.1.
///
/// In TLS 1.3 that alert follows the client's handshake. If it arrives before Go's HTTP/2 client has opened its first stream, the
/// client drops it and reports "client conn could not be established", with Consul as the server too.
const EXPECTS_ALERT: &str = "^TestAPI_ClientTLSOptions$/^client_without_cert,_validation$";

/// Tests that run at one time. Each mostly waits for its own server.
const PARALLEL: &str = "4";

/// Runs the suite, or with `pattern` those of its tests whose names match.
pub(super) fn check(binary: &Path, pattern: Option<&str>) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (bin, working) = (directory.path().join("bin"), directory.path().join("api"));
    fs::create_dir(&bin)?;
    fs::create_dir(&working)?;
    let binary = binary.canonicalize()?;
    symlink(&binary, bin.join("consul"))?;
    certificates(&binary, &directory.path().join("test"))?;
    let path =
        env::join_paths(iter::once(bin.clone()).chain(env::split_paths(&env::var_os("PATH").unwrap_or_default())))?;
    let skipped: Vec<_> = LEFT_OUT.iter().map(|(test, _)| *test).collect();
    let (mut passed, mut failed) = (0, Vec::new());
    for package in PACKAGES {
        let tests = bin.join("tests");
        let module = workspace_root().join("tests/interop/go/api");
        succeed(
            Command::new("go")
                .args(["test", "-c", "-vet=off", WITHOUT_DWARF, "-o"])
                .arg(&tests)
                .arg(package)
                .current_dir(module),
        )?;
        let mut run = |selected: &str, skipped: &str, variables: &[(&str, &str)]| {
            let mut command = Command::new(&tests);
            // Tests of the client's defaults would read these.
            for (name, _) in env::vars().filter(|(name, _)| name.starts_with("CONSUL_")) {
                command.env_remove(name);
            }
            command.args(["-test.v", "-test.timeout", "20m", "-test.parallel", PARALLEL]);
            command.args(["-test.run", selected, "-test.skip", skipped]).envs(variables.iter().copied());
            let output = command.env("PATH", &path).current_dir(&working).output().context("running the suite")?;
            let log = String::from_utf8_lossy(&output.stdout).into_owned();
            // The suite skips a test if it finds no `consul`.
            ensure!(!log.contains("consul not found"), "the suite does not find the binary");
            if !output.status.success() {
                println!("{log}{}", String::from_utf8_lossy(&output.stderr));
                failed.extend(verdicts(&log, "FAIL").map(str::to_owned).chain([package.to_owned()]));
                // The end of a long log is often all that CI shows, so the error names the failed assertions too.
                failed.extend(log.lines().filter(|line| line.contains("_test.go:")).map(|line| line.trim().to_owned()));
            }
            Ok(log)
        };
        let log = run(pattern.unwrap_or(""), &format!("^({})$|{EXPECTS_ALERT}", skipped.join("|")), &[])?;
        passed += verdicts(&log, "PASS").count();
        if verdicts(&log, "PASS").any(|test| test.starts_with("TestAPI_ClientTLSOptions ")) {
            let log = run(EXPECTS_ALERT, "", &[("GODEBUG", "http2client=0")])?;
            ensure!(log.contains("=== RUN   TestAPI_ClientTLSOptions/"), "no case matches {EXPECTS_ALERT}");
        }
    }
    for (test, reason) in LEFT_OUT {
        println!("left out: {test}: {reason}");
    }
    println!("{passed} tests passed");
    ensure!(failed.is_empty(), "these failed: {}", failed.join(", "));
    ensure!(passed > 0, "no test matches");
    Ok(())
}

/// Returns the name and duration of each test in `log` that has this verdict.
fn verdicts<'a>(log: &'a str, verdict: &'a str) -> impl Iterator<Item = &'a str> {
    log.lines().filter_map(move |line| line.strip_prefix("--- ")?.strip_prefix(verdict)?.strip_prefix(": "))
}

/// Creates the certificates that the tests expect beside their module, which the module does not contain.
fn certificates(binary: &Path, directory: &Path) -> Result<()> {
    fs::create_dir(directory)?;
    for words in ["ca create", "cert create -server -additional-dnsname consul.test", "cert create -client"] {
        let output = Command::new(binary).arg("tls").args(words.split(' ')).current_dir(directory).output()?;
        ensure!(output.status.success(), "tls {words}: {}", String::from_utf8_lossy(&output.stderr));
    }
    let copies: [(&str, &[&str]); 5] = [
        ("consul-agent-ca.pem", &["client_certs/rootca.crt", "hostname/CertAuth.crt", "ca_path/cert1.crt"]),
        ("dc1-server-consul-0.pem", &["client_certs/server.crt", "ca_path/cert2.crt"]),
        ("dc1-server-consul-0-key.pem", &["client_certs/server.key"]),
        ("dc1-client-consul-0.pem", &["client_certs/client.crt", "hostname/Alice.crt"]),
        ("dc1-client-consul-0-key.pem", &["client_certs/client.key", "hostname/Alice.key"]),
    ];
    for folder in ["client_certs", "hostname", "ca_path"] {
        fs::create_dir(directory.join(folder))?;
    }
    for (from, to) in copies.iter().flat_map(|(from, all)| all.iter().map(move |to| (from, to))) {
        fs::copy(directory.join(from), directory.join(to))?;
    }
    Ok(())
}
