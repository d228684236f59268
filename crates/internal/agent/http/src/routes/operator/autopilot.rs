//! Handlers of autopilot. Their JSON differs from the replies of the methods: durations are text, and the state is flattened.
use proconsul_msgpack::{Time, Value, Wire};
use proconsul_structs::{
    GoDuration,
    methods::operator,
    operator::{AutopilotConfig, AutopilotServerHealth, AutopilotServerState, AutopilotSetConfigRequest},
    raft::RaftIndex,
};
use serde_json::json;

use super::datacenter_query;
use crate::{
    json::{self, Mode},
    prelude::*,
    routes::common::quoted,
};

/// Body of a new configuration. A duration is text, or a number of nanoseconds.
#[derive(Wire, Default)]
struct AutopilotConfiguration {
    cleanup_dead_servers: bool,
    last_contact_threshold: Value,
    max_trailing_logs: u64,
    min_quorum: u64,
    server_stabilization_time: Value,
    redundancy_zone_tag: GoStr,
    disable_upgrade_migration: bool,
    upgrade_version_tag: GoStr,
    create_index: u64,
    modify_index: u64,
}

pub(super) async fn read_configuration(request: &Request) -> Result<Response> {
    let config = request.call::<operator::AutopilotGetConfiguration>(datacenter_query(request)?).await?;
    Ok(Response::plain(&json!({
        "CleanupDeadServers": config.cleanup_dead_servers,
        "LastContactThreshold": config.last_contact_threshold.to_string(),
        "MaxTrailingLogs": config.max_trailing_logs,
        "MinQuorum": config.min_quorum,
        "ServerStabilizationTime": config.server_stabilization_time.to_string(),
        "RedundancyZoneTag": config.redundancy_zone_tag,
        "DisableUpgradeMigration": config.disable_upgrade_migration,
        "UpgradeVersionTag": config.upgrade_version_tag,
        "CreateIndex": config.raft_index.create_index,
        "ModifyIndex": config.raft_index.modify_index,
    })))
}

pub(super) async fn write_configuration(request: &Request) -> Result<Response> {
    let config = request
        .parse_body(parse_configuration)
        .await?
        .map_err(|cause| Error::bad_request(format!("Error parsing autopilot config: {cause}")))?;
    let cas =
        request.uint_param("cas").map_err(|cause| Error::bad_request(format!("Error parsing cas value: {cause}")))?;
    let mut args = AutopilotSetConfigRequest { config, cas: cas.is_some(), ..Default::default() };
    args.config.raft_index.modify_index = cas.unwrap_or_default();
    request.parse_caller(&mut args);
    let is_written = request.call::<operator::AutopilotSetConfiguration>(args).await?;
    // Without CAS, the method's reply has no meaning.
    Ok(Response::boolean(is_written || cas.is_none()))
}

fn parse_configuration(body: &[u8]) -> Result<AutopilotConfig, String> {
    let defaults = AutopilotConfiguration {
        cleanup_dead_servers: true,
        last_contact_threshold: "200ms".into(),
        max_trailing_logs: 250,
        server_stabilization_time: "10s".into(),
        ..Default::default()
    };
    let given = json::decode_over(&defaults, body, Mode::Strict).map_err(|error| error.to_string())?;
    Ok(AutopilotConfig {
        cleanup_dead_servers: given.cleanup_dead_servers,
        last_contact_threshold: parse_duration(&given.last_contact_threshold)?,
        max_trailing_logs: given.max_trailing_logs,
        min_quorum: given.min_quorum,
        server_stabilization_time: parse_duration(&given.server_stabilization_time)?,
        redundancy_zone_tag: given.redundancy_zone_tag,
        disable_upgrade_migration: given.disable_upgrade_migration,
        upgrade_version_tag: given.upgrade_version_tag,
        raft_index: RaftIndex::default(),
    })
}

fn parse_duration(value: &Value) -> Result<GoDuration, String> {
    match value {
        Value::Nil => Ok(GoDuration::ZERO),
        Value::Str(text) => GoDuration::parse_as_go(text),
        Value::F64(nanoseconds) => Ok(GoDuration(*nanoseconds as i64)),
        other => {
            let text = serde_json::to_vec(other).unwrap_or_default();
            Err(format!("strconv.ParseFloat: parsing {}: invalid syntax", quoted(&text)))
        }
    }
}

pub(super) async fn read_health(request: &Request) -> Result<Response> {
    let health = request.call::<operator::ServerHealth>(datacenter_query(request)?).await?;
    let servers = health.servers.filter(|servers| !servers.is_empty());
    let response = Response::plain(&json!({
        "Healthy": health.healthy,
        "FailureTolerance": health.failure_tolerance,
        "Servers": servers.map(|servers| servers.iter().map(describe_health).collect::<serde_json::Value>()),
    }));
    Ok(if health.healthy { response } else { response.with_status(StatusCode::TOO_MANY_REQUESTS) })
}

fn describe_health(server: &AutopilotServerHealth) -> serde_json::Value {
    let (seconds, nanoseconds) = server.stable_since.unix();
    let stable_since = Time::from_unix(seconds.saturating_add(i64::from(nanoseconds >= 500_000_000)), 0);
    json!({
        "ID": server.id,
        "Name": server.name,
        "Address": server.address,
        "SerfStatus": server.serf_status.name().unwrap_or("none"),
        "Version": server.version,
        "Leader": server.leader,
        "LastContact": server.last_contact.to_string(),
        "LastTerm": server.last_term,
        "LastIndex": server.last_index,
        "Healthy": server.healthy,
        "Voter": server.voter,
        "StableSince": stable_since.to_string(),
    })
}

pub(super) async fn read_state(request: &Request) -> Result<Response> {
    let state = request.call::<operator::AutopilotState>(datacenter_query(request)?).await?;
    let servers = state.servers.iter().flatten().map(|(id, server)| (id.to_string(), describe_state(server)));
    Ok(Response::plain(&json!({
        "Healthy": state.healthy,
        "FailureTolerance": state.failure_tolerance,
        // The two differ only with redundancy zones, which are a feature of Consul Enterprise.
        "OptimisticFailureTolerance": state.failure_tolerance,
        "Servers": servers.collect::<serde_json::Value>(),
        "Leader": state.leader,
        "Voters": state.voters.as_deref().unwrap_or_default(),
    })))
}

fn describe_state(AutopilotServerState { server, state, stats, health }: &AutopilotServerState) -> serde_json::Value {
    json!({
        "ID": server.id,
        "Name": server.name,
        "Address": server.address,
        "NodeStatus": server.node_status.to_string(),
        "Version": server.version,
        "LastContact": stats.last_contact.to_string(),
        "LastTerm": stats.last_term,
        "LastIndex": stats.last_index,
        "Healthy": health.healthy,
        "StableSince": health.stable_since.to_string(),
        "ReadReplica": false,
        "Status": state.to_string(),
        "Meta": server.meta,
        "NodeType": server.node_type.to_string(),
    })
}
