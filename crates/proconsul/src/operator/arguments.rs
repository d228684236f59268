//! The command line of `proconsul operator`.
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, builder::NonEmptyStringValueParser};

use super::Remote;
use crate::{
    config::internal::{parse_bool, parse_duration},
    number::whole,
    snapshot::Format,
};

/// Subcommands of `proconsul operator`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Servers(Box<ServerCommand>),
    #[command(flatten)]
    Http(Box<crate::daily::operator::Command>),
}

/// Subcommands of `proconsul operator` that have two transports.
#[derive(Debug, Subcommand)]
pub(crate) enum ServerCommand {
    /// List and change the Raft peers.
    #[command(subcommand)]
    Raft(Raft),
    /// Show the servers' health, and configure how autopilot promotes and removes them.
    #[command(subcommand)]
    Autopilot(Autopilot),
}

/// Subcommands of `proconsul operator raft`.
#[derive(Debug, Subcommand)]
pub(crate) enum Raft {
    /// List the servers, with their votes and lag.
    ListPeers(Remote),
    /// Remove a server that is gone for good. The leader adds a running server again: stop it, or use `leave`.
    RemovePeer(RemovePeer),
    /// Transfer leadership to another voter.
    TransferLeader(TransferLeader),
}

/// Subcommands of `proconsul operator autopilot`.
#[derive(Debug, Subcommand)]
pub(crate) enum Autopilot {
    /// Print autopilot's configuration.
    GetConfig(Remote),
    /// Change autopilot's configuration; values without a flag are unchanged.
    SetConfig(SetConfig),
    /// Print autopilot's state of all servers.
    State(State),
    /// List the servers' health. The exit code is 1 if one is unhealthy.
    Health(Remote),
}

/// Arguments of `remove-peer`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("peer").required(true)))]
pub(crate) struct RemovePeer {
    /// Address of the server to remove, as `list-peers` prints it.
    #[arg(long, value_name = "IP:PORT", group = "peer", value_parser = NonEmptyStringValueParser::new())]
    pub(super) address: Option<String>,
    /// Id of the server to remove.
    #[arg(long, value_name = "ID", group = "peer", value_parser = NonEmptyStringValueParser::new())]
    pub(super) id: Option<String>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Arguments of `transfer-leader`.
#[derive(Debug, Args)]
pub(crate) struct TransferLeader {
    /// Id of the next leader. Default: the voter with the longest log.
    #[arg(long, value_name = "ID")]
    pub(super) id: Option<String>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Arguments of `set-config`.
#[derive(Debug, Args)]
pub(crate) struct SetConfig {
    /// Remove failed servers from Raft.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = boolean)]
    pub(super) cleanup_dead_servers: Option<bool>,
    /// Longest time since a healthy server heard from the leader.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(super) last_contact_threshold: Option<Duration>,
    /// Most entries by which a healthy server trails the leader.
    #[arg(long, value_name = "N", value_parser = whole::<u64>)]
    pub(super) max_trailing_logs: Option<u64>,
    /// Number of voters below which no failed server is removed.
    #[arg(long, value_name = "N", value_parser = whole::<u64>)]
    pub(super) min_quorum: Option<u64>,
    /// Time for which a new server must be healthy to become a voter.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(super) server_stabilization_time: Option<Duration>,
    /// Stored for Consul Enterprise: key of node_meta with a server's zone.
    #[arg(long, value_name = "KEY")]
    pub(super) redundancy_zone_tag: Option<String>,
    /// Stored for Consul Enterprise: servers of a new version become voters one by one.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = boolean)]
    pub(super) disable_upgrade_migration: Option<bool>,
    /// Stored for Consul Enterprise: key of node_meta with a server's version.
    #[arg(long, value_name = "KEY")]
    pub(super) upgrade_version_tag: Option<String>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Arguments of `state`.
#[derive(Debug, Args)]
pub(crate) struct State {
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    pub(super) format: Format,
    #[command(flatten)]
    pub(super) remote: Remote,
}

pub(crate) fn boolean(text: &str) -> Result<bool, &'static str> {
    parse_bool(text).ok_or("expected true or false")
}
