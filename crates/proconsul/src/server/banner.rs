//! The banner of `consul agent`, which scripts wait for and read.
use std::io::Write;

use proconsul_http::Address;
use proconsul_server::{Bootstrap, CONSUL_VERSION, PortAt};

use crate::{
    as_consul::BUILD_DATE,
    config::{Loaded, internal::HasParts},
};

/// Prints the banner on the standard output. As in Consul, it comes before the log, so it has the ports of the configuration.
pub(super) fn print(config: &Loaded, node_id: &str) {
    // A closed output must not stop the server.
    let _lost = std::io::stdout().lock().write_all(text(config, node_id).as_bytes());
}

fn text(config: &Loaded, node_id: &str) -> String {
    let Loaded { server, features, gossip, .. } = config;
    let number = |port| match port {
        PortAt::Off => -1,
        PortAt::At(port) => i32::from(port),
    };
    let [http, https] = [false, true].map(|is_tls| {
        let mut endpoints = config.parts().http.endpoints.iter().filter(|endpoint| endpoint.is_tls == is_tls);
        endpoints
            .find_map(|at| if let Address::Tcp(at) = &at.address { Some(i32::from(at.port())) } else { None })
            .unwrap_or(-1)
    });
    let dns = config.parts().dns.addresses.first().map_or(-1, |address| i32::from(address.port()));
    let (grpc, grpc_tls) = (number(server.grpc), number(server.grpc_tls));
    let (lan, wan) = (number(gossip.lan.port), gossip.wan.as_ref().map_or(-1, |pool| number(pool.port)));
    let clients: Vec<String> = config.node.client_addresses.iter().map(ToString::to_string).collect();
    let bootstrap = config.cluster.as_ref().is_some_and(|cluster| cluster.config.bootstrap == Bootstrap::Alone);
    let (https_tls, grpc_policy, rpc) = (&config.parts().http.tls, &server.tls.grpc, &server.tls.internal_rpc);
    let is_server = config.client.is_none();
    let has_auto_encrypt =
        config.client.iter().flat_map(|client| &client.enrollment).any(|it| it.auto_config.is_none());
    let rows = [
        ("Version", format!("'{CONSUL_VERSION}'")),
        ("Revision", format!("'proconsul-{}'", env!("CARGO_PKG_VERSION"))),
        ("Build Date", format!("'{}'", BUILD_DATE.replace('T', " ").replace('Z', " +0000 UTC"))),
        ("Node ID", format!("'{node_id}'")),
        ("Node name", format!("'{}'", server.node_name)),
        ("Datacenter", format!("'{}' (Segment: '{}')", server.datacenter, if is_server { "<all>" } else { "" })),
        ("Server", format!("{is_server} (Bootstrap: {bootstrap})")),
        (
            "Client Addr",
            format!(
                "[{}] (HTTP: {http}, HTTPS: {https}, gRPC: {grpc}, gRPC-TLS: {grpc_tls}, DNS: {dns})",
                clients.join(" ")
            ),
        ),
        ("Cluster Addr", format!("{} (LAN: {lan}, WAN: {wan})", server.advertise.lan.unwrap_or(server.bind_addr))),
        ("Gossip Encryption", gossip.encrypt.is_some().to_string()),
        ("Auto-Encrypt-TLS", (has_auto_encrypt || features.connect.auto_encrypt).to_string()),
        ("ACL Enabled", features.acl.enabled.to_string()),
        ("Reporting Enabled", "false".to_owned()),
        ("ACL Default Policy", default_policy(config).to_owned()),
        (
            "HTTPS TLS",
            format!(
                "Verify Incoming: {}, Verify Outgoing: {}, Min Version: {}",
                https_tls.verify_incoming,
                https_tls.verify_outgoing,
                https_tls.min_version.as_str()
            ),
        ),
        (
            "gRPC TLS",
            format!(
                "Verify Incoming: {}, Min Version: {}",
                grpc_policy.verify_incoming,
                grpc_policy.min_version.as_str()
            ),
        ),
        (
            "Internal RPC TLS",
            format!(
                "Verify Incoming: {}, Verify Outgoing: {} (Verify Hostname: {}), Min Version: {}",
                rpc.verify_incoming,
                rpc.verify_outgoing,
                rpc.verify_server_hostname,
                rpc.min_version.as_str()
            ),
        ),
    ];
    let rows = rows.map(|(name, value)| format!("{name:>22}: {value}\n")).concat();
    format!("==> Starting Consul agent...\n{rows}\n==> Log data will now stream in as it occurs:\n\n")
}

fn default_policy(config: &Loaded) -> &'static str {
    match config.features.acl.default_allow {
        _ if proconsul_node::internal::follows_acl_default(config) => "as the servers",
        true => "allow",
        false => "deny",
    }
}
