//! Output of a node that has started: its addresses, and commands to try.
use std::{io::Write, net::SocketAddr};

use anyhow::Result;
use proconsul_admin::Address;
use proconsul_http::Address as HttpAddress;
use proconsul_node::{Addresses, Node};
use proconsul_server::{Bootstrap, Server};
use serde_json::json;

use crate::config::Clustered;

/// Prints addresses and commands on the standard output.
///
/// The admin token is printed with `--dev` only. The output of any other server goes to a journal that others read, so it gets the path
/// of the token's file instead.
pub(super) fn announce(node: &Node, json: bool) -> Result<()> {
    let mut out = Vec::new();
    if json {
        line(node, &mut out)?
    } else {
        text(node, &mut out)?
    }
    // An output that is closed, or whose reader has stalled, must not stop the server.
    std::thread::Builder::new().name("announce".into()).spawn(move || {
        let mut stdout = std::io::stdout().lock();
        if let Err(error) = stdout.write_all(&out).and_then(|()| stdout.flush()) {
            tracing::warn!(%error, "the server's addresses were not printed");
        }
    })?;
    Ok(())
}

/// Describes the node in one line, for `systemctl status`.
pub(super) fn summary(node: &Node) -> String {
    let (own, advertised) = (node.agent().host().node(), node.addresses().advertised);
    let (name, datacenter) = (own.name.to_str_lossy(), &own.datacenter);
    // A line end in the name would begin another assignment of the notification.
    let name = name.escape_debug();
    match node.server() {
        Some(_) => format!("Server {name} of datacenter {datacenter} at {advertised}"),
        None => format!("Client agent {name} of datacenter {datacenter} at {}", advertised.ip()),
    }
}

/// Addresses of the HTTP API, with TLS or without.
fn http_addresses(node: &Node, is_tls: bool) -> impl Iterator<Item = &HttpAddress> {
    node.http_endpoints().iter().filter(move |endpoint| endpoint.is_tls == is_tls).map(|endpoint| &endpoint.address)
}

/// Addresses of the admin listeners.
struct AdminAddresses {
    port: Option<SocketAddr>,
    socket: Option<String>,
}

impl AdminAddresses {
    fn of(node: &Node) -> Self {
        let mut admin = Self { port: None, socket: None };
        for address in node.admin_addresses() {
            match address {
                Address::Tcp(address) => admin.port = Some(*address),
                Address::Unix(path) => admin.socket = Some(path.display().to_string()),
            }
        }
        admin
    }
}

fn line(node: &Node, out: &mut impl Write) -> Result<()> {
    let (server, cluster) = (node.server(), node.config().cluster.as_ref());
    let AdminAddresses { port, socket } = AdminAddresses::of(node);
    let (own, addresses) = (node.agent().host().node(), node.addresses());
    let line = json!({
        "listening": {
            "rpc": server.map(|_| addresses.rpc.to_string()),
            "http": http_addresses(node, false).next().map(ToString::to_string),
            "https": http_addresses(node, true).next().map(ToString::to_string),
            "dns": node.dns_addresses().first().map(ToString::to_string),
            "grpc": addresses.grpc.map(|address| address.to_string()),
            "grpc_tls": addresses.grpc_tls.map(|address| address.to_string()),
            "serf_lan": addresses.serf_lan.map(|address| address.to_string()),
            "serf_wan": addresses.serf_wan.map(|address| address.to_string()),
            "admin": port.map(|port| port.to_string()),
            "admin_socket": socket,
        },
        "advertised": server.map_or_else(|| addresses.advertised.ip().to_string(), |_| addresses.advertised.to_string()),
        // Only the TCP port requires the token.
        "admin_token": server.filter(|_| port.is_some() && cluster.is_none()).map(|server| server.admin_token().reveal()),
        "admin_token_file": node.admin_token_file().map(|path| path.display().to_string()),
        "node": own.name.to_string(),
        "datacenter": own.datacenter.to_string(),
        "cluster": server.zip(cluster).map(|(server, cluster)| json!({
            "id": server.raft().map(|raft| raft.id()),
            "data_dir": cluster.config.data_dir.display().to_string(),
            "status": status(server, cluster),
        })),
    });
    Ok(writeln!(out, "{line}")?)
}

