//! `proconsul bench`: bounded load on a test server, with latencies.
//!
//! Every scenario is a row of one table ([`scenario::SCENARIOS`]): the data it needs, its requests, and how it is measured. All
//! names that it writes begin with [`scenario::PREFIX`], and are deleted afterwards.
mod blocking; // blocking queries, and writes that wake them
mod cpu; // CPU time and memory of the server's process
mod events; // subscriptions on one HTTP/2 connection
mod load; // closed-loop load on many streams
mod paced; // reads and writes at fixed rates
mod report; // the printed table
mod scenario; // table of scenarios
mod snapshot; // save and restore of the whole store
mod subscribers; // subscriptions, and changes that all subscribers receive

use std::{net::IpAddr, time::Duration};

use anyhow::{Context, Result, bail};
use clap::Args;
use proconsul_client::{Client, Options, SharedToken, Transport};
use proconsul_structs::Token;
use tokio::{net::lookup_host, runtime, time::timeout};

use crate::{number::within, rpc::TlsArguments, snapshot::TokenArguments};
use scenario::{Kind, Scenario};

/// Most connections.
pub(crate) const CONNECTIONS_MAX: usize = 100;
/// Most calls in flight on each connection.
pub(crate) const IN_FLIGHT_MAX: usize = 1024;
/// Time limit for the first answer of a server.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(10);
/// Longest time that a scenario may load a server.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(60);
/// Most writes a second.
pub(crate) const RATE_MAX: u32 = 100_000;
/// Most blocking queries, keys to write, or subscriptions.
pub(crate) const COUNT_MAX: u32 = 2_000_000;

/// Arguments of `proconsul bench`.
#[derive(Debug, Args)]
#[command(after_help = scenario::help())]
pub(crate) struct Arguments {
    /// RPC address of a proconsul or Consul test server; the default port is 8300. Never use a production server: the load is
    /// high, and it writes.
    #[arg(value_name = "HOST:PORT", value_parser = crate::address::server)]
    pub(crate) server: String,
    /// Scenario to run; `all` runs each in turn.
    #[arg(value_name = "SCENARIO", value_parser = scenario::names())]
    pub(crate) scenario: String,
    /// Number of connections.
    #[arg(long, short = 'c', value_name = "N", default_value_t = 1, value_parser = |text: &str| within(text, 1..=CONNECTIONS_MAX as u16))]
    pub(crate) connections: u16,
    /// Number of concurrent calls on each connection.
    #[arg(long, short = 'f', value_name = "N", default_value_t = 16, value_parser = |text: &str| within(text, 1..=IN_FLIGHT_MAX as u16))]
    pub(crate) in_flight: u16,
    /// Duration of the load, at most a minute.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = crate::config::internal::parse_duration)]
    pub(crate) duration: Duration,
    /// Number of blocking queries (parked, wake), of keys to write (load, snapshot) or of subscriptions (subscribers).
    #[arg(long, short = 'n', value_name = "N", value_parser = |text: &str| within(text, 1..=COUNT_MAX))]
    pub(crate) count: Option<u32>,
    /// Number of writes per second (mixed).
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = |text: &str| within(text, 1..=RATE_MAX))]
    pub(crate) rate: u32,
    /// Process id of the server on this machine; adds its CPU time and memory to the output.
    #[arg(long, value_name = "PID", value_parser = crate::number::whole::<u32>)]
    pub(crate) pid: Option<u32>,
    /// Allow a server on another machine.
    #[arg(long)]
    pub(crate) remote: bool,
    #[command(flatten)]
    pub(crate) tls: TlsArguments,
    #[command(flatten)]
    pub(crate) secret: TokenArguments,
}

