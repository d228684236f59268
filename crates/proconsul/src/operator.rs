//! `proconsul operator`: Consul's commands for Raft and autopilot, over the server port or the HTTP API.
//!
//! Source: Consul 1.21.4, flags and output of `consul operator`; the JSON matches its HTTP API below `/v1/operator`.
mod arguments; // the command line
mod autopilot; // operator autopilot
mod grpc; // gRPC calls to one server
mod raft; // operator raft
mod remote; // typed calls to one server

use anyhow::Result;
use serde_json::Value;

use crate::{api::block_on, print};
use arguments::{Autopilot, Raft, ServerCommand};

pub(crate) use {
    arguments::{Command, boolean},
    raft::peers,
    remote::Remote,
};

/// Output of a command, in both forms.
pub(crate) struct Output {
    pub(crate) text: String,
    pub(crate) json: Value,
}

impl Output {
    /// Prints one of the forms.
    pub(crate) fn print(&self, json: bool) {
        if json { print::value(&self.json, true) } else { print::line(&self.text) }
    }
}

pub(crate) fn run(command: &ServerCommand, json: bool) -> Result<()> {
    block_on(async {
        let output = match command {
            ServerCommand::Raft(Raft::ListPeers(remote)) => raft::list_peers(remote).await,
            ServerCommand::Raft(Raft::RemovePeer(arguments)) => raft::remove_peer(arguments).await,
            ServerCommand::Raft(Raft::TransferLeader(arguments)) => raft::transfer_leader(arguments).await,
            ServerCommand::Autopilot(Autopilot::GetConfig(remote)) => autopilot::get_config(remote).await,
            ServerCommand::Autopilot(Autopilot::SetConfig(arguments)) => autopilot::set_config(arguments).await,
            ServerCommand::Autopilot(Autopilot::State(arguments)) => autopilot::state(arguments).await,
            ServerCommand::Autopilot(Autopilot::Health(remote)) => return autopilot::health(remote, json).await,
        };
        output?.print(json);
        Ok(())
    })
}
