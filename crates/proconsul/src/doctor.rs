//! `proconsul doctor`: probes every route of a server's port, pings its gossip ports, and reports which check fails, and why.
//!
//! Probes collect facts, and a pure function turns facts into findings: start at [`diagnose`](diagnose::diagnose). No request
//! changes anything on the server, see [`facts::Request`].
mod agent; // doctor agent
mod certificate; // a certificate's fields, and the verification of its chain
mod cluster; // doctor cluster
mod credentials; // CA, client certificate and key of the command line
mod diagnose; // from facts to findings
mod dial; // the connections
mod facts; // the raw results of the probes
mod finding; // a problem and its remedy
mod gossip; // probes of the gossip ports
mod migrate; // doctor migrate
mod names; // server.<dc>.<domain>
mod plan; // list of connections to make
mod reading; // interprets the result of one probe
mod records; // stored policies and JWT providers
mod report; // table for people, JSON for programs

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use proconsul_server::Config;
use proconsul_types::Secret;
use rustls::pki_types::ServerName;
use tokio::{
    net::{TcpStream, lookup_host},
    runtime,
    time::timeout,
};

use crate::{
    address::{GRPC_PORT, GRPC_TLS_PORT, read},
    config::{Loaded, Mode, internal::Flags},
};
use credentials::{Credentials, Files};
use dial::Dialer;
use facts::{Expected, Facts, Outcome, Port, Probe, Unconnected};
use finding::Severity;
use gossip::Tester;

/// Most addresses of a name that are tried.
const ADDRESSES_MAX: usize = 8;

/// Arguments of `proconsul doctor`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
#[command(after_help = "Exit codes:
  0  all is as it should be
  1  there are problems; the table and the lines below it say which, and what to change
  2  the command line is invalid
  4  the server is not reachable, or does not answer

What each line means: docs/debug/doctor.md")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    subject: Option<Subject>,
    /// RPC address of the proconsul or Consul server to test; the default port is 8300.
    #[arg(value_name = "HOST:PORT", required = true, value_parser = crate::address::server)]
    pub(crate) server: Option<String>,
    /// CA certificates to verify the server's certificate with (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Directory of CA certificates (PEM).
    #[arg(long, value_name = "DIR", conflicts_with = "ca_file")]
    pub(crate) ca_path: Option<PathBuf>,
    /// Client certificate (PEM). Every route is tested without it, too.
    #[arg(long, value_name = "FILE")]
    pub(crate) client_cert: Option<PathBuf>,
    /// Key of the client certificate (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) client_key: Option<PathBuf>,
    /// Datacenter of the server, which its certificate must name; any by default.
    #[arg(long, value_name = "NAME")]
    pub(crate) dc: Option<String>,
    /// Domain of the server, the last part of that name.
    #[arg(long, value_name = "NAME")]
    pub(crate) domain: Option<String>,
    /// Node name of the server. Tests the name NODE.server.DC.DOMAIN too, which clients that dial by ALPN name require.
    #[arg(long, value_name = "NAME", requires = "dc")]
    pub(crate) node: Option<String>,
    /// Expect access to Raft, as the client certificate is a server's own.
    #[arg(long)]
    pub(crate) as_server: bool,
    /// Configuration file of an agent, for its tls.internal_rpc, datacenter, domain, gossip ports and encrypt. Flags take
    /// precedence.
    #[arg(long, value_name = "FILE")]
    pub(crate) config_file: Option<PathBuf>,
    /// Plaintext gRPC port [default: port 8502 of the same host].
    #[arg(long, value_name = "HOST:PORT", value_parser = |text: &str| read(text, GRPC_PORT))]
    pub(crate) grpc: Option<String>,
    /// gRPC TLS port [default: port 8503 of the same host].
    #[arg(long, value_name = "HOST:PORT", value_parser = |text: &str| read(text, GRPC_TLS_PORT))]
    pub(crate) grpc_tls: Option<String>,
    /// Skip the gRPC ports.
    #[arg(long, conflicts_with_all = ["grpc", "grpc_tls"])]
    pub(crate) no_grpc: bool,
    /// Port of LAN gossip on the same host; 0: skip it [default: 8301].
    #[arg(long, value_name = "PORT")]
    pub(crate) serf_lan_port: Option<u16>,
    /// Port of WAN gossip on the same host; 0: skip it [default: 8302].
    #[arg(long, value_name = "PORT")]
    pub(crate) serf_wan_port: Option<u16>,
    /// Gossip encryption key, as `proconsul keygen` prints it. Default: PROCONSUL_GOSSIP_KEY.
    #[arg(long, value_name = "KEY")]
    pub(crate) gossip_key: Option<Secret>,
    /// Time limit for each step: connect, handshake, response.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = crate::config::internal::parse_duration)]
    pub(crate) timeout: Duration,
}

