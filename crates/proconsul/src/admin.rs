//! `proconsul conns`, `streams`, `slow` and `top`: clients of a server's admin listener, which show connections, streams and calls.
pub(crate) mod human; // formats durations, sizes and untrusted text
pub(crate) mod listener; // address of the admin listener
mod lists; // tables of conns, streams and slow
mod proxies; // proconsul proxies
mod top; // proconsul top

use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use proconsul_admin::{
    client::ClientError,
    view::{ConnView, ResetView, SlowView, StreamView},
};
use serde_json::json;

pub(crate) use self::proxies::{ProxiesArguments, proxies};
use self::{
    listener::{AdminListener, TOKEN_HINT},
    lists::{PeerFilter, conn_cells, reset_cells, slow_cells, stream_cells},
};
use crate::{api::block_on, print};

/// Arguments of `proconsul conns`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = false)]
pub(crate) struct ConnsArguments {
    #[command(subcommand)]
    command: Option<ConnsCommand>,
    #[command(flatten)]
    listener: AdminListener,
    /// Show only connections on this route, by the names of `proconsul routes`; `detecting`: those without a known route yet.
    #[arg(long, value_name = "ROUTE")]
    route: Option<String>,
    /// Show only connections of this IP address, of this IP:PORT, or with this text in a name of their certificate.
    #[arg(long, value_name = "PEER")]
    peer: Option<PeerFilter>,
}

#[derive(Debug, Subcommand)]
enum ConnsCommand {
    /// Close a connection.
    Kill(KillArguments),
}

/// Arguments of `proconsul conns kill`.
#[derive(Debug, Args)]
struct KillArguments {
    /// Number of the connection, as `proconsul conns` shows it.
    #[arg(value_parser = crate::number::whole::<u64>)]
    id: u64,
}

/// Arguments of `proconsul streams`.
#[derive(Debug, Args)]
pub(crate) struct StreamsArguments {
    #[command(flatten)]
    list: ListArguments,
    /// Show only the streams that the server reset recently, with the cause.
    #[arg(long)]
    resets: bool,
}

/// Arguments of `proconsul streams` and `proconsul slow`.
#[derive(Debug, Args)]
pub(crate) struct ListArguments {
    #[command(flatten)]
    listener: AdminListener,
    /// Show only calls of this IP address or IP:PORT.
    #[arg(long, value_name = "PEER")]
    peer: Option<PeerFilter>,
    /// Show only calls whose method contains this text, ignoring case.
    #[arg(long, value_name = "METHOD")]
    method: Option<String>,
}

/// Arguments of `proconsul top`.
#[derive(Debug, Args)]
pub(crate) struct TopArguments {
    #[command(flatten)]
    listener: AdminListener,
    /// Interval between two updates.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = crate::config::internal::parse_duration)]
    interval: Duration,
    /// Number of updates; the default is 1 without a terminal, and unlimited with one or with --json.
    #[arg(long, value_name = "N", value_parser = crate::number::whole::<u64>)]
    count: Option<u64>,
}

pub(crate) fn conns(arguments: &ConnsArguments, json: bool) -> Result<()> {
    if let Some(ConnsCommand::Kill(kill)) = &arguments.command {
        return end(&arguments.listener, kill, json);
    }
    let mut conns: Vec<ConnView> = get(&arguments.listener, "/v1/conns")?;
    conns.retain(|conn| {
        arguments.route.as_ref().is_none_or(|route| conn.route.eq_ignore_ascii_case(route))
            && arguments.peer.as_ref().is_none_or(|peer| peer.matches(&conn.peer, &conn.certificate_names))
    });
    list(json, &conns, lists::CONN_HEADER, conn_cells)
}

pub(crate) fn streams(arguments: &StreamsArguments, json: bool) -> Result<()> {
    let StreamsArguments { list: arguments, resets: only_resets } = arguments;
    if !only_resets {
        let mut streams: Vec<StreamView> = get(&arguments.listener, "/v1/streams")?;
        streams.retain(|stream| arguments.wants(&stream.peer, stream.method.as_deref().unwrap_or_default()));
        list(json, &streams, lists::STREAM_HEADER, stream_cells)?;
        if json {
            return Ok(()); // JSON output is one list; --resets prints the other
        }
    }
    let mut resets: Vec<ResetView> = get(&arguments.listener, "/v1/resets")?;
    resets.retain(|reset| arguments.wants(&reset.peer, ""));
    if *only_resets {
        return list(json, &resets, lists::RESET_HEADER, reset_cells);
    }
    if !resets.is_empty() {
        print::line("\nReset by the server, the latest first:");
        print::table(lists::RESET_HEADER, resets.iter().map(reset_cells));
    }
    Ok(())
}

pub(crate) fn slow(arguments: &ListArguments, json: bool) -> Result<()> {
    let mut calls: Vec<SlowView> = get(&arguments.listener, "/v1/slow")?;
    calls.retain(|call| arguments.wants(&call.peer, &call.method));
    list(json, &calls, lists::SLOW_HEADER, slow_cells)
}

pub(crate) fn top(arguments: &TopArguments, json: bool) -> Result<()> {
    let client = arguments.listener.client()?;
    let watch = top::Watch { interval: arguments.interval.max(top::INTERVAL_MIN), count: arguments.count };
    block_on(async {
        if json {
            top::json_lines(&client, &watch).await
        } else if print::is_terminal() {
            top::full_screen(&client, &watch).await
        } else {
            top::text(&client, &watch).await
        }
    })
}

impl ListArguments {
    fn wants(&self, peer: &str, method: &str) -> bool {
        self.peer.as_ref().is_none_or(|wanted| wanted.matches(peer, &[]))
            && self.method.as_ref().is_none_or(|part| method.to_lowercase().contains(&part.to_lowercase()))
    }
}

fn end(listener: &AdminListener, kill: &KillArguments, json: bool) -> Result<()> {
    let client = listener.client()?;
    let killed = block_on(async { client.kill(kill.id, None).await.map_err(explain) })?;
    if !killed {
        bail!("there is no connection {} (`proconsul conns` lists them)", kill.id);
    }
    if json {
        print::value(&json!({"killed": kill.id}), true);
    } else {
        print::line(&format!("closed connection {}", kill.id));
    }
    Ok(())
}

pub(crate) fn get<T: serde::de::DeserializeOwned>(listener: &AdminListener, path: &str) -> Result<T> {
    let client = listener.client()?;
    block_on(async { client.get(path).await.map_err(explain) })
}

/// Error of a request to the admin listener, with advice.
#[derive(Debug, thiserror::Error)]
#[error("{error}{}", hint(error))]
pub(crate) struct AdminError {
    error: ClientError,
}

impl AdminError {
    /// Tells whether the server answered, and refused.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.error, ClientError::Refused { .. })
    }
}

fn explain(error: ClientError) -> anyhow::Error {
    AdminError { error }.into()
}

/// Advice that follows an error.
pub(crate) fn hint(error: &ClientError) -> &'static str {
    match error {
        ClientError::Connect { .. } => {
            "; is the server running, and is this its admin listener? The server prints the address when it starts: pass it with \
             --admin or PROCONSUL_ADMIN"
        }
        ClientError::Refused { status: 401 | 403, .. } => TOKEN_HINT,
        _ => "",
    }
}

fn list<T: serde::Serialize>(
    json: bool,
    views: &[T],
    header: &[&str],
    cells: impl Fn(&T) -> Vec<String>,
) -> Result<()> {
    if json {
        print::value(&serde_json::to_value(views)?, true);
    } else {
        print::table(header, views.iter().map(cells));
    }
    Ok(())
}
