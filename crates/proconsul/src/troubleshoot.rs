//! `proconsul troubleshoot`: finds out why a service does not reach an upstream through its Envoy.
//!
//! `envoy`, `mesh` and `streams` collect facts, and `diagnose` judges them without any I/O.
//!
//! Source: Consul 1.21.4, flags and result lines of `consul troubleshoot`.
mod diagnose; // from facts to findings
mod envoy; // what Envoy's admin listener shows
mod finding; // findings, the verdict, and their output
mod mesh; // what the HTTP API shows of an upstream
mod path; // an upstream's listener, route and clusters
mod ports; // troubleshoot ports
mod streams; // what a node's admin listener shows of its proxies
#[cfg(test)]
mod tests;
mod upstreams; // troubleshoot upstreams
mod validation; // Consul's checks of an upstream's resources

use std::{process::ExitCode, time::Duration};

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use serde_json::json;

use self::{
    diagnose::Facts,
    envoy::Envoy,
    finding::Report,
    mesh::Api,
    path::{Path, Wanted},
};
use crate::{
    admin::listener::AdminListener,
    api::{Client, ConnectionFlags, Fields, NativeChoice, flag_or_variable},
    connect::finish,
    print,
};

/// Time limit of each request to Envoy or to the agent.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(20);

const PROXY_HELP: &str = "Exit codes:
  0  no problem was found
  1  a problem was found, or Envoy could not be read
  3  no problem was found, but a part could not be examined";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the upstreams of an Envoy, with the IDs and IP addresses that `troubleshoot proxy` takes.
    Upstreams(Box<Common>),
    /// Find the first reason why an Envoy does not reach an upstream, and print its remedy.
    #[command(after_help = PROXY_HELP)]
    Proxy(Box<ProxyArguments>),
    /// Test which TCP ports of a host accept connections.
    Ports(ports::Arguments),
}

/// Flags that say where Envoy and the agent are.
#[derive(Debug, Args)]
pub(crate) struct Common {
    /// Admin listener of the caller's Envoy. Default: ENVOY_ADMIN_ENDPOINT, or localhost:19000.
    #[arg(long, value_name = "HOST:PORT")]
    envoy_admin_endpoint: Option<String>,
    /// Datacenter that serves the requests to the HTTP API. Default: the agent's.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    datacenter: String,
    /// Allow stale reads, which any server serves from its local state even without a leader.
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    listener: AdminListener,
    #[command(flatten)]
    connection: ConnectionFlags,
}

#[derive(Debug, Args)]
pub(crate) struct ProxyArguments {
    /// Service that is called, whether it is an explicit upstream or reached through a transparent proxy.
    #[arg(long, value_name = "SERVICE", conflicts_with_all = ["upstream_envoy_id", "upstream_ip"])]
    upstream: Option<String>,
    /// ID of an explicit upstream. Default: UPSTREAM_ENVOY_ID.
    #[arg(long, value_name = "ID")]
    upstream_envoy_id: Option<String>,
    /// IP address that is dialled through a transparent proxy. Default: UPSTREAM_IP.
    #[arg(long, value_name = "IP")]
    upstream_ip: Option<String>,
    /// Admin listener of one of the upstream's Envoys, which is then examined too.
    #[arg(long, value_name = "HOST:PORT")]
    upstream_admin_endpoint: Option<String>,
    #[command(flatten)]
    common: Common,
}

/// Runs a command. As in Consul, an error has no prefix, and its exit code is 1.
pub(crate) fn run(command: &Command, json: bool) -> ExitCode {
    let mut verdict = ExitCode::SUCCESS;
    let code = finish(async {
        match command {
            Command::Upstreams(flags) => Box::pin(upstreams::run(&flags.envoy_address(), json)).await,
            Command::Ports(flags) => Box::pin(ports::run(flags, json)).await,
            Command::Proxy(flags) => Box::pin(proxy(flags, json)).await.map(|code| verdict = code),
        }
    });
    if code == ExitCode::SUCCESS { verdict } else { code }
}

