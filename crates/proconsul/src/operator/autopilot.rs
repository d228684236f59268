//! `proconsul operator autopilot`.
use std::fmt::Display;

use anyhow::{Context, Result, ensure};
use proconsul_structs::{
    methods::operator,
    operator::{
        AutopilotConfig, AutopilotServerHealth, AutopilotServerState, AutopilotSetConfigRequest, AutopilotState,
    },
};
use serde_json::{Value, json};

use super::{
    Output, Remote,
    arguments::{SetConfig, State},
};
use crate::{
    print::{self, printable},
    snapshot::Format,
};

const HEALTH_HEADER: [&str; 9] =
    ["Node", "Address", "Status", "Leader", "Voter", "Healthy", "Last Contact", "Last Term", "Last Index"];

pub(super) async fn get_config(remote: &Remote) -> Result<Output> {
    let config = configuration(remote).await?;
    let bare = |name, value: &dyn Display| (name, value.to_string(), json!(value.to_string()));
    let as_json = |name, value: Value| (name, value.to_string(), value);
    let fields = [
        as_json("CleanupDeadServers", json!(config.cleanup_dead_servers)),
        bare("LastContactThreshold", &config.last_contact_threshold),
        as_json("MaxTrailingLogs", json!(config.max_trailing_logs)),
        as_json("MinQuorum", json!(config.min_quorum)),
        bare("ServerStabilizationTime", &config.server_stabilization_time),
        as_json("RedundancyZoneTag", json!(config.redundancy_zone_tag.to_string())),
        as_json("DisableUpgradeMigration", json!(config.disable_upgrade_migration)),
        as_json("UpgradeVersionTag", json!(config.upgrade_version_tag.to_string())),
    ];
    let text = fields.each_ref().map(|(name, text, _)| format!("{name} = {}", printable(text))).join("\n");
    let mut json: Value = fields.into_iter().map(|(name, _, value)| (name, value)).collect();
    json["CreateIndex"] = config.raft_index.create_index.into();
    json["ModifyIndex"] = config.raft_index.modify_index.into();
    Ok(Output { text, json })
}

pub(super) async fn set_config(flags: &SetConfig) -> Result<Output> {
    let remote = &flags.remote;
    let old = configuration(remote).await?;
    let config = AutopilotConfig {
        cleanup_dead_servers: flags.cleanup_dead_servers.unwrap_or(old.cleanup_dead_servers),
        last_contact_threshold: flags.last_contact_threshold.map_or(old.last_contact_threshold, Into::into),
        max_trailing_logs: flags.max_trailing_logs.unwrap_or(old.max_trailing_logs),
        min_quorum: flags.min_quorum.unwrap_or(old.min_quorum),
        server_stabilization_time: flags.server_stabilization_time.map_or(old.server_stabilization_time, Into::into),
        redundancy_zone_tag: flags.redundancy_zone_tag.as_deref().map_or(old.redundancy_zone_tag, Into::into),
        disable_upgrade_migration: flags.disable_upgrade_migration.unwrap_or(old.disable_upgrade_migration),
        upgrade_version_tag: flags.upgrade_version_tag.as_deref().map_or(old.upgrade_version_tag, Into::into),
        raft_index: old.raft_index,
    };
    let request =
        AutopilotSetConfigRequest { datacenter: remote.datacenter(), config, cas: true, write_request: remote.write() };
    let stored = remote.call::<operator::AutopilotSetConfiguration>(&request).await;
    ensure!(
        stored.context("failed to store autopilot's configuration")?,
        "somebody else changed the configuration meanwhile, so nothing was stored: try again"
    );
    Ok(Output { text: "Configuration updated!".to_owned(), json: json!({"Success": true}) })
}

pub(super) async fn state(State { format, remote }: &State) -> Result<Output> {
    let state =
        remote.call::<operator::AutopilotState>(&remote.query()).await.context("failed to read autopilot's state")?;
    let servers = state.servers.iter().flatten().map(|(id, server)| (id.to_string(), server_json(server)));
    let json = json!({
        "Healthy": state.healthy,
        "FailureTolerance": state.failure_tolerance,
        "OptimisticFailureTolerance": state.failure_tolerance, // differs only with Enterprise's redundancy zones
        "Servers": servers.collect::<Value>(),
        "Leader": state.leader.to_string(),
        "Voters": state.voters.iter().flatten().map(ToString::to_string).collect::<Value>(),
    });
    let text = if *format == Format::Json { print::json(&json, false) } else { state_text(&state) };
    Ok(Output { text, json })
}