fn text(node: &Node, out: &mut impl Write) -> Result<()> {
    let (server, cluster) = (node.server(), node.config().cluster.as_ref());
    let (own, Addresses { rpc: address, advertised, serf_lan, grpc, grpc_tls, .. }) =
        (node.agent().host().node(), node.addresses());
    let AdminAddresses { port, socket } = AdminAddresses::of(node);
    let role = match (server, cluster) {
        (None, _) => "client agent",
        (Some(_), None) => "server (dev)",
        (Some(_), Some(_)) => "server",
    };
    writeln!(out, "proconsul {role}: node {}, datacenter {}", own.name, own.datacenter)?;
    for address in http_addresses(node, false) {
        writeln!(out, "  HTTP API      {address}")?;
    }
    for address in http_addresses(node, true) {
        writeln!(out, "  HTTPS API     {address}")?;
    }
    for address in node.dns_addresses() {
        writeln!(out, "  DNS           {address}")?;
    }
    if server.is_some() {
        writeln!(out, "  server RPC    {address}")?;
        if advertised != address {
            writeln!(out, "  for others    {advertised}")?;
        }
    }
    if let Some(address) = grpc {
        writeln!(out, "  gRPC          {address}")?;
    }
    if let Some(address) = grpc_tls {
        writeln!(out, "  gRPC in TLS   {address}")?;
    }
    if let Some(address) = serf_lan {
        writeln!(out, "  agents join   {address}")?;
    }
    if let Some(socket) = socket {
        writeln!(out, "  admin socket  {socket}")?;
    }
    if let Some(port) = port {
        writeln!(out, "  admin page    http://{port}/")?;
        if let Some(path) = node.admin_token_file() {
            writeln!(out, "  admin token   in {}", path.display())?;
        } else if let Some(server) = server {
            writeln!(out, "  admin token   {}  (permits everything there)", server.admin_token().reveal())?;
        }
    }
    let Some(server) = server else {
        return Ok(writeln!(
            out,
            "\nIt finds its servers by gossip. Try:\n  proconsul servers\n  proconsul doctor agent\n"
        )?);
    };
    let at = at(if address.ip().is_unspecified() { advertised } else { address });
    if let Some(cluster) = cluster {
        writeln!(out, "  data          {}", cluster.config.data_dir.display())?;
        writeln!(out, "\n{} Try:\n  proconsul operator raft list-peers{at}", status(server, cluster))?;
    } else {
        writeln!(out, "\nNothing is persisted when it stops. Try:")?;
    }
    if let Some(HttpAddress::Tcp(http)) = http_addresses(node, false).next() {
        let http = if http.ip().is_unspecified() { SocketAddr::from(([127, 0, 0, 1], http.port())) } else { *http };
        writeln!(out, "  curl -X PUT -d hi http://{http}/v1/kv/a\n  curl http://{http}/v1/kv/a")?;
    }
    writeln!(
        out,
        "  proconsul rpc call Catalog.ListServices{at}\n  \
         proconsul rpc call KVS.Apply -d '{{\"Op\":\"set\",\"DirEnt\":{{\"Key\":\"a\",\"Value\":\"aGk=\"}}}}'{at}\n  \
         proconsul rpc call KVS.Get -d '{{\"Key\":\"a\"}}'{at}\n",
    )?;
    Ok(())
}

/// Sentence about the server's cluster at its start.
fn status(server: &Server, cluster: &Clustered) -> String {
    let servers = server.raft().map_or(0, |raft| raft.view().configuration.servers.len());
    match (servers, cluster.config.bootstrap) {
        (2.., _) => format!("Its data belongs to a cluster of {servers} servers."),
        _ if cluster.alone_by_default => {
            "It is a cluster of one, as neither --bootstrap-expect nor --retry-join is given.".to_owned()
        }
        (1, _) | (_, Bootstrap::Alone) => "It is a cluster of one, which others may join.".to_owned(),
        (0, Bootstrap::Expect(servers)) => format!("It waits until it knows {servers} servers, or a leader adds it."),
        (0, Bootstrap::Join) => {
            "It waits until a leader adds it; --bootstrap-expect would bootstrap a cluster.".to_owned()
        }
    }
}

/// `--server` flag for the commands; empty if the server is at their default address.
fn at(address: SocketAddr) -> String {
    if address == SocketAddr::from(([127, 0, 0, 1], 8300)) { String::new() } else { format!(" --server {address}") }
}
