//! `proconsul services`.
mod exports; // services export and exported-services

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use proconsul_msgpack::{Shaped, to_vec};
use proconsul_structs::service::ServiceDefinition;
use proconsul_types::internal::GoQuoted;
use serde_json::{Value, json};

use super::{go_flags::pair, output::line};
use crate::{
    api::{Fields, QueryFlags, Request, shaped},
    config::internal::HasParts,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Register services with an agent, from flags or from configuration files.
    Register(Register),
    /// Deregister services from an agent.
    Deregister(Deregister),
    /// Export a service to peer clusters, by adding it to the config entry exported-services.
    Export(exports::Export),
    /// List the exported services with their consumers.
    ExportedServices(exports::List),
}

#[derive(Debug, Args)]
pub(crate) struct Register {
    /// Name of the service.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// ID of the instance. Default: the name.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,
    /// Kind of a proxy or a gateway, such as mesh-gateway.
    #[arg(long, value_name = "KIND", default_value = "", hide_default_value = true)]
    kind: String,
    /// Host of the instance, without a port. Default: the node's address.
    #[arg(long, value_name = "HOST", default_value = "", hide_default_value = true)]
    address: String,
    /// Port of the instance.
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    port: i64,
    /// Unix socket of the instance, in place of an address and a port.
    #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
    socket: String,
    /// Tag; may be repeated.
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Metadata; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    /// Further address, such as wan=198.51.100.1:80; may be repeated.
    #[arg(long, value_name = "NAME=HOST:PORT", value_parser = pair)]
    tagged_address: Vec<(String, String)>,
    #[command(flatten)]
    http: QueryFlags,
    /// Configuration files or directories with `service` blocks, in HCL or JSON.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Deregister {
    /// ID of the instance.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,
    #[command(flatten)]
    http: QueryFlags,
    /// Configuration files or directories whose services are deregistered.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    match command {
        Command::Register(flags) => register(flags).await,
        Command::Deregister(flags) => deregister(flags).await,
        Command::Export(flags) => exports::export(flags).await,
        Command::ExportedServices(flags) => exports::list(flags, json).await,
    }
}

async fn register(flags: &Register) -> Result<()> {
    check_host(&flags.address).context("Invalid Service address when using CLI flags. Use -port flag instead")?;
    let services = match (flags.name.is_empty(), flags.files.is_empty()) {
        (true, true) => bail!("Service registration requires at least one argument or flags."),
        (false, false) => bail!("Service registration requires arguments or -id, not both."),
        (false, true) => vec![of_flags(flags)?],
        (true, false) => of_files(&flags.files)?,
    };
    for service in &services {
        let name = service["Name"].text();
        check_host(service["Address"].text())
            .with_context(|| format!("Invalid Service address for service '{name}'. Use port field instead"))?;
    }
    let client = flags.http.client()?;
    for service in &services {
        let name = service["Name"].text();
        let registered = client.json(Request::put("/v1/agent/service/register").json(service)).await;
        registered.with_context(|| format!("Error registering service {}", GoQuoted(name)))?;
        line(format!("Registered service: {name}"))?;
    }
    Ok(())
}

async fn deregister(Deregister { id, http, files }: &Deregister) -> Result<()> {
    let services = match (id.is_empty(), files.is_empty()) {
        (true, true) => bail!("Service deregistration requires at least one argument or -id."),
        (false, false) => bail!("Service deregistration requires arguments or -id, not both."),
        (false, true) => vec![json!({"ID": id})],
        (true, false) => of_files(files)?,
    };
    let client = http.client()?;
    for service in &services {
        let Some(id) = service["ID"].as_str().or(service["Name"].as_str()) else { continue };
        let deregistered = client.json(Request::put(format!("/v1/agent/service/deregister/{id}"))).await;
        deregistered.with_context(|| format!("Error deregistering service {}", GoQuoted(service["Name"].text())))?;
        line(format!("Deregistered service: {id}"))?;
    }
    Ok(())
}

