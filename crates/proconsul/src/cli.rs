//! The command line. Flags are named like Consul's.
mod configuration; // files and flags of `server` and `agent`
mod groups; // the commands in the help, by purpose
mod words; // rewrites arguments from Go's flag syntax

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};

pub(crate) use configuration::Configuration;

/// Consul's servers and client agents, with their commands and diagnostic tools.
#[derive(Debug, Parser)]
#[command(name = "proconsul", disable_version_flag = true, arg_required_else_help = true, after_help = EXIT_CODES)]
#[command(args_override_self = true)]
pub(crate) struct Cli {
    /// Print JSON where the output is data.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Print the version.
    #[arg(short = 'v', long, short_alias = 'V')]
    version: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

impl Cli {
    /// Parses a command line whose flags may have one dash. It builds the tree of commands only once, because that is most of the
    /// work of a short command.
    pub(crate) fn from_words(words: Vec<OsString>) -> Result<Self, clap::Error> {
        let root = groups::with_grouped_help(Self::command());
        let words = words::for_clap(&root, words);
        let mut matches = root.try_get_matches_from(words).map_err(without_keys)?;
        if matches.get_flag("version") && matches.subcommand_name().is_some_and(|name| name != "version") {
            return Err(
                Self::command().error(ErrorKind::ArgumentConflict, "--version takes no command: leave one of them out")
            );
        }
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut Self::command()))
    }

    /// The chosen command; `--version` is one, too.
    pub(crate) fn into_command(self) -> Command {
        match self.command {
            _ if self.version => Command::Version(VersionArguments::default()),
            Some(command) => command,
            None => Self::command().error(ErrorKind::MissingSubcommand, "a command is required: see --help").exit(),
        }
    }
}

/// A key's PEM begins with dashes, so clap quotes it as an unknown flag.
fn without_keys(error: clap::Error) -> clap::Error {
    let text = error.to_string();
    if proconsul_types::internal::key_text::hide_keys(&text) == text {
        return error;
    }
    clap::Error::raw(error.kind(), "a private key was given as an argument: write it to a file, and name that file\n")
}

const EXIT_CODES: &str = "Exit codes:
  0  done
  1  failed; the message says why
  2  the command line is invalid
  3  the server returned an error
  4  no response: unreachable, connection closed, or timed out
kv, catalog, services, lock, watch, info, monitor, reload, maint, login, logout, debug and resource have Consul's: 1 for
every failure.";

const SIGNALS: &str = "Signals:
  SIGINT, SIGTERM  stop: transfer leadership, finish the calls in flight, close. The server stays in its cluster,
                   unless leave_on_terminate is true (SIGTERM) or skip_leave_on_interrupt is false (SIGINT).
                   With restart_grace it never leaves, and announces that it will be back
  SIGHUP           reload the configuration; the log names the changed keys that need a restart
  SIGUSR1          print all metrics on the console; docs/metrics.md describes them";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a server, with its data in --data-dir, or with --dev in memory.
    #[command(after_help = SIGNALS)]
    Server(ServerArguments),
    /// Run a node with the flags and defaults of `consul agent`: a client agent, or with -server or -dev a server.
    #[command(after_help = SIGNALS)]
    Agent(AgentArguments),
    #[command(flatten)]
    Daily(crate::daily::Command),
    /// List, describe and call methods of a server by name.
    #[command(subcommand)]
    Rpc(crate::rpc::Command),
    /// Check configuration files as `agent` and `server` would read them.
    Validate(crate::validate::Arguments),
    /// List the connections on the server port, or kill one.
    Conns(crate::admin::ConnsArguments),
    /// List streams and their current calls, then the streams that the server reset recently.
    Streams(crate::admin::StreamsArguments),
    /// List Envoy's xDS streams, with their last ACK and NACK and the end of their certificates.
    Proxies(crate::admin::ProxiesArguments),
    /// List the slowest recent calls.
    Slow(crate::admin::ListArguments),
    /// Show connections and calls live in the terminal.
    Top(crate::admin::TopArguments),
    #[command(flatten)]
    Gossip(crate::gossip::Command),
    /// Manage the Raft peers, autopilot and feature gates of a proconsul or Consul cluster.
    #[command(subcommand)]
    Operator(Box<crate::operator::Command>),
    /// Manage the ACL tokens, policies, roles and auth methods of a proconsul or Consul cluster.
    #[command(subcommand)]
    Acl(crate::acl::Command),
    /// Write, read, list and delete config entries.
    #[command(subcommand)]
    Config(Box<crate::config_entry::Command>),
    /// Manage intentions, which allow or deny connections between services.
    #[command(subcommand)]
    Intention(Box<crate::intention::Command>),
    /// Start Envoy, redirect traffic to it, expose services, and manage the mesh's certificate authority.
    #[command(subcommand)]
    Connect(Box<crate::connect::Command>),
    /// Manage peerings, which share services with other proconsul or Consul clusters.
    #[command(subcommand)]
    Peering(Box<crate::peering::Command>),
    /// Hand the data directory of a stopped server back to Consul.
    #[command(subcommand)]
    Migrate(Box<crate::migrate::Command>),
    /// Print the routes of the server port.
    Routes,
    /// Print frames, calls and raft messages of a capture, or of what tcpdump, tshark, Wireshark or a hex dumper print.
    Decode(crate::decode::Arguments),
    /// Show how a proconsul or Consul cluster routes the traffic of a service, or what a proxy is sent.
    #[command(subcommand)]
    Explain(Box<crate::explain::Command>),
    /// Find out why a service does not reach an upstream through its Envoy.
    #[command(subcommand)]
    Troubleshoot(crate::troubleshoot::Command),
    /// Test every route of a server, or examine a cluster, and explain each failed check.
    Doctor(crate::doctor::Arguments),
    /// Put load on a proconsul or Consul test server, and print latencies.
    Bench(crate::bench::Arguments),
    /// Open a local plaintext port in front of a server's internal gRPC.
    GrpcProxy(crate::grpc_proxy::Arguments),
    /// Save, restore, inspect and decode snapshots in Consul's format.
    #[command(subcommand)]
    Snapshot(crate::snapshot::Command),
    /// Create a CA and certificates for tests.
    #[command(subcommand)]
    Tls(crate::tls::Command),
    /// Print a shell completion script for commands, flags and method names.
    #[command(after_help = crate::completion::INSTALLATION)]
    Completion(crate::completion::Arguments),
    /// Print the manual page, for packages.
    #[command(hide = true)]
    ManualPage,
    #[command(hide = true, about = crate::left_out::EXEC)]
    Exec,
    /// Print the version.
    Version(VersionArguments),
}