/// Prints the servers' health, and then fails if one is unhealthy.
pub(super) async fn health(remote: &Remote, json: bool) -> Result<()> {
    let health =
        remote.call::<operator::ServerHealth>(&remote.query()).await.context("failed to read the servers' health")?;
    let mut servers = health.servers.unwrap_or_default();
    servers.sort_by(|one, other| one.name.cmp(&other.name));
    let table = print::columns_under(HEALTH_HEADER, servers.iter().map(health_row));
    let output = Output {
        text: format!(
            "Healthy:           {}\nFailure Tolerance: {}\n\n{table}",
            health.healthy, health.failure_tolerance
        ),
        json: json!({
            "Healthy": health.healthy,
            "FailureTolerance": health.failure_tolerance,
            "Servers": servers.iter().map(health_json).collect::<Value>(),
        }),
    };
    output.print(json);
    ensure!(health.healthy, "not every server is healthy; `proconsul doctor cluster` shows why");
    Ok(())
}

async fn configuration(remote: &Remote) -> Result<AutopilotConfig> {
    remote
        .call::<operator::AutopilotGetConfiguration>(&remote.query())
        .await
        .context("failed to read autopilot's configuration")
}

fn state_text(state: &AutopilotState) -> String {
    let head: [(&str, &dyn Display); 4] = [
        ("Healthy:", &state.healthy),
        ("Failure Tolerance:", &state.failure_tolerance),
        ("Optimistic Failure Tolerance:", &state.failure_tolerance),
        ("Leader:", &state.leader),
    ];
    let mut lines = Vec::from(head.map(|(name, value)| format!("{name:30}{value}")));
    lines.push("Voters:".to_owned());
    lines.extend(state.voters.iter().flatten().map(|id| format!("   {id}")));
    lines.push("Servers:".to_owned());
    lines.extend(state.servers.iter().flatten().flat_map(|(_, server)| server_lines(server)));
    lines.iter().map(|line| printable(line) + "\n").collect()
}

fn server_lines(AutopilotServerState { server, state, stats, health }: &AutopilotServerState) -> Vec<String> {
    let fields: [(&str, &dyn Display); 10] = [
        ("Name:", &server.name),
        ("Address:", &server.address),
        ("Version:", &server.version),
        ("Status:", state),
        ("Node Type:", &server.node_type),
        ("Node Status:", &server.node_status),
        ("Healthy:", &health.healthy),
        ("Last Contact:", &stats.last_contact),
        ("Last Term:", &stats.last_term),
        ("Last Index:", &stats.last_index),
    ];
    let mut lines = vec![format!("   {}", server.id)];
    lines.extend(fields.map(|(name, value)| format!("      {name:17}{value}")));
    if let Some(meta) = server.meta.as_ref().filter(|meta| !meta.is_empty()) {
        lines.push("      Meta".to_owned());
        lines.extend(
            meta.iter().map(|(key, value)| format!("         {:?}: {:?}", key.to_str_lossy(), value.to_str_lossy())),
        );
    }
    lines
}

fn server_json(AutopilotServerState { server, state, stats, health }: &AutopilotServerState) -> Value {
    let meta = server.meta.as_ref().map(|meta| meta.iter().map(|(key, value)| (key.to_string(), value.to_string())));
    json!({
        "ID": server.id.to_string(),
        "Name": server.name.to_string(),
        "Address": server.address.to_string(),
        "NodeStatus": server.node_status.to_string(),
        "Version": server.version.to_string(),
        "LastContact": stats.last_contact.to_string(),
        "LastTerm": stats.last_term,
        "LastIndex": stats.last_index,
        "Healthy": health.healthy,
        "StableSince": health.stable_since.to_string(),
        "ReadReplica": server.node_type.to_string() == "read-replica",
        "Status": state.to_string(),
        "Meta": meta.map(Value::from_iter),
        "NodeType": server.node_type.to_string(),
    })
}

fn health_row(server: &AutopilotServerHealth) -> [String; 9] {
    let cells: [&dyn Display; 9] = [
        &server.name,
        &server.address,
        &server.serf_status.name().unwrap_or("unknown"),
        &server.leader,
        &server.voter,
        &server.healthy,
        &server.last_contact,
        &server.last_term,
        &server.last_index,
    ];
    cells.map(ToString::to_string)
}

fn health_json(server: &AutopilotServerHealth) -> Value {
    json!({
        "ID": server.id.to_string(),
        "Name": server.name.to_string(),
        "Address": server.address.to_string(),
        "SerfStatus": server.serf_status.name(),
        "Version": server.version.to_string(),
        "Leader": server.leader,
        "LastContact": server.last_contact.to_string(),
        "LastTerm": server.last_term,
        "LastIndex": server.last_index,
        "Healthy": server.healthy,
        "Voter": server.voter,
        "StableSince": server.stable_since.to_string(),
    })
}
