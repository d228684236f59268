//! `proconsul operator feature`.
//!
//! Source: Consul 2.1, flags and output of its command.
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::{
    api::{Fields, QueryFlags, Request},
    config::internal::parse_bool,
    daily::output::line,
    print,
    snapshot::Format,
};

/// Headings of the table, and the fields of a gate below them.
const COLUMNS: [(&str, &str); 10] = [
    ("Name", "Name"),
    ("Stage", "Stage"),
    ("Desired", "DesiredEnabled"),
    ("Effective", "EffectiveEnabled"),
    ("Eligible", "Eligible"),
    ("Source", "Source"),
    ("Reason", "Reason"),
    ("Min Version", "MinVersion"),
    ("Policy Index", "PolicyIndex"),
    ("Status Index", "StatusIndex"),
];

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the gates, with their desired and effective states.
    List(Common),
    /// Print one gate.
    Get {
        /// Name of the gate.
        name: String,
        #[command(flatten)]
        common: Common,
    },
    /// Set the desired state of a gate.
    Set {
        /// Name of the gate.
        name: String,
        /// enabled or disabled; true and false mean the same.
        #[arg(value_name = "STATE", action = clap::ArgAction::Set, value_parser = state)]
        is_enabled: bool,
        /// Check-and-set: change the gate only if the policy is at this index. With 0, null or nothing, the index is not checked.
        #[arg(long, value_name = "INDEX", default_value = "0", value_parser = policy_index)]
        cas: u64,
        #[command(flatten)]
        common: Common,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Common {
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    format: Format,
    #[command(flatten)]
    http: QueryFlags,
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    let (Command::List(common) | Command::Get { common, .. } | Command::Set { common, .. }) = command;
    let client = common.http.client()?;
    let read = |path: String| client.json(Request::get(path).switch("stale", common.http.stale));
    let gates = match command {
        Command::List(_) => read("/v1/operator/features".into()).await.context("Error querying feature gates")?,
        Command::Get { name, .. } => {
            json!([read(format!("/v1/operator/feature/{name}")).await.context("Error querying feature gate")?])
        }
        Command::Set { name, is_enabled, cas, .. } => {
            let request = Request::put(format!("/v1/operator/feature/{name}")).json(&json!({"Enabled": is_enabled}));
            let request = if *cas == 0 { request } else { request.with("cas", cas) };
            let reply = client.json(request).await.context("Error updating feature gate")?;
            ensure!(reply["Applied"] == true, "Feature gate was not updated because policy index {cas} did not match");
            json!([reply["Feature"]])
        }
    };
    match common.format {
        _ if json => line(gates.to_string()),
        _ if gates.items().is_empty() => {
            eprintln!("No feature gates found. A new leader needs a few seconds to create them.");
            Ok(())
        }
        Format::Json => line(print::go_json(&gates, "  ")),
        Format::Pretty => {
            let row = |gate: &Value| COLUMNS.map(|(_, field)| cell(&gate[field]));
            line(print::columns_under(COLUMNS.map(|(heading, _)| heading), gates.items().iter().map(row)))
        }
    }
}

fn cell(value: &Value) -> String {
    if value.is_string() || value.is_null() { value.text().to_owned() } else { value.to_string() }
}

fn state(text: &str) -> Result<bool, &'static str> {
    match text {
        "enabled" => Ok(true),
        "disabled" => Ok(false),
        _ => parse_bool(text).ok_or("expected enabled, disabled, true or false"),
    }
}

/// `null` is what `jq` prints for a missing field.
fn policy_index(text: &str) -> Result<u64, String> {
    if text.is_empty() || text == "null" { Ok(0) } else { crate::number::whole(text) }
}
