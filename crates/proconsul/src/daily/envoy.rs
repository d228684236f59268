//! `proconsul connect envoy`: writes the bootstrap of a sidecar or a gateway, and starts Envoy with it.
//!
//! Source: Consul 1.21.4, flags, messages and output of `consul connect envoy`.
mod bootstrap; // the bootstrap as JSON
mod flags; // the command line
mod gateway; // the registration of a gateway
mod launch; // the start of Envoy
mod stats; // tags and sinks of Envoy's metrics
mod template; // `envoy_bootstrap_json_tpl`
mod xds_address; // where Envoy finds the agent

use anyhow::{Context, Result, bail, ensure};
pub(crate) use flags::{Arguments, HELP};
use proconsul_structs::proxy::{AccessLogsConfig, LogSink};
use proconsul_types::internal::GoQuoted;
use serde_json::{Value, json};

use self::{
    bootstrap::{Bootstrap, Proxy},
    flags::{NO_ACCESS_LOG, given},
    xds_address::{XdsAddress, resolve, split_host_port},
};
use super::output::line;
use crate::api::{Client, Fields, HttpError, Request};

/// Prints the bootstrap, or replaces this process with Envoy.
pub(crate) async fn run(flags: &Arguments) -> Result<()> {
    let kind = flags.gateway_kind()?;
    flags.check()?;
    let client = flags.http.client()?;
    let id = proxy_id(&client, flags, kind).await?;
    if flags.register {
        let kind = kind.context("Auto-Registration can only be used for gateways")?;
        let name = given(&flags.service).unwrap_or(kind);
        let request = Request::put("/v1/agent/service/register").json(&gateway::registration(flags, kind, name, &id)?);
        client.json(request).await.with_context(|| format!("Error registering service {}", GoQuoted(name)))?;
        if !flags.bootstrap {
            line(format!("Registered service: {name}"))?;
        }
    }
    let text = bootstrap(&client, flags, kind, id).await?;
    if flags.bootstrap { line(text) } else { launch::envoy(flags, &text) }
}

/// Returns the ID that the flags name, or finds the only proxy of the agent that fits them.
async fn proxy_id(client: &Client, flags: &Arguments, kind: Option<&'static str>) -> Result<String> {
    if let Some(id) = flags.proxy_id() {
        return Ok(id);
    }
    let matching = async |is_wanted: &dyn Fn(&Value) -> bool| -> Result<Vec<String>, HttpError> {
        let services = client.json(Request::get("/v1/agent/services")).await?;
        let wanted = services.as_object().into_iter().flatten().filter(|(_, service)| is_wanted(service));
        Ok(wanted.map(|(_, service)| service["ID"].text().to_owned()).collect())
    };
    match (flags.sidecar_for(), kind) {
        (Some(target), _) => {
            let is_sidecar = |service: &Value| {
                service["Kind"] == "connect-proxy"
                    && service["Proxy"]["DestinationServiceID"].text().to_lowercase() == target.to_lowercase()
            };
            let found = matching(&is_sidecar).await;
            match &found.with_context(|| format!("Failed looking up sidecar proxy info for {target}"))?[..] {
                [] => bail!("No sidecar proxy registered for {target}"),
                [id] => Ok(id.clone()),
                ids => bail!(
                    "More than one sidecar proxy registered for {target}.\n    Start proxy with -proxy-id and one of the following IDs: {}",
                    ids.join(", ")
                ),
            }
        }
        (None, Some(kind)) if flags.register => Ok(given(&flags.service).unwrap_or(kind).to_owned()),
        (None, Some(kind)) => {
            let found = matching(&|service| service["Kind"] == kind).await;
            match &found.with_context(|| format!("Failed looking up {kind} instances"))?[..] {
                [] => bail!("No {kind} services registered with this agent"),
                [id] => Ok(id.clone()),
                _ => bail!("Cannot lookup the {kind}'s proxy ID because multiple are registered with the agent"),
            }
        }
        (None, None) => bail!("No proxy ID specified. One of -proxy-id, -sidecar-for, or -gateway is required"),
    }
}

