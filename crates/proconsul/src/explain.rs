//! `proconsul explain`: a compiled discovery chain or the configuration of a proxy, with the config entries behind each part.
mod entries; // config entries behind the steps
mod proxy; // proconsul explain proxy
mod steps; // a chain as a tree
mod words; // describes routes and targets as text

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use proconsul_structs::{
    config_entry::ConfigEntryQuery,
    discovery_chain::DiscoveryChainRequest,
    methods::{config_entry::List, discovery_chain::Get},
};

use crate::{
    api::block_on,
    operator::{Output, Remote},
};
use entries::{Entries, KINDS};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Draw the discovery chain of a service: routes, splits, targets and failover, each with its config entries.
    Chain(Box<ChainArguments>),
    /// Show what a connected Envoy is sent, the config entries behind each resource, and what it waits for or may not read.
    Proxy(proxy::Arguments),
}

#[derive(Debug, Args)]
pub(crate) struct ChainArguments {
    /// Service that is called.
    service: String,
    /// Compile the chain for callers in this datacenter [default: the datacenter that serves the request].
    #[arg(long, value_name = "NAME")]
    compile_dc: Option<String>,
    /// Compile the chain for an upstream that sets this protocol itself.
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub(crate) fn run(command: &Command, json: bool) -> Result<()> {
    let arguments = match command {
        Command::Chain(arguments) => arguments,
        Command::Proxy(arguments) => return proxy::run(arguments, json),
    };
    block_on(chain(arguments))?.print(json);
    Ok(())
}

async fn chain(ChainArguments { service, compile_dc, protocol, remote }: &ChainArguments) -> Result<Output> {
    let request = DiscoveryChainRequest {
        name: service.as_str().into(),
        evaluate_in_datacenter: compile_dc.as_deref().unwrap_or_default().into(),
        override_protocol: protocol.as_deref().unwrap_or_default().into(),
        datacenter: remote.datacenter(),
        query_options: remote.query().query_options,
        ..DiscoveryChainRequest::default()
    };
    let chain = remote.call::<Get>(&request).await?.chain.context("the server's response has no chain")?;
    let tree = steps::tree(&chain, &entries(remote).await?);
    Ok(Output { text: tree.drawing(), json: tree.json() })
}

async fn entries(remote: &Remote) -> Result<Entries> {
    let (mut all, mut is_filtered) = (Vec::new(), false);
    for kind in KINDS {
        let (datacenter, query_options) = (remote.datacenter(), remote.query().query_options);
        let listed =
            remote.call::<List>(&ConfigEntryQuery { kind, datacenter, query_options, ..Default::default() }).await?;
        is_filtered |= listed.query_meta.results_filtered_by_acls;
        all.extend(listed.entries.unwrap_or_default());
    }
    if is_filtered {
        eprintln!("Note: config entries that the token may not read are not named.");
    }
    Ok(Entries::new(all))
}
