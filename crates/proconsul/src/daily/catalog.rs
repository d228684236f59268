//! `proconsul catalog`.
use std::collections::BTreeMap;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::{
    go_flags::pair,
    output::{aligned, line},
};
use crate::{
    api::{Fields, QueryFlags, Request},
    input::inline_or_file,
    print::printable,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the datacenters, the nearest first.
    Datacenters(QueryFlags),
    /// List the nodes of a datacenter.
    Nodes(Nodes),
    /// List the services of a datacenter or a node.
    Services(Services),
}

#[derive(Debug, Args)]
pub(crate) struct Nodes {
    /// Print whole IDs, tagged addresses and metadata.
    #[arg(long)]
    detailed: bool,
    /// Filter expression: a text, @FILE, or - for the standard input.
    #[arg(long, value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    filter: String,
    /// Sort by round trip time from this node; _agent is the agent's node.
    #[arg(long, value_name = "NODE", default_value = "", hide_default_value = true)]
    near: String,
    /// List only the nodes of this service, once for each instance.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    service: String,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Args)]
pub(crate) struct Services {
    /// List only the services of the node with this name or ID.
    #[arg(long, value_name = "NODE", default_value = "", hide_default_value = true)]
    node: String,
    /// Print the tags of each service.
    #[arg(long)]
    tags: bool,
    #[command(flatten)]
    selection: Selection,
}

/// Flags that both lists have.
#[derive(Debug, Args)]
struct Selection {
    /// Consider only nodes with this metadata; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    node_meta: Vec<(String, String)>,
    #[command(flatten)]
    http: QueryFlags,
}

impl Selection {
    fn request(&self, path: &str) -> Request {
        let request = Request::get(format!("/v1/catalog/{path}")).switch("stale", self.http.stale);
        let meta: BTreeMap<_, _> = self.node_meta.iter().cloned().collect();
        meta.iter().fold(request, |request, (key, value)| request.with("node-meta", format!("{key}:{value}")))
    }
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    match command {
        Command::Datacenters(http) => datacenters(http, json).await,
        Command::Nodes(flags) => nodes(flags, json).await,
        Command::Services(flags) => services(flags, json).await,
    }
}

async fn datacenters(http: &QueryFlags, json: bool) -> Result<()> {
    let names =
        http.client()?.json(Request::get("/v1/catalog/datacenters")).await.context("Error listing datacenters")?;
    if json { line(names.to_string()) } else { names.items().iter().try_for_each(|name| line(printable(name.text()))) }
}

async fn nodes(Nodes { detailed, filter, near, service, selection }: &Nodes, json: bool) -> Result<()> {
    let client = selection.http.client()?;
    let filter = inline_or_file(filter).context("Could not process filter argument")?;
    let (path, meta, failure) = match service.as_str() {
        "" => ("nodes".to_owned(), "Meta", "Error listing nodes"),
        name => (format!("service/{name}"), "NodeMeta", "Error listing nodes for service"),
    };
    let nodes =
        client.json(selection.request(&path).with("near", near).with("filter", filter)).await.context(failure)?;
    if json {
        return line(nodes.to_string());
    }
    if nodes.items().is_empty() {
        eprintln!("No nodes match the given query - try expanding your search.");
        return Ok(());
    }
    let header = ["Node", "ID", "Address", "DC", "TaggedAddresses", "Meta"].map(str::to_owned);
    let row = |node: &Value| {
        let [name, id, address, datacenter] = ["Node", "ID", "Address", "Datacenter"].map(|field| node[field].text());
        let id = if *detailed { id } else { id.split('-').next().unwrap_or(id) };
        [name, id, address, datacenter, &listed(&node["TaggedAddresses"]), &listed(&node[meta])].map(str::to_owned)
    };
    let rows = std::iter::once(header).chain(nodes.items().iter().map(row));
    let columns = if *detailed { 6 } else { 4 };
    line(aligned(&rows.map(|row| row.into_iter().take(columns).collect()).collect::<Vec<_>>(), 2))
}

fn listed(map: &Value) -> String {
    map.pairs().iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
}

async fn services(Services { node, tags, selection }: &Services, json: bool) -> Result<()> {
    let client = selection.http.client()?;
    let mut services = BTreeMap::<String, Vec<String>>::new();
    if node.is_empty() {
        let all = client.json(selection.request("services")).await.context("Error listing services")?;
        services.extend(all.as_object().into_iter().flatten().map(|(name, tags)| (name.clone(), tags.texts())));
    } else {
        let found = client.json(selection.request(&format!("node/{node}"))).await;
        let found = found.context("Error listing services for node")?;
        for (_, instance) in found["Services"].as_object().into_iter().flatten() {
            services.entry(instance["Service"].text().to_owned()).or_default().extend(instance["Tags"].texts());
        }
    }
    services.values_mut().for_each(|tags| tags.sort());
    if json {
        return line(json!(services).to_string());
    }
    if services.is_empty() {
        eprintln!("No services match the given query - try expanding your search.");
        return Ok(());
    }
    let row = |(name, all): (String, Vec<String>)| if *tags { vec![name, all.join(",")] } else { vec![name] };
    line(aligned(&services.into_iter().map(row).collect::<Vec<_>>(), 6).trim())
}
