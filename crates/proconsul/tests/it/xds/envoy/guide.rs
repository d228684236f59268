//! Runs the commands of docs/envoy.md: its first part on ports that the operating system picks, and its second in a network namespace.
use std::{env, fs, path::Path, process::Command};

use tempfile::TempDir;

use super::Background;
use crate::{
    manual::commands_of,
    support::{BINARY, ReservedPort, err, out, until},
};

/// Returns the page's commands before the section about the transparent proxy, and the commands of that section.
fn parts() -> (Vec<String>, Vec<String>) {
    let mut first = commands_of("docs/envoy.md");
    let second = first.split_off(first.iter().position(|command| command.starts_with("ip link")).unwrap());
    (first, second)
}

fn search_path() -> String {
    format!("{}:{}", Path::new(BINARY).parent().unwrap().display(), env::var("PATH").unwrap())
}

fn is_long_running(script: &str) -> bool {
    ["agent -dev", "http.server", "connect envoy"].into_iter().any(|words| script.contains(words))
}

#[test]
#[ignore = "needs Envoy"]
fn two_services_talk_until_an_intention_denies_it() {
    let folder = TempDir::new().unwrap();
    let reserved = [(); 8].map(|()| ReservedPort::new());
    let [http, admin, app, upstream, api_proxy, web_proxy, api_admin, web_admin] =
        reserved.each_ref().map(|it| it.address.port());
    let grpc = ReservedPort::new();
    let agent = format!(
        "agent -dev --http-port {http} --admin-port {admin} --grpc-port {} --grpc-tls-port -1 --dns-port -1 --server-port 0 \
         --serf-lan-port 0 --serf-wan-port 0",
        grpc.address.port()
    );
    // Each pattern has more than digits, so that it cannot match inside an earlier replacement.
    let replacements = [
        (":19001", format!(":{web_admin}")),
        (" 9090", format!(" {app}")),
        (" 9191", format!(" {upstream}")),
        ("localhost:9191", format!("--noproxy localhost localhost:{upstream}")),
        ("agent -dev", agent),
        ("sidecar_service {}", format!("sidecar_service {{ port = {api_proxy} }}")),
        ("sidecar_service {\n", format!("sidecar_service {{\nport = {web_proxy}\n")),
        ("-sidecar-for api", format!("-sidecar-for api -admin-bind 127.0.0.1:{api_admin}")),
    ];
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("exec {script}")).current_dir(folder.path());
        command.env("PATH", search_path());
        command
            .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{http}"))
            .env("PROCONSUL_ADMIN", format!("127.0.0.1:{admin}"));
        command.env("CONSUL_GRPC_ADDR", grpc.address.to_string());
        command
    };
    let (commands, _) = parts();
    for (old, _) in &replacements {
        assert!(commands.iter().any(|command| command.contains(*old)), "the page no longer has {old:?}");
    }
    let mut running = Vec::new();
    let mut is_denied = false;
    for command in commands {
        let script = replacements.iter().fold(command, |script, (old, new)| script.replace(*old, new));
        if is_long_running(&script) {
            running.push(Background::start(&mut shell(&script)));
            continue;
        }
        let (succeeds, text) = match script.split(' ').collect::<Vec<_>>()[..] {
            ["curl", ..] if is_denied => (false, "curl: (5"),
            ["curl", ..] => (true, "services.hcl"),
            [_, "proxies" | "explain", ..] => (true, "web-sidecar-proxy"),
            [_, "troubleshoot", ..] => (true, "No problem found"),
            // The page's server has no ACLs.
            [_, "acl", ..] => (false, "ACL"),
            _ => (true, ""),
        };
        until(
            &script,
            || shell(&script).output().unwrap(),
            |it| it.status.success() == succeeds && (out(it) + &err(it)).contains(text),
        );
        is_denied |= script.contains("-deny");
    }
    assert!(is_denied && running.len() == 4, "the page has changed");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs Envoy, root, ip, nft, dig"]
fn a_transparent_proxy_carries_a_call_to_a_virtual_ip_until_an_intention_denies_it() {
    let probe = "ip link && nft list ruleset && setpriv --reuid 1234 true && dig -v";
    let probed = Command::new("unshare").args(["--net", "sh", "-c", probe]).output().unwrap();
    assert!(probed.status.success(), "this needs root, ip, nft, setpriv and dig: {probed:?}");
    let folder = TempDir::new().unwrap();
    let holder = Background::start(Command::new("unshare").args(["--net", "sh", "-c", "echo ready; exec sleep 3600"]));
    // Before that line, the holder may still be in the machine's own namespace.
    until("the namespace", || fs::read_to_string(holder.log.path()).unwrap(), |log| log.contains("ready"));
    let shell = |script: &str| {
        // The proxy's user must be able to read programs in a private directory.
        let script = script.replace("setpriv", "setpriv --inh-caps +dac_override --ambient-caps +dac_override");
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", holder.child.id())).args(["sh", "-c", &format!("exec {script}")]);
        command.current_dir(folder.path()).env_clear().env("PATH", search_path());
        command
    };
    let expect = |script: &str, succeeds: bool, text: &str| {
        let run = || shell(script).output().unwrap();
        until(script, run, |it| it.status.success() == succeeds && (out(it) + &err(it)).contains(text));
    };
    let (_, commands) = parts();
    let mut running = Vec::new();
    for script in &commands {
        match script.split(' ').collect::<Vec<_>>()[..] {
            _ if is_long_running(script) => running.push(Background::start(&mut shell(script))),
            ["curl", ..] => expect(script, true, "transparent.hcl"),
            [_, "troubleshoot", ..] => expect(script, true, "No problem found"),
            _ => expect(script, true, ""),
        }
    }
    let [.., call, troubleshoot] = &commands[..] else { panic!("the page has changed") };
    expect("proconsul intention create -deny web api", true, "");
    expect(troubleshoot, false, "First problem: intention");
    expect(&format!("{call} --max-time 2"), false, "curl: (");
}
