//! Command line of `proconsul intention`.
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use proconsul_entries::intentions::by_id::is_default;
use proconsul_msgpack::GoStr;

use crate::operator::Remote;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Allow or deny connections from a source to a destination; * is every service.
    Create(Create),
    /// Delete an intention.
    Delete(Named),
    /// Show an intention.
    Get(Named),
    /// List all intentions by precedence. Exits with 2 if there are none.
    List(Remote),
    /// Check whether a connection is allowed. Exits with 1 if it is denied.
    Check(Check),
    /// List the intentions that cover a service, in the order of their evaluation.
    Match(Match),
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Source and destination; with --file, any number of files.
    #[arg(required = true, value_name = "NAME")]
    pub(super) names: Vec<String>,
    /// Allow the connections, which is the default.
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// Deny the connections.
    #[arg(long)]
    pub(super) deny: bool,
    /// Read each intention from a JSON file.
    #[arg(long)]
    pub(super) file: bool,
    /// Replace the intention between the same names, if there is one.
    #[arg(long)]
    pub(super) replace: bool,
    /// Metadata of the intention; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(super) meta: Vec<(GoStr, GoStr)>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// Source of the intention; without a destination, its id.
    #[arg(value_name = "SOURCE|ID")]
    pub(super) first: String,
    /// Destination of the intention.
    #[arg(value_parser = service)]
    pub(super) destination: Option<GoStr>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

#[derive(Debug, Args)]
pub(crate) struct Check {
    /// Service that connects.
    #[arg(value_parser = service)]
    pub(super) source: GoStr,
    /// Service that is connected to.
    #[arg(value_parser = service)]
    pub(super) destination: GoStr,
    #[command(flatten)]
    pub(super) remote: Remote,
}

#[derive(Debug, Args)]
pub(crate) struct Match {
    /// Name of the service.
    #[arg(value_parser = service)]
    pub(super) name: GoStr,
    /// Take the service as a source.
    #[arg(long, conflicts_with = "destination")]
    pub(super) source: bool,
    /// Take the service as a destination, which is the default.
    #[arg(long)]
    destination: bool,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Reads `[[default/]default/]NAME`.
pub(crate) fn service(text: &str) -> Result<GoStr> {
    let mut parts = text.rsplitn(3, '/').map(GoStr::from);
    let name = parts.next().filter(|name| !name.is_empty()).context("the name of a service is missing")?;
    ensure!(
        parts.all(|part| is_default(&part)),
        "{text} is not in the default namespace and partition, and there are no others"
    );
    Ok(name)
}

fn pair(text: &str) -> Result<(GoStr, GoStr)> {
    text.split_once('=').map(|(key, value)| (key.into(), value.into())).context("write KEY=VALUE")
}