/// Subjects other than a server's ports.
#[derive(Debug, Subcommand)]
enum Subject {
    /// Examine a cluster: votes, health, lag, and leader tasks in use that proconsul lacks.
    Cluster(Box<cluster::Arguments>),
    /// Examine the agent on this machine: why one of its services is not in the catalog.
    Agent(Box<agent::Arguments>),
    /// Examine whether this host can switch from Consul: give the agent's flags. It changes nothing.
    Migrate(Box<migrate::Arguments>),
}

/// Outcome with problems. The findings are printed before it is returned.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unhealthy {
    /// The server does not answer.
    #[error("{0} does not answer")]
    NoAnswer(String),
    /// Number of findings that are problems.
    #[error("{count} {} found with {server}", if *count == 1 { "problem" } else { "problems" })]
    Problems { server: String, count: usize },
}

pub(crate) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let server = match (&arguments.subject, &arguments.server) {
        (Some(Subject::Cluster(arguments)), None) => return cluster::run(arguments, json),
        (Some(Subject::Agent(arguments)), None) => return agent::run(arguments, json),
        (Some(Subject::Migrate(arguments)), None) => return migrate::run(arguments, json),
        (None, Some(server)) => server.clone(),
        _ => bail!("use `doctor HOST:PORT`, `doctor cluster --server HOST:PORT`, `doctor agent` or `doctor migrate`"),
    };
    if arguments.timeout.is_zero() {
        bail!("--timeout is 0s, which leaves no time for a response: give a longer timeout");
    }
    let config = arguments.config_file.as_deref().map(load).transpose()?;
    let (files, expected) = settings(arguments, config.as_ref().map(|config| &config.server));
    let tester = Tester::new(arguments, config.as_ref().map(|config| &config.gossip), expected.datacenter.as_deref())?;
    let credentials = Credentials::read(&files);
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let facts = runtime.block_on(examine(&server, arguments, credentials, &expected, &tester));
    let findings = diagnose::diagnose(&facts, &expected);
    if json {
        crate::print::value(&report::json(&facts, &expected, &findings), true);
    } else {
        report::print(&facts, &expected, &findings);
    }
    let count = findings.iter().filter(|finding| finding.severity == Severity::Problem).count();
    if findings.iter().any(|finding| finding.cause.is_no_answer()) {
        return Err(Unhealthy::NoAnswer(server).into());
    }
    if count > 0 { Err(Unhealthy::Problems { server, count }.into()) } else { Ok(()) }
}

fn load(file: &Path) -> Result<Loaded> {
    // The file may be a server's or a client agent's, and only a part of its configuration.
    let flags = Flags { mode: Mode::Validate, ..Flags::default() };
    crate::config::load(&[file.to_owned()], Config::dev())
        .or_else(|error| {
            crate::config::internal::load_with(&[file.to_owned()], &flags, Config::dev()).map_err(|_| error)
        })
        .with_context(|| format!("{} cannot be used (--config-file)", file.display()))
}

/// Merges the flags with the configuration file; flags win.
fn settings(arguments: &Arguments, config: Option<&Config>) -> (Files, Expected) {
    let policy = config.map(|config| &config.tls.internal_rpc);
    let or = |flag: &Option<PathBuf>, key: fn(&proconsul_tls::Policy) -> &Option<PathBuf>| {
        flag.clone().or_else(|| policy.and_then(|policy| key(policy).clone()))
    };
    let files = Files {
        ca_file: if arguments.ca_path.is_some() { None } else { or(&arguments.ca_file, |policy| &policy.ca_file) },
        ca_path: or(&arguments.ca_path, |policy| &policy.ca_path),
        client_cert: or(&arguments.client_cert, |policy| &policy.cert_file),
        client_key: or(&arguments.client_key, |policy| &policy.key_file),
    };
    let domain = arguments.domain.as_deref().or(config.map(|config| config.domain.as_str())).unwrap_or_default();
    let domain = domain.trim_end_matches('.');
    let expected = Expected {
        datacenter: arguments.dc.clone().or_else(|| config.map(|config| config.datacenter.clone())),
        domain: if domain.is_empty() { proconsul_tls::internal::names::DOMAIN.to_owned() } else { domain.to_owned() },
        node: arguments.node.clone(),
        verify_incoming: policy.map(|policy| policy.verify_incoming),
        as_server: arguments.as_server,
        grpc_given: arguments.grpc.is_some(),
        grpc_tls_given: arguments.grpc_tls.is_some(),
    };
    (files, expected)
}