/// Asks the agent for everything that the bootstrap depends on, and returns its text.
async fn bootstrap(client: &Client, flags: &Arguments, kind: Option<&str>, id: String) -> Result<String> {
    let xds = XdsAddress::find(client, flags).await?;
    if !flags.bootstrap
        && let Err(error) = xds.dial().await
    {
        eprintln!("There was an error dialing the xDS address: {error}");
    }
    let (admin_host, admin_port) = split_host_port(&flags.admin_bind).context("Invalid -admin-bind")?;
    let admin_host = resolve(admin_host).await.context("Failed to resolve admin bind address")?;
    let token = flags.http.agent.token()?;
    if token.reveal().is_empty() {
        let own = client.json(Request::get("/v1/acl/token/self")).await;
        if matches!(own, Err(HttpError::Status { code: 403, .. })) {
            eprintln!("ACLs are enabled and Envoy gets no token. Give it a token with service:write on its service.");
        }
    }

    let (service, datacenter) = registration(client, flags, &id).await?;
    ensure!(service["Proxy"].is_object(), "service is not a Connect proxy or gateway");
    let named = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let destination = named(service["Proxy"]["DestinationServiceName"].text());
    let registered = named(service["Service"].text());
    let gateway_name = kind.and_then(|kind| match flags.proxy_id() {
        None if !flags.register => registered.clone(),
        _ => Some(given(&flags.service).unwrap_or(kind).to_owned()),
    });
    let tenancy = |field: &str, parameter: &str| {
        named(service[field].text()).or(client.scope(parameter).map(str::to_owned)).unwrap_or_default()
    };
    let proxy = Proxy {
        cluster: destination.clone().or(flags.sidecar_for()).or(gateway_name).unwrap_or_else(|| id.clone()),
        service: destination.or(registered).unwrap_or_default(),
        namespace: tenancy("Namespace", "ns"),
        partition: tenancy("Partition", "partition"),
        datacenter,
        id,
    };
    let kind = if given(&flags.node_name).is_some() { Some(service["Kind"].text()) } else { kind };
    let config = if flags.no_central_config { &Value::Null } else { &service["Proxy"]["Config"] };
    let ca = xds.ca(flags)?;
    if xds.is_tls && ca.is_empty() && !flags.bootstrap {
        eprintln!("Envoy needs a CA to verify the agent's gRPC port: give it with -grpc-ca-file.");
    }
    let bootstrap = Bootstrap {
        flags,
        proxy,
        config,
        ca,
        xds,
        admin: (admin_host, admin_port),
        admin_loggers: admin_loggers(client, flags).await?,
        ready_address: flags.ready_address(kind),
        token,
    };
    bootstrap.text()
}

/// Returns the proxy's registration, merged with the central configuration, and its datacenter.
async fn registration(client: &Client, flags: &Arguments, id: &str) -> Result<(Value, String)> {
    let Some(node) = given(&flags.node_name) else {
        let service = client.json(Request::get(format!("/v1/agent/service/{id}"))).await;
        let service = service.context("failed fetch proxy config from local agent")?;
        let datacenter = service["Datacenter"].text().to_owned();
        return Ok((service, datacenter));
    };
    let request = Request::get(format!("/v1/catalog/node-services/{node}"))
        .with("filter", format!("ID == {}", GoQuoted(id)))
        .switch("merge-central-config", true);
    let list = client.json(request).await;
    let list =
        list.with_context(|| format!("failed to fetch proxy config from catalog for node {}", GoQuoted(node)))?;
    let service = list["Services"].items().first();
    let service = service.with_context(|| format!("Proxy service with ID {} not found", GoQuoted(id)))?;
    Ok((service.clone(), list["Node"]["Datacenter"].text().to_owned()))
}

/// Returns the loggers that `proxy-defaults` gives Envoy's admin listener. The entry may be missing or unreadable.
async fn admin_loggers(client: &Client, flags: &Arguments) -> Result<Vec<Value>> {
    if flags.admin_access_log_path != NO_ACCESS_LOG {
        eprintln!(
            "-admin-access-log-path is deprecated. AccessLogs of proxy-defaults replaces it, and takes precedence."
        );
    }
    let defaults = match client.json(Request::get("/v1/config/proxy-defaults/global")).await {
        Err(HttpError::Status { .. }) => json!({}),
        other => other.context("failed fetch proxy-defaults")?,
    };
    let logs = &defaults["AccessLogs"];
    let config = AccessLogsConfig {
        enabled: logs["Enabled"] == true,
        sink: match logs["Type"].text() {
            "file" => LogSink::File,
            "stderr" => LogSink::StdErr,
            _ => LogSink::StdOut,
        },
        path: logs["Path"].text().into(),
        json_format: logs["JSONFormat"].text().into(),
        text_format: logs["TextFormat"].text().into(),
        ..AccessLogsConfig::default()
    };
    proconsul_grpc::admin_access_loggers(&config).iter().map(|logger| Ok(serde_json::from_str(logger)?)).collect()
}
