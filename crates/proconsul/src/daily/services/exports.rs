//! `proconsul services export` and `exported-services`.
use anyhow::{Context, Result, ensure};
use clap::Args;
use proconsul_bexpr::{Filter, selectable};
use proconsul_types::internal::GoQuoted;
use serde_json::{Value, json};

use crate::{
    api::{Fields, QueryFlags, Request},
    daily::output::{aligned, line},
    print,
    snapshot::Format,
};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Name of the service.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// Peers that may use it, separated by commas.
    #[arg(long, value_name = "NAMES", default_value = "", hide_default_value = true)]
    consumer_peers: String,
    /// Admin partitions of Consul Enterprise that may use it, separated by commas.
    #[arg(long, value_name = "NAMES", default_value = "", hide_default_value = true)]
    consumer_partitions: String,
    #[command(flatten)]
    http: QueryFlags,
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    format: Format,
    /// Filter expression on Service and Consumers.Peers.
    #[arg(long, value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    filter: String,
    #[command(flatten)]
    http: QueryFlags,
}

pub(super) async fn export(Export { name, consumer_peers, consumer_partitions, http }: &Export) -> Result<()> {
    ensure!(!name.is_empty(), "Missing the required -name flag");
    let (mut consumers, mut audience) = (Vec::new(), Vec::new());
    for (field, noun, names) in
        [("Peer", "cluster peers", consumer_peers), ("Partition", "partitions", consumer_partitions)]
    {
        if !names.is_empty() {
            ensure!(!names.split(',').any(str::is_empty), "Invalid {} \"\"", field.to_lowercase());
            consumers.extend(names.split(',').map(|consumer| (field, consumer)));
            audience.push(format!("to {noun} {}", GoQuoted(names)));
        }
    }
    ensure!(!consumers.is_empty(), "Missing the required -consumer-peers or -consumer-partitions flag");
    let client = http.client()?;
    let entry_name = client.scope("partition").unwrap_or("default");
    let stored = client.optional(Request::get(format!("/v1/config/exported-services/{entry_name}"))).await;
    let (stored, _) = stored.with_context(|| format!("Error reading config entry exported-services/{entry_name}"))?;
    let mut service = json!({"Name": name});
    if let Some(namespace) = client.scope("ns") {
        service["Namespace"] = namespace.into();
    }
    let services = with_consumers(stored["Services"].items(), service, &consumers);
    let entry = json!({"Kind": "exported-services", "Name": entry_name, "Services": services, "Meta": stored["Meta"]});
    let written =
        client.json(Request::put("/v1/config").with("cas", stored["ModifyIndex"].number()).json(&entry)).await;
    ensure!(
        written.context("Error writing config entry")? == true,
        "Config entry was changed during update. Please try again"
    );
    line(format!("Successfully exported service {} {}", GoQuoted(name), audience.join(" and ")))
}

/// Adds a service to the exported services unless it is there, and gives it the consumers that it lacks.
fn with_consumers(exported: &[Value], service: Value, consumers: &[(&str, &str)]) -> Vec<Value> {
    let is_same =
        |other: &Value| ["Name", "Namespace"].iter().all(|field| other[field].text() == service[field].text());
    let mut services: Vec<Value> = exported.iter().filter(|other| other.is_object()).cloned().collect();
    if !services.iter().any(is_same) {
        services.push(service.clone());
    }
    for found in services.iter_mut().filter(|other| is_same(other)) {
        let mut all = found["Consumers"].items().to_vec();
        for (field, name) in consumers {
            if !all.iter().any(|consumer| consumer[field] == *name) {
                all.push(json!({*field: name}));
            }
        }
        found["Consumers"] = all.into();
    }
    services
}

/// An exported service, for filter expressions.
struct Exported {
    service: String,
    partition: String,
    namespace: String,
    consumers: Consumers,
}

struct Consumers {
    peers: Vec<String>,
    partitions: Vec<String>,
}

selectable! { impl Consumers { "Peers" => peers, "Partitions" => partitions } }
selectable! { impl Exported { "Service" => service, "Partition" => partition, "Namespace" => namespace, "Consumers" => consumers } }

impl Exported {
    fn of(json: &Value) -> Self {
        let [service, partition, namespace] =
            ["Service", "Partition", "Namespace"].map(|field| json[field].text().to_owned());
        let [peers, partitions] = ["Peers", "Partitions"].map(|field| json["Consumers"][field].texts());
        Self { service, partition, namespace, consumers: Consumers { peers, partitions } }
    }

    fn row(self) -> Vec<String> {
        let Self { service, partition, namespace, consumers: Consumers { peers, partitions } } = self;
        match partition.is_empty() {
            true => vec![service, peers.join(", ")],
            false => vec![service, partition, namespace, peers.join(", "), partitions.join(", ")],
        }
    }
}

pub(super) async fn list(List { format, filter, http }: &List, json: bool) -> Result<()> {
    let all =
        http.client()?.json(Request::get("/v1/exported-services")).await.context("Error reading exported services")?;
    let mut services = all.items().to_vec();
    if !filter.is_empty() {
        let filter = Filter::<Exported>::compile(filter).context("Error while creating filter")?;
        services.clear();
        for service in all.items() {
            if filter.matches(&Exported::of(service)).context("Error while filtering response")? {
                services.push(service.clone());
            }
        }
    }
    let header: &[&str] = match services.first() {
        _ if json => return line(Value::from(services).to_string()),
        None => return line("No exported services found"),
        _ if *format == Format::Json => return line(print::go_json(&services.into(), "    ")),
        Some(first) if first["Partition"].text().is_empty() => &["Service", "Consumer Peers"],
        Some(_) => &["Service", "Partition", "Namespace", "Consumer Peers", "Consumer Partitions"],
    };
    let header = header.iter().map(|title| (*title).to_owned()).collect();
    line(aligned(
        &std::iter::once(header).chain(services.iter().map(|it| Exported::of(it).row())).collect::<Vec<_>>(),
        2,
    ))
}