/// Runs the command.
///
/// # Errors
/// The server cannot be reached, is not on this machine, or does not answer a scenario's first call.
pub(crate) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    if arguments.duration > DURATION_MAX {
        bail!("--duration is at most {DURATION_MAX:?}: this is a measurement, not a siege");
    }
    if arguments.duration.is_zero() {
        bail!("--duration is 0s, which leaves no time for a call: give a longer duration");
    }
    let runtime = runtime::Builder::new_multi_thread().enable_all().build().context("no runtime")?;
    runtime.block_on(async {
        if !arguments.remote && !is_here(&arguments.server).await? {
            bail!("{} is not on this machine: pass --remote if it is a test server", arguments.server);
        }
        is_there(arguments).await?;
        let mut printed = report::Report::new(json);
        for scenario in scenario::chosen(&arguments.scenario) {
            let clients = connect(arguments, Some(arguments.secret.token()))?;
            let measured = measure(scenario, arguments, &clients).await;
            let swept = scenario.sweep(&clients[0]).await;
            for client in &clients {
                client.close().await;
            }
            printed.add(measured.with_context(|| format!("{}: not measured", scenario.name))?);
            swept.with_context(|| format!("{}: what it wrote may still be there", scenario.name))?;
        }
        printed.end();
        Ok(())
    })
}

/// Checks that the server answers a ping before it is loaded.
///
/// # Errors
/// It does not, or not in time.
async fn is_there(arguments: &Arguments) -> Result<()> {
    let server = &arguments.server;
    // The ping has no token, because the port may refuse plaintext.
    let clients = connect(arguments, None)?;
    for ping in scenario::chosen("ping") {
        let answer = timeout(FIRST_ANSWER_MAX, load::first(ping, &clients[0])).await;
        answer.with_context(|| match crate::address::hint(server) {
            Some(hint) => format!("{server} does not answer: {hint}"),
            None => format!("{server} does not answer: is it a server port? `proconsul doctor {server}` shows"),
        })??;
    }
    Ok(())
}

async fn measure(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<report::Row> {
    scenario.prepare(&clients[0]).await?;
    match scenario.kind {
        Kind::Calls => load::calls(scenario, arguments, clients).await,
        Kind::Keys => load::keys(scenario, arguments, clients).await,
        Kind::Mixed => paced::run(scenario, arguments, clients).await,
        Kind::Snapshot => snapshot::run(scenario, arguments, clients).await,
        Kind::Parked | Kind::Wake => blocking::run(scenario, arguments, clients).await,
        Kind::Subscribers => subscribers::run(scenario, arguments, clients).await,
    }
}

fn connect(arguments: &Arguments, token: Option<Token>) -> Result<Vec<Client>> {
    let via = arguments.tls.via()?;
    let token = token.filter(|token| !token.is_anonymous());
    let mut clients = Vec::new();
    for _ in 0..arguments.connections {
        // No retries: a failed call is counted.
        let options = Options {
            hold: Duration::ZERO,
            calls_max: COUNT_MAX as usize,
            waiting_max: 1,
            idle_streams_max: IN_FLIGHT_MAX,
            token: token.as_ref().map(|token| SharedToken::new(token.reveal().clone())),
            ..Options::default()
        };
        clients.push(Client::lazy([arguments.server.clone()], Transport::Via(via.clone()), options));
    }
    Ok(clients)
}

/// Tells whether all addresses of a name are loopback addresses.
async fn is_here(server: &str) -> Result<bool> {
    let mut addresses = lookup_host(server).await.with_context(|| format!("{server} is not an address"))?.peekable();
    if addresses.peek().is_none() {
        bail!("{server} is not an address");
    }
    Ok(addresses.all(|address| match address.ip() {
        IpAddr::V4(ip) => ip.is_loopback(),
        IpAddr::V6(ip) => ip.is_loopback() || ip.to_ipv4_mapped().is_some_and(|ip| ip.is_loopback()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_loopback_is_loaded_without_being_asked_twice() {
        for (server, expected) in [
            ("127.0.0.1:8300", true),
            ("127.9.9.9:8300", true),
            ("[::1]:8300", true),
            ("[::ffff:127.0.0.1]:8300", true),
            ("192.0.2.1:8300", false),
            ("[::ffff:192.0.2.1]:8300", false),
            ("[2001:db8::1]:8300", false),
            ("0.0.0.0:8300", false),
        ] {
            assert_eq!(is_here(server).await.ok(), Some(expected), "{server}");
        }
    }
}
