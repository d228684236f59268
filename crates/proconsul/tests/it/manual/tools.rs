//! The programs other than `proconsul` that the manual uses: which of them are run, and against what.
use std::{env, path::PathBuf};

use super::shell::{self, Command};

/// Programs that every Unix system has.
pub(super) const STANDARD: &[&str] = &["awk", "cat", "chmod", "grep", "mkdir", "sed", "sh"];

/// Programs that only ignored tests may run, each with its Debian package.
pub(super) const OPTIONAL: &[(&str, &str)] = &[("curl", "curl"), ("dig", "bind9-dnsutils"), ("jq", "jq")];

/// Programs that are never run, with the reason. A program that is in none of these lists fails the test.
const NOT_RUN: &[(&str, &str)] = &[
    ("cargo", "it would build the workspace again"),
    ("consul", "Consul's binary is no prerequisite of the tests"),
    ("grpcurl", "it is no prerequisite of the tests"),
    ("helm", "it needs a Kubernetes cluster"),
    ("kubectl", "it needs a Kubernetes cluster"),
    ("pidof", "it would find the servers of other tests"),
];

/// The HTTP API and the admin listener as the manual writes them. The terminal points both at its own server.
const CURL_HOSTS: &[&str] = &["localhost:8500", "127.0.0.1:8500", "127.0.0.1:8310"];

/// The first arguments of a `dig` that queries the local server. The terminal replaces them.
const DIG_SERVER: [&str; 3] = ["@127.0.0.1", "-p", "8600"];

/// Returns the path of an installed program.
pub(super) fn find(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}

/// Fails if the command needs an optional program that is not installed.
pub(super) fn assert_installed(command: &Command) {
    for (program, package) in OPTIONAL.iter().filter(|(program, _)| command.runs(program)) {
        assert!(find(program).is_some(), "{program} is missing: install Debian's package {package}");
    }
}

/// Returns the reason why the command is not run on any machine, if there is one.
pub(super) fn reason_not_to_run(command: &Command) -> Option<String> {
    command.programs.iter().find_map(|words| {
        let (program, arguments) = words.split_first()?;
        let reason = match program.as_str() {
            "curl" => curl_reason(arguments)?,
            "dig" => dig_reason(arguments)?,
            _ => NOT_RUN.iter().find(|(name, _)| name == program)?.1.to_owned(),
        };
        Some(format!("{program} is not run, as {reason}"))
    })
}

/// Every argument must be a URL of the local server or a flag that is listed here, because other flags can select another target.
fn curl_reason(arguments: &[String]) -> Option<String> {
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        let host = argument.strip_prefix("http://").unwrap_or(argument).split('/').next().unwrap_or_default();
        match argument {
            "-i" | "-s" => {}
            "-X" | "-H" | "-d" => _ = arguments.next(),
            _ if argument.starts_with('-') => return Some(format!("the test does not know the flag {argument}")),
            _ if CURL_HOSTS.contains(&host) => {}
            _ => return Some(format!("{argument} is not the test's server")),
        }
    }
    None
}

/// After the local server, only names, record types and options that keep to that server may follow.
fn dig_reason(arguments: &[String]) -> Option<String> {
    let Some((_, query)) = arguments.split_first_chunk::<3>().filter(|(server, _)| **server == DIG_SERVER) else {
        return Some(format!("only `{}` is the test's server", DIG_SERVER.join(" ")));
    };
    let is_unknown = |word: &&String| word.starts_with(['@', '-', '+']) && !["+short", "+tcp"].contains(&word.as_str());
    query.iter().find(is_unknown).map(|word| format!("{word} may select another server"))
}

#[test]
fn curl_and_dig_are_run_only_for_the_local_server() {
    let is_run = |line: &str| reason_not_to_run(&shell::commands(line)[0]).is_none();
    for line in [
        "curl -X PUT -d consul.example localhost:8500/v1/kv/a",
        "curl -s http://127.0.0.1:8310/metrics | jq .",
        "dig @127.0.0.1 -p 8600 web.service.consul SRV +short",
    ] {
        assert!(is_run(line), "{line}");
    }
    for line in [
        "curl localhost:9191",
        "curl localhost/v1/kv/a",
        "curl https://consul.example:8501/v1/kv/a",
        "curl localhost:8500@consul.example/",
        "curl localhost:8500/v1/kv/a consul.example",
        "curl -L localhost:8500/",
        "curl --unix-socket http.sock localhost:8500/",
        "a=$(curl $address/v1/kv/a)",
        "dig web.service.consul",
        "dig @127.0.0.1 web.service.consul",
        "dig @127.0.0.1 -p 8600 web.service.consul @consul.example",
        "dig @127.0.0.1 -p 8600 web.service.consul -p 53",
        "dig @127.0.0.1 -p 8600 web.service.consul +trace",
    ] {
        assert!(!is_run(line), "{line}");
    }
}
