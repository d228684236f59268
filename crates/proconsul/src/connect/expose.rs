//! `proconsul connect expose`: adds a service to a listener of an ingress gateway, and allows the gateway to reach the service.
//!
//! Source: Consul 1.21.4, flags and output of `consul connect expose`.
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use proconsul_types::internal::GoQuoted;
use serde_json::{Value, json};

use crate::{
    api::{Client, Fields, QueryFlags, Request},
    intention::service,
    print,
};

const INTENTION: &str = "/v1/connect/intentions/exact";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Service to expose. Required.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    service: String,
    /// Service name of the ingress gateway. Required.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    ingress_gateway: String,
    /// Port of the gateway's listener. Required.
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Protocol of the listener: tcp, http, http2 or grpc.
    #[arg(long, value_name = "NAME", default_value = "tcp")]
    protocol: String,
    /// Host name that is routed to the service. May be repeated.
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
    #[command(flatten)]
    http: QueryFlags,
}

pub(crate) async fn run(flags: &Arguments, json: bool) -> Result<()> {
    ensure!(!flags.service.is_empty(), "A service name must be given via the -service flag.");
    ensure!(
        !flags.ingress_gateway.is_empty(),
        "An ingress gateway service must be given via the -ingress-gateway flag."
    );
    ensure!(flags.port != 0, "A port must be provided via the -port flag.");
    let name = service(&flags.service).context("Invalid service name")?.to_string();
    let gateway = service(&flags.ingress_gateway).context("Invalid ingress gateway name")?.to_string();
    let client = flags.http.client()?;
    let say = |text: String| {
        if !json {
            print::line(&text);
        }
    };
    let pair = format!("{} -> {}", GoQuoted(&flags.ingress_gateway), GoQuoted(&flags.service));
    let between = |request: Request| request.with("source", &gateway).with("destination", &name);

    // The intention is read first, so that a refusal leaves the config entry as it is.
    let existing = client.optional(between(Request::get(INTENTION))).await;
    let (existing, _) = existing.context("Error looking up existing intention")?;
    ensure!(
        existing["Action"] != "deny",
        "An intention denies {pair}, so nothing was changed. To expose the service, first run `proconsul intention delete {gateway} {name}`."
    );

    let (mut entry, index) = read_entry(&client, &gateway).await?;
    if add_service(&mut entry, &name, flags)? {
        say(format!(
            "Updating service definition for {} on listener with port {}",
            GoQuoted(&flags.service),
            flags.port
        ));
    }
    let written = client.json(Request::put("/v1/config").with("cas", index).json(&entry)).await;
    ensure!(
        written.context("Error writing ingress config entry")? == true,
        "Ingress config entry was changed while attempting to update, please try again."
    );
    say(format!("Successfully updated config entry for ingress service {}", GoQuoted(&gateway)));

    if existing.is_null() {
        let allow = between(Request::put(INTENTION)).json(&json!({"SourceType": "consul", "Action": "allow"}));
        client.json(allow).await.context("Error upserting intention")?;
        say(format!("Successfully set up intention for {pair}"));
    } else {
        say(format!("Intention already exists for {pair}"));
    }
    if !existing["Permissions"].items().is_empty() {
        eprintln!("The intention has permissions. They are kept, and decide which requests the gateway may send.");
    }
    if json {
        print::value(&json!({"Entry": entry, "IntentionCreated": existing.is_null()}), true);
    }
    Ok(())
}

/// Returns the gateway's config entry and its index for CAS, or a new entry and 0.
async fn read_entry(client: &Client, gateway: &str) -> Result<(Value, u64)> {
    let found = client.optional(Request::get(format!("/v1/config/ingress-gateway/{gateway}"))).await;
    let (found, _) = found.context("Error fetching existing ingress gateway configuration")?;
    let index = found["ModifyIndex"].number();
    let Value::Object(mut fields) = found else { return Ok((json!({"Kind": "ingress-gateway", "Name": gateway}), 0)) };
    fields.retain(|name, _| !["Hash", "CreateIndex", "ModifyIndex"].contains(&name.as_str()));
    Ok((fields.into(), index))
}

/// Puts the service on its listener, and keeps the rest of the entry. Returns true if the service was there before.
fn add_service(entry: &mut Value, name: &str, flags: &Arguments) -> Result<bool> {
    let Arguments { port, protocol, host, .. } = flags;
    let mut listeners = entry["Listeners"].items().to_vec();
    let position = listeners.iter().position(|listener| listener["Port"] == *port).unwrap_or_else(|| {
        listeners.push(json!({"Port": port, "Protocol": protocol}));
        listeners.len() - 1
    });
    let listener = &mut listeners[position];
    let current = listener["Protocol"].text();
    if !current.eq_ignore_ascii_case(protocol) {
        bail!("Listener on port {port} already configured with conflicting protocol {}", GoQuoted(current));
    }
    let mut services = listener["Services"].items().to_vec();
    let exposed = json!({"Name": name, "Hosts": (!host.is_empty()).then_some(host)});
    let earlier = services.iter().position(|service| service["Name"] == name);
    match earlier {
        Some(position) => services[position] = exposed,
        None => services.push(exposed),
    }
    listener["Services"] = services.into();
    entry["Listeners"] = listeners.into();
    Ok(earlier.is_some())
}
