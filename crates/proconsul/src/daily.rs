//! The everyday commands, such as `kv`, `catalog` and `lock`. They call an agent's HTTP API, and have Consul's flags, output and exit
//! codes.
//!
//! Source: Consul 1.21.4, behaviour of the commands with the same names. Scripts match on their messages, so an error is printed
//! without a prefix, and its exit code is 1.
mod agent; // info, monitor, reload and maint
mod catalog; // catalog
mod child; // child processes, and signals that stop a command
mod debug; // debug
pub(crate) mod envoy; // connect envoy
mod go_flags; // parses argument values as Go does
mod kv; // kv
mod lock; // lock
mod login; // login and logout
pub(crate) mod operator; // operator usage and operator feature
mod output; // lines and columns
pub(crate) mod resource; // resource
mod services; // services
mod watch; // watch

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

use crate::api::{ClientFlags, QueryFlags, block_on};

pub(crate) use go_flags::is_chosen;

/// First words of an error of a read.
const QUERYING: &str = "Error querying Consul agent";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Read, write, delete, export and import keys.
    #[command(subcommand)]
    Kv(Box<kv::Command>),
    /// List the datacenters, nodes and services of the catalog.
    #[command(subcommand)]
    Catalog(Box<catalog::Command>),
    /// Register services with an agent, deregister them, and export them to peers.
    #[command(subcommand)]
    Services(Box<services::Command>),
    /// Run a program while holding a lock, or a slot of a semaphore.
    #[command(after_help = lock::HELP)]
    Lock(Box<lock::Arguments>),
    /// Print a part of the cluster's state, or run a program whenever it changes.
    #[command(after_help = watch::HELP)]
    Watch(Box<watch::Arguments>),
    /// Print an agent's statistics: Raft, gossip and runtime.
    Info(Box<ClientFlags>),
    /// Follow an agent's log.
    Monitor(Box<agent::Monitor>),
    /// Make an agent read its configuration files again.
    Reload(Box<ClientFlags>),
    /// Show or change the maintenance mode of an agent's node and services.
    Maint(Box<agent::Maint>),
    /// Exchange a proof of identity for an ACL token, and write the token to a file.
    Login(Box<login::Arguments>),
    /// Delete the ACL token of a login.
    Logout(Box<QueryFlags>),
    /// Record an agent's log, metrics, profiles and configuration in an archive.
    #[command(after_help = debug::HELP)]
    Debug(Box<debug::Arguments>),
    /// Read, list, apply and delete the resources of Consul's v2 API.
    #[command(subcommand)]
    Resource(Box<resource::Command>),
}

pub(crate) use lock::supervisor::supervise_if_requested;

pub(crate) fn run(command: &Command, json: bool) -> ExitCode {
    block_on(dispatch(command, json)).unwrap_or_else(failure)
}

/// Runs `connect envoy`, whose sibling `connect ca` is no daily command.
pub(crate) fn run_envoy(arguments: &envoy::Arguments) -> ExitCode {
    block_on(Box::pin(envoy::run(arguments))).map_or_else(failure, |()| ExitCode::SUCCESS)
}

/// Runs `operator usage` or `operator feature`, whose siblings are no daily commands.
pub(crate) fn run_operator(command: &operator::Command, json: bool) -> ExitCode {
    block_on(Box::pin(operator::run(command, json))).map_or_else(failure, |()| ExitCode::SUCCESS)
}

fn failure(error: anyhow::Error) -> ExitCode {
    eprintln!("{error:#}");
    ExitCode::FAILURE
}

async fn dispatch(command: &Command, json: bool) -> Result<ExitCode> {
    child::survive_idle_signals();
    match command {
        Command::Kv(command) => Box::pin(kv::run(command, json)).await,
        Command::Catalog(command) => Box::pin(catalog::run(command, json)).await,
        Command::Services(command) => Box::pin(services::run(command, json)).await,
        Command::Lock(arguments) => return Box::pin(lock::run(arguments)).await,
        Command::Watch(arguments) => Box::pin(watch::run(arguments, json)).await,
        Command::Info(flags) => Box::pin(agent::info(flags, json)).await,
        Command::Monitor(arguments) => return Box::pin(agent::monitor(arguments, json)).await,
        Command::Reload(flags) => Box::pin(agent::reload(flags)).await,
        Command::Maint(arguments) => Box::pin(agent::maint(arguments, json)).await,
        Command::Login(arguments) => Box::pin(login::login(arguments)).await,
        Command::Logout(flags) => Box::pin(login::logout(flags)).await,
        Command::Debug(arguments) => Box::pin(debug::run(arguments)).await,
        Command::Resource(command) => Box::pin(resource::run(command, json)).await,
    }
    .map(|()| ExitCode::SUCCESS)
}
