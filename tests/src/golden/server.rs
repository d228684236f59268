//! The proconsul binary: starts it for a variant, and lists its methods and routes.
use std::{
    env,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail};
use proconsul_testkit::{Process, command};
use serde_json::Value;
use tempfile::TempDir;

use super::target::Target;

const COMMON_FLAGS: &str = "--json --server-port 0 --grpc-port 0 --grpc-tls-port 0 --admin-port -1 --serf-lan-port 0 \
                            --serf-wan-port 0";

/// A running server, killed when dropped.
pub struct Server {
    /// Addresses and names of the server.
    pub target: Target,
    gossip: Gossip,
    process: Process,
    /// Further servers of the variants `wan` and `cluster`.
    others: Vec<Self>,
    /// Data directory, in the variant `cluster`.
    _data: Option<TempDir>,
}

/// Addresses of a server in its gossip pools.
struct Gossip {
    lan: Option<SocketAddr>,
    wan: Option<SocketAddr>,
}

/// Variant with a second server in a datacenter of its own.
const WAN: &str = "wan";
/// Variant with three voters that keep their data on disk.
const CLUSTER: &str = "cluster";

impl Server {
    /// The last lines of its log.
    pub fn last_words(&self) -> String {
        self.process.last_words()
    }
}

/// Starts the server with a variant's configuration on a free port, and waits until it is ready.
///
/// # Errors
/// There is no binary, or it does not print its addresses, or never becomes ready. The error holds its last log lines.
pub fn start_server(binary: &Path, variant: &Path) -> Result<Server> {
    let name = variant.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    if name == CLUSTER {
        return start_cluster(binary, variant);
    }
    let mut server = start(binary, variant, name, &[])?;
    if name == WAN {
        let first = server.gossip.wan.context("the server has no pool between datacenters")?.to_string();
        let other =
            start(binary, variant, name, &["--node", "probe-srv2", "--datacenter", "dc2", "--retry-join-wan", &first])?;
        server.target.rpc2 = Some(other.target.rpc);
        server.target.wait_joined().with_context(|| format!("its last words:\n{}", server.last_words()))?;
        server.others.push(other);
    }
    Ok(server)
}

/// Starts three servers, and returns a follower with the leader as its second server. The first one founds the cluster, so it leads.
fn start_cluster(binary: &Path, variant: &Path) -> Result<Server> {
    let promote = r#"autopilot { server_stabilization_time = "0s", last_contact_threshold = "5s" }"#;
    let leader = start(binary, variant, CLUSTER, &["--bootstrap", "--hcl", promote])?;
    let first = leader.gossip.lan.context("the server has no gossip")?.to_string();
    let join = |node| start(binary, variant, CLUSTER, &["--node", node, "--retry-join", &first]);
    let (mut follower, third) = (join("probe-srv2")?, join("probe-srv3")?);
    follower.target.wait_voters(3).with_context(|| format!("the leader's last words:\n{}", leader.last_words()))?;
    follower.target.rpc2 = Some(leader.target.rpc);
    follower.others = vec![leader, third];
    Ok(follower)
}

fn start(binary: &Path, variant: &Path, name: &str, more: &[&str]) -> Result<Server> {
    let mut command = command(binary);
    command.arg("server").args(COMMON_FLAGS.split_whitespace()).arg("--config-file").arg(variant).args(more);
    let data = (name == CLUSTER).then(TempDir::new).transpose()?;
    match &data {
        Some(data) => command.arg("--data-dir").arg(data.path()),
        None => command.arg("--dev"),
    };
    if let Some(golden) = variant.parent().and_then(Path::parent) {
        command.current_dir(golden); // a variant names its certificates relative to here
    }
    let mut process = Process::start(&mut command).with_context(|| format!("starting {command:?}"))?;
    let line = process.next_line().map_err(|error| anyhow!("the server for {name} did not start: {error}"))?;
    let (target, gossip) = announced(&line).with_context(|| format!("the server for {name} has no address: {line}"))?;
    let mut server = Server { target: target.for_variant(name), gossip, process, others: Vec::new(), _data: data };
    if more.contains(&"dc2") {
        server.target.dc = "dc2".into();
    }
    let ready = server.target.wait_ready();
    ready.with_context(|| format!("the server for {name} did not start; its last words:\n{}", server.last_words()))?;
    Ok(server)
}

/// The target in a line like `{"listening":{"rpc":"127.0.0.1:8300"}}`, and the addresses in the gossip pools.
fn announced(line: &str) -> Option<(Target, Gossip)> {
    let line: Value = serde_json::from_str(line).ok()?;
    let listening = line.get("listening")?;
    let address = |name: &str| listening.get(name)?.as_str()?.parse().ok();
    let mut target = Target::at(address("rpc")?);
    target.grpc = address("grpc");
    target.grpc_tls = address("grpc_tls");
    Some((target, Gossip { lan: address("serf_lan"), wan: address("serf_wan") }))
}

/// Names of the methods and routes that the binary serves; routes as `route:5`.
///
/// # Errors
/// The binary does not print a JSON list of names.
pub fn served_names(binary: &Path) -> Result<Vec<String>> {
    let output = command(binary).args(["rpc", "list", "--served", "--json"]).output()?;
    if !output.status.success() {
        bail!("rpc list --served --json: {}", String::from_utf8_lossy(&output.stderr));
    }
    serde_json::from_slice(&output.stdout).context("rpc list --served --json does not print a list of names")
}

/// Path of the binary: `PROCONSUL_BIN`, or else the one that cargo has `built` for the test.
///
/// # Errors
/// The path cannot be made absolute, which it must be because a server is started in another folder.
pub fn binary_or(built: &str) -> Result<PathBuf> {
    Ok(std::path::absolute(env::var_os("PROCONSUL_BIN").unwrap_or_else(|| built.into()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_tells_where_the_server_listens() {
        let line =
            r#"{"listening":{"rpc":"127.0.0.1:4000","grpc":"127.0.0.1:4001","serf_wan":"127.0.0.1:4002"},"node":"x"}"#;
        let (target, gossip) = announced(line).unwrap();
        assert_eq!(target.rpc.port(), 4000);
        assert_eq!((target.grpc.unwrap().port(), gossip.wan.unwrap().port()), (4001, 4002));
        assert!(announced("started").is_none() && announced("{}").is_none());
    }
}