/// Makes all connections.
async fn examine(
    server: &str,
    arguments: &Arguments,
    credentials: Credentials,
    expected: &Expected,
    tester: &Tester,
) -> Facts {
    let limit = arguments.timeout;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut facts = Facts {
        server: server.to_owned(),
        credentials: credentials.facts,
        now: i64::try_from(now).unwrap_or(i64::MAX),
        timeout: limit,
        ..Facts::default()
    };
    let address = match resolve(server, limit).await {
        Ok(address) => address,
        Err(why) => {
            facts.probed = plan::first().into_iter().map(|probe| (probe, Outcome::Unconnected(why.clone()))).collect();
            return facts;
        }
    };
    facts.address = Some(address);
    let datacenter = expected.datacenter.as_deref().unwrap_or("dc1");
    let server = names::server_name(datacenter, &expected.domain);
    let native = expected.node.as_deref().map(|node| names::node_server_name(node, datacenter, &expected.domain));
    let dialer = Dialer {
        client: credentials.client,
        native_name: tls_name(native.as_deref().unwrap_or(&server), address),
        server_name: tls_name(&server, address),
        timeout: limit,
    };
    let to = |probes: Vec<Probe>| probes.into_iter().map(|probe| (probe, address)).collect::<Vec<_>>();
    facts.probed = dialer.probe_all(to(plan::first())).await;
    if !reading::is_server_port(&facts) {
        return facts;
    }
    let certificate = dialer.client.is_some();
    let mut probes = to(plan::rest(certificate));
    if !arguments.no_grpc {
        for (port, asked, default) in
            [(Port::Grpc, &arguments.grpc, GRPC_PORT), (Port::GrpcTls, &arguments.grpc_tls, GRPC_TLS_PORT)]
        {
            let at = match asked {
                None => Ok(SocketAddr::new(address.ip(), default)),
                Some(name) => resolve(name, limit).await,
            };
            for probe in plan::grpc(certificate).into_iter().filter(|probe| probe.port == port) {
                match &at {
                    Ok(at) => probes.push((probe, *at)),
                    Err(why) => facts.probed.push((probe, Outcome::Unconnected(why.clone()))),
                }
            }
        }
    }
    let (probed, gossip) = tokio::join!(dialer.probe_all(probes), tester.test_all(address.ip()));
    facts.probed.extend(probed);
    facts.gossip = gossip;
    facts
}

/// Server name for a handshake; the IP address if `name` is no valid DNS name.
fn tls_name(name: &str, address: SocketAddr) -> ServerName<'static> {
    ServerName::try_from(name.to_owned()).unwrap_or_else(|_| ServerName::IpAddress(address.ip().into()))
}

/// Resolves the server's address: of several, the first that accepts a connection, or else the first.
async fn resolve(server: &str, limit: Duration) -> Result<SocketAddr, Unconnected> {
    let addresses: Vec<SocketAddr> = match timeout(limit, lookup_host(server)).await {
        Err(_) => return Err(Unconnected::Unresolved(format!("the name was not resolved within {limit:?}"))),
        Ok(Err(error)) => return Err(Unconnected::Unresolved(error.to_string())),
        Ok(Ok(addresses)) => addresses.take(ADDRESSES_MAX).collect(),
    };
    let Some(first) = addresses.first() else {
        return Err(Unconnected::Unresolved("the name has no address".to_owned()));
    };
    if addresses.len() > 1 {
        for address in &addresses {
            if matches!(timeout(limit, TcpStream::connect(address)).await, Ok(Ok(_))) {
                return Ok(*address);
            }
        }
    }
    Ok(*first)
}
