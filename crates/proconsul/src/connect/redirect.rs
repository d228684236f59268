//! `proconsul connect redirect-traffic`: loads the nftables rules that send a host's TCP traffic through its transparent proxy.
//!
//! Source: Consul 1.21.4, flags and messages of `consul connect redirect-traffic`.
mod rules; // the values of the rules, and the script for nft

use std::{
    ffi::OsString,
    io::Write,
    net::IpAddr,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use proconsul_types::internal::GoQuoted;
use serde_json::{Value, json};

use self::rules::{Network, Range, Rules};
use crate::{
    api::{Client, ClientFlags, Fields, Request, TenancyFlags, without_port},
    print::{self, printable},
};

const OUTBOUND_PORT_DEFAULT: u16 = 15001;

pub(crate) const HELP: &str = "It needs root, Linux 5.2 and nft, and for -netns also nsenter. Every incoming TCP connection is \
redirected, so exclude the ports of SSH and of the agent. A second run replaces the rules of the first, and \
`nft delete table inet proconsul` removes them.";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// User that runs Envoy, by ID or name. Its connections are not redirected. Required.
    #[arg(long, value_name = "USER", default_value = "", hide_default_value = true)]
    proxy_uid: String,
    /// Service ID of the proxy. Its registration gives the ports, and the exclusions for metrics and exposed paths.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    proxy_id: String,
    /// Read the registration from this node of the catalog, not from the agent.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    node_name: String,
    /// Port of the proxy's public listener. Required without -proxy-id.
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    proxy_inbound_port: u16,
    /// Port of the proxy's outbound listener.
    #[arg(long, value_name = "PORT", default_value_t = OUTBOUND_PORT_DEFAULT)]
    proxy_outbound_port: u16,
    /// Send DNS queries to this IP address.
    #[arg(long, value_name = "IP", default_value = "", hide_default_value = true)]
    consul_dns_ip: String,
    /// Send the DNS queries for -consul-dns-ip, or else for 127.0.0.1, to this port.
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    consul_dns_port: u16,
    /// Do not redirect incoming connections to this port, or to the range FIRST:LAST. May be repeated.
    #[arg(long, value_name = "PORT", value_parser = Range::ports)]
    exclude_inbound_port: Vec<Range>,
    /// Do not redirect outgoing connections to this port, or to the range FIRST:LAST. May be repeated.
    #[arg(long, value_name = "PORT", value_parser = Range::ports)]
    exclude_outbound_port: Vec<Range>,
    /// Do not redirect outgoing connections to this IP address or network. May be repeated.
    #[arg(long, value_name = "CIDR", value_parser = Network::parse)]
    exclude_outbound_cidr: Vec<Network>,
    /// Do not redirect the connections of this user, or of the IDs FIRST-LAST. May be repeated.
    #[arg(long, value_name = "USER")]
    exclude_uid: Vec<String>,
    /// Load the rules in the network namespace at this path, such as /var/run/netns/web.
    #[arg(long, value_name = "PATH")]
    netns: Option<OsString>,
    /// Print the script for nft, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    http: ClientFlags,
    #[command(flatten)]
    tenancy: TenancyFlags,
}

pub(crate) async fn run(flags: &Arguments, json: bool) -> Result<()> {
    ensure!(!flags.proxy_uid.is_empty(), "-proxy-uid is required");
    let has_id = !flags.proxy_id.is_empty();
    ensure!(has_id || flags.proxy_inbound_port != 0, "either -proxy-id or -proxy-inbound-port are required");
    ensure!(
        !has_id || (flags.proxy_inbound_port == 0 && flags.proxy_outbound_port == OUTBOUND_PORT_DEFAULT),
        "-proxy-inbound-port or -proxy-outbound-port cannot be provided together with -proxy-id. The registration has both ports."
    );
    let rules = rules(flags).await.context("Failed to create configuration to apply traffic redirection rules")?;
    let script = rules.to_string();
    if !flags.dry_run {
        load(&script, flags).context("Error setting up traffic redirection rules")?;
    }
    if json {
        print::value(&json!({"Applied": !flags.dry_run, "Script": script}), true);
    } else {
        print::line(if flags.dry_run {
            script.trim_end()
        } else {
            "    Successfully applied traffic redirection rules"
        });
    }
    Ok(())
}

async fn rules(flags: &Arguments) -> Result<Rules> {
    let dns_ip = Some(&flags.consul_dns_ip).filter(|text| !text.is_empty());
    let dns_ip = dns_ip.map(|text| text.parse::<IpAddr>().with_context(|| format!("-consul-dns-ip is {text:?}")));
    let users = std::iter::once(&flags.proxy_uid).chain(&flags.exclude_uid);
    let mut rules = Rules {
        inbound_port: flags.proxy_inbound_port,
        outbound_port: Some(flags.proxy_outbound_port).filter(|port| *port != 0).unwrap_or(OUTBOUND_PORT_DEFAULT),
        dns_ip: dns_ip.transpose()?,
        dns_port: Some(flags.consul_dns_port).filter(|port| *port != 0),
        excluded_users: users.map(|text| user(text)).collect::<Result<_>>()?,
        excluded_inbound_ports: flags.exclude_inbound_port.clone(),
        excluded_outbound_ports: flags.exclude_outbound_port.clone(),
        excluded_networks: flags.exclude_outbound_cidr.clone(),
    };
    if flags.proxy_id.is_empty() {
        return Ok(rules);
    }
    let client = flags.http.client()?.in_tenancy(&flags.tenancy);
    let service = registration(&client, flags).await?;
    ensure!(service["Proxy"].is_object(), "service {} is not a proxy service", flags.proxy_id);
    apply_registration(&mut rules, &service).context("failed parsing Proxy.Config")?;
    // Only the agent knows the ports that it has given to exposed checks.
    if service["Proxy"]["Expose"]["Checks"] == true && flags.node_name.is_empty() {
        let filter = format!("ServiceName == {}", GoQuoted(service["Proxy"]["DestinationServiceName"].text()));
        let checks = client.json(Request::get("/v1/agent/checks").with("filter", filter)).await;
        for (_, check) in checks.context("failed to fetch the exposed checks")?.as_object().into_iter().flatten() {
            rules.excluded_inbound_ports.extend(port(&check["ExposedPort"])?.map(Range::of_port));
        }
    }
    Ok(rules)
}

