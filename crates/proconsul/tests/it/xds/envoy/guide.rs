//! Runs the commands of docs/envoy.md, with each port replaced by one that the operating system picks.
use std::{env, path::Path, process::Command};

use tempfile::TempDir;

use super::{Background, is_installed};
use crate::{
    cluster::servers::until,
    manual::commands_of,
    support::{BINARY, ReservedPort, err, out},
};

#[test]
fn two_services_talk_until_an_intention_denies_it() {
    if !is_installed() {
        return;
    }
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
        command.env("PATH", format!("{}:{}", Path::new(BINARY).parent().unwrap().display(), env::var("PATH").unwrap()));
        command
            .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{http}"))
            .env("PROCONSUL_ADMIN", format!("127.0.0.1:{admin}"));
        command.env("CONSUL_GRPC_ADDR", grpc.address.to_string());
        command
    };
    let commands = commands_of("docs/envoy.md");
    for (old, _) in &replacements {
        assert!(commands.iter().any(|command| command.contains(*old)), "the page no longer has {old:?}");
    }
    let mut running = Vec::new();
    let mut is_denied = false;
    for command in commands {
        let script = replacements.iter().fold(command, |script, (old, new)| script.replace(*old, new));
        if ["agent -dev", "http.server", "connect envoy"].into_iter().any(|words| script.contains(words)) {
            running.push(Background::start(&mut shell(&script)));
            continue;
        }
        let (succeeds, text) = match script.split(' ').collect::<Vec<_>>()[..] {
            ["curl", ..] if is_denied => (false, "curl: (5"),
            ["curl", ..] => (true, "services.hcl"),
            [_, "proxies" | "explain", ..] => (true, "web-sidecar-proxy"),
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