/// Describes every upstream in a `/config_dump` of Envoy, as `upstreams` and `proxy` would. `None`: it is not JSON.
pub fn describe_config_dump(dump: &[u8]) -> Option<String> {
    let envoy = Envoy { config: serde_json::from_slice(dump).ok()?, ..Envoy::default() };
    let listed = upstreams::list(&envoy);
    let ips = listed["transparent"].items().iter().flat_map(|row| row["ips"].texts()).map(Wanted::Ip);
    let all = listed["explicit"].texts().into_iter().map(Wanted::Service).chain(ips);
    let checks = all.flat_map(|wanted| validation::resources(&envoy, &Path::find(&envoy, &wanted), wanted.label()));
    Some(upstreams::text(&listed) + &validation::text(&checks.collect::<Vec<_>>()))
}

async fn proxy(flags: &ProxyArguments, json: bool) -> Result<ExitCode> {
    let (wanted, common) = (flags.wanted()?, &flags.common);
    let client = Client::new(common.connection.settings(common.listener.acl_token()?)?)?.within(REQUEST_TIME_MAX);
    let has_token = !common.listener.acl_token()?.reveal().is_empty();
    let api = Api { client, has_token, datacenter: &common.datacenter, is_stale: common.stale };

    let envoy = Envoy::read(&common.envoy_address()).await.context("Error running the tests")?;
    let path = Path::find(&envoy, &wanted);
    let source = envoy.service();
    let mesh = Box::pin(api.examine(&source, &wanted, &path)).await;
    let upstream_envoy = match flags.upstream_admin_endpoint.as_deref().filter(|address| !address.is_empty()) {
        Some(address) => Some(Envoy::read(address).await.map_err(|error| format!("{error:#}"))),
        None => None,
    };
    // The default admin listener belongs to the default agent. Consul has none, so only one that was asked for must respond.
    let is_chosen = common.listener.choice() != NativeChoice::Unset;
    let streams = if is_chosen || flag_or_variable(&common.connection.http_addr, "CONSUL_HTTP_ADDR").is_none() {
        Some(Box::pin(streams::read(&common.listener, &envoy)).await).filter(|read| is_chosen || read.is_ok())
    } else {
        None
    };

    let now = envoy::now();
    let checks = validation::checks(&envoy, &path, &wanted, &now);
    let upstream = mesh.name.clone().unwrap_or_else(|| wanted.label().to_owned());
    let facts = Facts { source, upstream, envoy, path, mesh, upstream_envoy, streams, now };
    let report = Report::new(&facts, diagnose::findings(&facts));
    if json {
        let mut document = report.json();
        document["validation"] = checks.iter().map(|it| json!({"success": it.is_passed, "message": it.text})).collect();
        print::value(&document, true);
    } else {
        print::line(&format!("{}\n{}", validation::text(&checks), report.text()));
    }
    Ok(report.exit_code())
}

impl Common {
    fn envoy_address(&self) -> String {
        flag_or_variable(&self.envoy_admin_endpoint, "ENVOY_ADMIN_ENDPOINT").unwrap_or("localhost:19000".to_owned())
    }
}

impl ProxyArguments {
    /// Returns the upstream that a flag names, or else a variable.
    fn wanted(&self) -> Result<Wanted> {
        let given = |flag: &Option<String>| flag.clone().filter(|text| !text.is_empty());
        let by_flag = given(&self.upstream)
            .map(Wanted::Service)
            .or(given(&self.upstream_envoy_id).map(Wanted::Id))
            .or(given(&self.upstream_ip).map(Wanted::Ip));
        let by_variable = || {
            let id = flag_or_variable(&None, "UPSTREAM_ENVOY_ID").map(Wanted::Id);
            id.or(flag_or_variable(&None, "UPSTREAM_IP").map(Wanted::Ip))
        };
        match by_flag.or_else(by_variable) {
            Some(Wanted::Ip(text)) => {
                let ip: std::net::IpAddr = text.parse().with_context(|| format!("-upstream-ip is {text:?}"))?;
                Ok(Wanted::Ip(ip.to_string()))
            }
            Some(wanted) => Ok(wanted),
            None => bail!(
                "-upstream-envoy-id OR -upstream-ip is required.\n`proconsul troubleshoot upstreams` lists both. Or give the service's name with -upstream."
            ),
        }
    }
}