async fn registration(client: &Client, Arguments { proxy_id, node_name, .. }: &Arguments) -> Result<Value> {
    if node_name.is_empty() {
        let service = client.json(Request::get(format!("/v1/agent/service/{proxy_id}"))).await;
        return service.context("failed to fetch proxy service from Consul Agent");
    }
    let request = Request::get(format!("/v1/catalog/node-services/{node_name}"))
        .with("filter", format!("ID == {}", GoQuoted(proxy_id)))
        .switch("merge-central-config", true);
    let list = client.json(request).await.context("failed to fetch proxy service from Consul")?;
    let service = list["Services"].items().first().cloned();
    service.with_context(|| format!("proxy service with ID {} not found", GoQuoted(proxy_id)))
}

/// Takes the proxy's ports, and excludes the ports of its listeners that have no mTLS.
fn apply_registration(rules: &mut Rules, service: &Value) -> Result<()> {
    let proxy = &service["Proxy"];
    let setting = |name: &str| {
        let mut keys = proxy["Config"].as_object().into_iter().flatten();
        keys.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
    };
    let inbound = port(setting("bind_port")).context("bind_port")?.or(port(&service["Port"])?);
    rules.inbound_port = inbound.context("the proxy has neither a port nor bind_port")?;
    rules.outbound_port = port(&proxy["TransparentProxy"]["OutboundListenerPort"])?.unwrap_or(OUTBOUND_PORT_DEFAULT);
    for name in ["envoy_prometheus_bind_addr", "envoy_stats_bind_addr"] {
        let address = setting(name).text();
        if !address.is_empty() {
            let given = without_port(address).1.with_context(|| format!("{name} has no port: write HOST:PORT"))?;
            rules.excluded_inbound_ports.extend(port(&given.into()).context(name)?.map(Range::of_port));
        }
    }
    for path in proxy["Expose"]["Paths"].items() {
        rules.excluded_inbound_ports.extend(port(&path["ListenerPort"])?.map(Range::of_port));
    }
    Ok(())
}

/// Reads a port that is a number or a text. `None`: it is not set.
fn port(value: &Value) -> Result<Option<u16>> {
    let text = match value {
        Value::Null => return Ok(None),
        Value::String(text) if text.is_empty() => return Ok(None),
        Value::String(text) => text.clone(),
        other => other.as_f64().map(|number| number.to_string()).unwrap_or_default(),
    };
    let port: u16 = text.parse().ok().with_context(|| format!("{} is not a port", printable(&value.to_string())))?;
    Ok(Some(port).filter(|port| *port != 0))
}

/// Returns the IDs that a flag names. The system resolves a user's name, so that the rule has only the number.
fn user(text: &str) -> Result<Range> {
    if let Some(ids) = Range::users(text) {
        return Ok(ids);
    }
    let is_name = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.@$".contains(&byte));
    ensure!(is_name, "{text:?} is neither a user ID nor a user's name");
    let found = nix::unistd::User::from_name(text);
    let found = found.with_context(|| format!("failed to look up the user {text:?}: give the user's ID"))?;
    let id = found.and_then(|user| Range::users(&user.uid.to_string()));
    id.with_context(|| format!("there is no user {text:?}: give the user's ID"))
}

/// Gives the script to nft, which applies all of it or nothing.
fn load(script: &str, flags: &Arguments) -> Result<()> {
    let mut command = Command::new("nft");
    let mut package = "nftables";
    if let Some(path) = flags.netns.as_ref().filter(|path| !path.is_empty()) {
        let mut namespace = OsString::from("--net=");
        namespace.push(path);
        command = Command::new("nsenter");
        command.arg(namespace).args(["--", "nft"]);
        package = "util-linux";
    }
    command.args(["-f", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let program = command.get_program().to_string_lossy().into_owned();
    let advice = || format!("failed to run `{program}`: install {package}, and put its directory on the PATH");
    let mut child = command.spawn().with_context(advice)?;
    // A program that exits before it has read the script explains that in its error output.
    let written = child.stdin.take().map(|mut input| input.write_all(script.as_bytes()));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        let lines: Vec<_> = String::from_utf8_lossy(&output.stderr).lines().map(printable).collect();
        bail!(
            "`{program}` failed ({}), and no rule was changed. The command needs root, nftables and Linux 5.2.\n{}",
            output.status,
            lines.join("\n")
        );
    }
    written.transpose().map(drop).context("failed to give the rules to nft")
}