/// Arguments of `proconsul version`.
#[derive(Debug, Default, Args)]
pub(crate) struct VersionArguments {
    /// Output format.
    #[arg(long, value_name = "FORMAT", value_parser = ["pretty", "json"])]
    pub(crate) format: Option<String>,
}

/// Arguments of `proconsul agent`.
#[derive(Debug, Args)]
#[command(args_override_self = true)]
pub(crate) struct AgentArguments {
    /// Run a single server in development mode: in memory, on 127.0.0.1, with the log at debug level.
    #[arg(long)]
    pub(crate) dev: bool,
    #[command(flatten)]
    pub(crate) configuration: Configuration,
}

/// Arguments of `proconsul server`.
#[derive(Debug, Args)]
pub(crate) struct ServerArguments {
    /// Run a single server in development mode: in memory, on 127.0.0.1.
    #[arg(long)]
    pub(crate) dev: bool,
    /// With --dev: start from a snapshot file of proconsul or Consul.
    #[arg(long, value_name = "FILE")]
    pub(crate) restore: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) configuration: Configuration,
}

/// Returns the words that the parser gets for a command line.
#[cfg(test)]
pub(crate) fn arguments(given: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    words::for_clap(&Cli::command(), given)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn a_flag_may_have_one_dash_as_consuls_have() {
        for (given, meant) in [
            ("proconsul tls cert create -server -dc=dc2", "proconsul tls cert create --server --dc=dc2"),
            ("proconsul -json tls ca create -days 3", "proconsul --json tls ca create --days=3"),
            ("proconsul server -dev -json", "proconsul server --dev --json"),
            ("proconsul rpc call KVS.Get -d {} -server h:1", "proconsul rpc call KVS.Get -d {} --server h:1"),
            ("proconsul rpc call KVS.Get -d{} -x -nonsense", "proconsul rpc call KVS.Get -d{} -x --nonsense"),
            ("proconsul snapshot save -- -stale", "proconsul snapshot save -- -stale"),
            ("proconsul server --admin-port -1", "proconsul server --admin-port -1"),
            ("proconsul operator raft list-peers -datacenter=a", "proconsul operator raft list-peers --datacenter=a"),
            ("proconsul intention create -allow=false --deny=true a b", "proconsul intention create --deny a b"),
            ("proconsul server -help", "proconsul server --help"),
            ("proconsul -version", "proconsul --version"),
        ] {
            assert_eq!(arguments(words(given)), words(meant), "{given}");
        }
    }

    #[test]
    fn every_command_takes_a_server_by_its_host_alone() {
        let said = |line: &str| format!("{:?}", Cli::parse_from(words(line)).into_command());
        for line in [
            "proconsul rpc call Status.Leader --server ::1",
            "proconsul snapshot save a.snap --server ::1",
            "proconsul snapshot restore a.snap --server ::1",
            "proconsul doctor ::1",
            "proconsul bench ::1 ping",
            "proconsul grpc-proxy ::1",
        ] {
            assert!(said(line).contains("\"[::1]:8300\""), "{line}: {}", said(line));
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