fn of_flags(flags: &Register) -> Result<Value> {
    let mut service = json!({"Kind": flags.kind, "ID": flags.id, "Name": flags.name, "Address": flags.address,
        "Port": flags.port, "SocketPath": flags.socket});
    if !flags.tag.is_empty() {
        service["Tags"] = json!(flags.tag);
    }
    if !flags.meta.is_empty() {
        service["Meta"] = json!(flags.meta.iter().cloned().collect::<BTreeMap<_, _>>());
    }
    for (name, address) in &flags.tagged_address {
        let parts = host_and_port(address).and_then(|(host, port)| Some((host, port.parse::<i64>().ok()?)));
        let (host, port) = parts.with_context(|| format!("Invalid Tagged address: {address:?} is not HOST:PORT"))?;
        check_host(host).with_context(|| format!("Invalid Tagged address for tagged address '{name}'"))?;
        service["TaggedAddresses"][name] = json!({"Address": host, "Port": port});
    }
    Ok(service)
}

/// Reads the services of configuration files, as bodies of a registration.
fn of_files(files: &[PathBuf]) -> Result<Vec<Value>> {
    // The files are only a part of the agent's configuration, which decides whether scripts are allowed.
    let flags = crate::config::internal::Flags { mode: crate::config::Mode::Validate, ..Default::default() };
    let loaded = crate::config::internal::load_with(files, &flags, proconsul_server::Config::dev()).context("Error")?;
    // The loader leaves out a sidecar that is not valid, and only warns of it.
    let (dropped, warnings): (Vec<_>, Vec<_>) = loaded
        .warnings
        .iter()
        .partition(|warning| warning.harmful && warning.key.to_ascii_lowercase().contains("service"));
    for warning in warnings {
        eprintln!("{warning}");
    }
    ensure!(dropped.is_empty(), "Error: {}", dropped.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"));
    if loaded.parts().agent.services.is_empty() {
        eprintln!("Warning: the files have no `service` block, so nothing is changed");
    }
    let body = |service: &ServiceDefinition| {
        let mut body = shaped::payload(ServiceDefinition::shape(), &to_vec(service)?)?;
        for_api(&mut body);
        Ok(body)
    };
    loaded.parts().agent.services.iter().map(body).collect()
}

/// Removes a definition's own token, since the caller's token registers it. Spells out a check's `H2PingUseTLS`, whose default is true.
fn for_api(service: &mut Value) {
    let Some(fields) = service.as_object_mut() else { return };
    fields.shift_remove("Token");
    for (name, value) in fields {
        let checks = match (name.as_str(), value) {
            ("Connect", connect) => {
                connect.get_mut("SidecarService").into_iter().for_each(for_api);
                continue;
            }
            ("Checks", Value::Array(checks)) => checks.as_mut_slice(),
            ("Check", check) => std::slice::from_mut(check),
            _ => continue,
        };
        for check in checks.iter_mut().filter(|check| check.get("H2PING").is_some()) {
            check["H2PingUseTLS"] = (check["H2PingUseTLS"] == true).into();
        }
    }
}

/// Splits `HOST:PORT` or `[HOST]:PORT`.
fn host_and_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    Some((bare.or((!host.contains(':')).then_some(host))?, port))
}

/// Refuses a service's address that has a port, or that is a mistyped IP address.
fn check_host(address: &str) -> Result<()> {
    let (host, port) = host_and_port(address).unwrap_or((address, ""));
    let numbers = host.split('.').filter(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()));
    let is_mistyped = ["..", ":::"].iter().any(|run| host.contains(run))
        || host.matches("::").count() > 1
        || host.matches(':').count() > 7
        || (host.matches('.').count() > 3 && numbers.count() > 2);
    ensure!(!is_mistyped || host.parse::<IpAddr>().is_ok(), "malformed IP address: {host}");
    ensure!(address.is_empty() || !host.trim().is_empty(), "address cannot be empty");
    ensure!(port.is_empty(), "address should not contain port");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_no_port_and_is_no_mistyped_ip_address() {
        for address in ["", "10.0.0.1", "::1", "2001:db8::1", "a.b.c.d.example"] {
            assert!(check_host(address).is_ok(), "{address}");
        }
        for address in ["a:80", "[::1]:80", "10.0.0.1.5", "10..1", "1::2::3", " ", ":80"] {
            assert!(check_host(address).is_err(), "{address}");
        }
    }

    #[test]
    fn a_registration_has_no_token_and_keeps_a_ping_without_tls() {
        let mut service =
            json!({"Token": "a", "Checks": [{"H2PING": "b"}], "Connect": {"SidecarService": {"Token": "c"}}});
        for_api(&mut service);
        assert_eq!(
            service,
            json!({"Checks": [{"H2PING": "b", "H2PingUseTLS": false}], "Connect": {"SidecarService": {}}})
        );
    }
}
