//! Descriptions of the process, its build and its machine.
use std::collections::BTreeMap;

use proconsul_agent::{Agent, host::Access};
use serde_json::{Value, json};

use super::{members::MemberRecord, require, require_agent_read};
use crate::prelude::*;

/// Releases of Envoy that Consul 1.21.4 supports. Nomad chooses the image of a sidecar from this list.
const ENVOY_VERSIONS: [&str; 4] = ["1.34.1", "1.33.2", "1.32.5", "1.31.8"];

pub(super) async fn agent(request: &Request) -> Result<Response> {
    require_agent_read(request).await?;
    let host = request.host();
    let (node, description, mut stats) = (host.node(), host.describe(), host.stats());
    stats.insert("agent", agent_stats(request.agent()));
    let coordinate = host.coordinate().map(
        |point| json!({"Vec": point.vec, "Error": point.error, "Adjustment": point.adjustment, "Height": point.height}),
    );
    let meta: BTreeMap<_, _> = node.meta.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let mut reply = json!({
        "Config": {
            "Datacenter": node.datacenter.to_string(),
            "PrimaryDatacenter": node.primary_datacenter.to_string(),
            "NodeName": node.name.to_string(),
            "NodeID": node.id.to_string(),
            "Revision": description.revision,
            "Server": node.is_server,
            "Version": description.version,
            "BuildDate": description.build_date,
        },
        "DebugConfig": description.debug_config,
        "Coord": coordinate,
        "Member": MemberRecord::from(host.local_member()),
        "Stats": stats,
        "Meta": meta,
    });
    if let (Some(port), Value::Object(reply)) = (description.grpc_tls_port.or(description.grpc_port), &mut reply) {
        let [plain, tls] = [description.grpc_port, description.grpc_tls_port].map(|port| port.map_or(-1, i32::from));
        let ports = json!({"Plaintext": plain, "TLS": tls});
        reply
            .insert("xDS".into(), json!({"SupportedProxies": {"envoy": ENVOY_VERSIONS}, "Port": port, "Ports": ports}));
    }
    Ok(Response::plain(&reply))
}

fn agent_stats(agent: &Agent) -> BTreeMap<&'static str, String> {
    let checks = agent.checks();
    let of_kind = |kind: &str| checks.iter().filter(|check| check.check_type == *kind).count();
    let counts = [
        ("check_monitors", of_kind("script")),
        ("check_ttls", of_kind("ttl")),
        ("checks", checks.len()),
        ("services", agent.services().len()),
    ];
    counts.into_iter().map(|(key, count)| (key, count.to_string())).collect()
}

pub(super) async fn machine(request: &Request) -> Result<Response> {
    require(request, Access::OperatorRead).await?;
    Ok(Response::plain(&request.host().machine().await))
}

pub(super) fn version(request: &Request) -> impl Future<Output = Result<Response>> {
    let build = request.host().describe();
    let reply =
        json!({"SHA": build.revision, "BuildDate": build.build_date, "HumanVersion": build.version, "FIPS": ""});
    std::future::ready(Ok(Response::plain(&reply)))
}
