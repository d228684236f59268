//! The command line of `proconsul peering`.
use std::collections::BTreeMap;

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};

use crate::{operator::Remote, snapshot::Format};

/// Subcommands of `proconsul peering`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Generate a peering token, with which another cluster connects to this cluster.
    GenerateToken {
        /// Addresses for the peer to dial in place of the servers' own, such as a load balancer's.
        #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
        server_external_addresses: Vec<String>,
        #[command(flatten)]
        meta: Meta,
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        peer: Named,
    },
    /// Establish a peering with the cluster that generated a token.
    Establish {
        /// Output of `generate-token`; @FILE reads it from a file, - from the standard input.
        #[arg(long, value_name = "TOKEN")]
        peering_token: String,
        #[command(flatten)]
        meta: Meta,
        #[command(flatten)]
        peer: Named,
    },
    /// List the peerings with their states.
    List {
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show a peering and the progress of its stream.
    Read {
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        peer: Named,
    },
    /// List the services that were last sent to a peer.
    ExportedServices {
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        peer: Named,
    },
    /// Delete a peering. Both clusters remove what they have imported through it.
    Delete(Named),
    /// Have both clusters send all their exports again.
    Resync(Named),
}

/// Peering of a command, and the server to call.
#[derive(Debug, Args)]
pub(crate) struct Named {
    /// Local name of the peer cluster.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) remote: Remote,
}

/// Form of the output.
#[derive(Debug, Args)]
pub(crate) struct Shown {
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    pub(super) format: Format,
}

/// Metadata of a new peering.
#[derive(Debug, Args)]
pub(crate) struct Meta {
    /// Metadata to store with the peering; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
}

impl Meta {
    pub(super) fn pairs(&self) -> BTreeMap<String, String> {
        self.meta.iter().cloned().collect()
    }
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.into(), value.into())).ok_or("write KEY=VALUE")
}
