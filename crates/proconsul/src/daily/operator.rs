//! `proconsul operator usage` and `proconsul operator feature`, which always use the HTTP API.
mod feature; // operator feature
mod usage; // operator usage

use anyhow::Result;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Count the nodes, services and instances of the catalog.
    #[command(subcommand)]
    Usage(usage::Command),
    /// List, read and set the feature gates of a cluster.
    #[command(subcommand)]
    Feature(feature::Command),
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    match command {
        Command::Usage(command) => usage::run(command, json).await,
        Command::Feature(command) => feature::run(command, json).await,
    }
}
