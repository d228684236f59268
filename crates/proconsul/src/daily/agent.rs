//! `proconsul info`, `monitor`, `reload` and `maint`: the commands about one agent.
use std::{collections::BTreeMap, process::ExitCode};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proconsul_types::internal::GoQuoted;
use serde_json::Value;

use super::{QUERYING, child::StopSignals, output::line};
use crate::{
    api::{Client, ClientFlags, Fields, Request},
    print::{printable, try_line},
};

/// Longest line of a log that is buffered. A longer one is printed in parts.
const LOG_LINE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Args)]
pub(crate) struct Monitor {
    /// Lowest level to show: trace, debug, info, warn or error. It may be lower than the agent's own.
    #[arg(long, value_name = "LEVEL", default_value = "INFO")]
    log_level: String,
    /// Print each line as JSON.
    #[arg(long)]
    log_json: bool,
    #[command(flatten)]
    http: ClientFlags,
}

#[derive(Debug, Args)]
pub(crate) struct Maint {
    /// Start maintenance: a critical check takes the node or the service out of healthy results.
    #[arg(long)]
    enable: bool,
    /// End maintenance.
    #[arg(long)]
    disable: bool,
    /// With --enable: explanation that is stored in the check.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    reason: String,
    /// ID of the service. Default: the whole node.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    service: String,
    #[command(flatten)]
    http: ClientFlags,
}

pub(super) async fn info(flags: &ClientFlags, json: bool) -> Result<()> {
    let agent = flags.client()?.json(Request::get("/v1/agent/self")).await.context("Error querying agent")?;
    let stats = agent["Stats"].as_object().context("Agent response did not contain 'Stats' key")?;
    if json {
        return line(agent["Stats"].to_string());
    }
    for (section, values) in stats.iter().collect::<BTreeMap<_, _>>() {
        line(format!("{}:", printable(section)))?;
        values
            .pairs()
            .iter()
            .try_for_each(|(name, value)| line(format!("\t{} = {}", printable(name), printable(value))))?;
    }
    Ok(())
}

pub(super) async fn reload(flags: &ClientFlags) -> Result<()> {
    flags.client()?.json(Request::put("/v1/agent/reload")).await.context("Error reloading")?;
    line("Configuration reload triggered")
}

pub(super) async fn monitor(Monitor { log_level, log_json, http }: &Monitor, json: bool) -> Result<ExitCode> {
    let (client, mut stop) = (http.client()?, StopSignals::new()?);
    tokio::select! {
        ended = follow_log(&client, log_level, json || *log_json) => ended,
        _ = stop.next() => Ok(ExitCode::SUCCESS),
    }
}

async fn follow_log(client: &Client, level: &str, as_json: bool) -> Result<ExitCode> {
    let request = Request::get("/v1/agent/monitor").with("loglevel", level).switch("logjson", as_json);
    let failure = if as_json { "Error starting JSON monitor" } else { "Error starting monitor" };
    let (mut log, mut pending) = (client.download(request).await.context(failure)?, Vec::new());
    while let Ok(Some(piece)) = log.next().await {
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            pending.extend_from_slice(part);
            if pending.ends_with(b"\n") || pending.len() > LOG_LINE_BYTES_MAX {
                if !try_line(String::from_utf8_lossy(&pending).trim_end_matches('\n')) {
                    return Ok(ExitCode::SUCCESS);
                }
                pending.clear();
            }
        }
    }
    line("\nRemote side ended the monitor! This usually means that the\nremote side has exited or crashed.")?;
    Ok(ExitCode::FAILURE)
}

pub(super) async fn maint(Maint { enable, disable, reason, service, http }: &Maint, json: bool) -> Result<()> {
    ensure!(!(*enable && *disable), "Only one of -enable or -disable may be provided");
    ensure!(*enable || reason.is_empty(), "Reason may only be provided with -enable");
    ensure!(*enable || *disable || service.is_empty(), "Service requires either -enable or -disable");
    let client = http.client()?;
    if !enable && !disable {
        return list_maintenance(&client, json).await;
    }
    let verb = if *enable { "enabl" } else { "disabl" };
    let (path, noun, done) = match service.as_str() {
        "" => ("/v1/agent/maintenance".to_owned(), "node", format!("Node maintenance is now {verb}ed")),
        id => (
            format!("/v1/agent/service/maintenance/{id}"),
            "service",
            format!("Service maintenance is now {verb}ed for {}", GoQuoted(id)),
        ),
    };
    let changed = client.json(Request::put(path).with("enable", enable).with("reason", reason)).await;
    changed.with_context(|| format!("Error {verb}ing {noun} maintenance"))?;
    line(done)
}

async fn list_maintenance(client: &Client, json: bool) -> Result<()> {
    let agent = client.json(Request::get("/v1/agent/self")).await.context(QUERYING)?;
    let checks = client.json(Request::get("/v1/agent/checks")).await.context("Error getting checks")?;
    let is_maintenance = |id: &str| id == "_node_maintenance" || id.starts_with("_service_maintenance:");
    let all = checks.as_object().into_iter().flat_map(|checks| checks.values());
    let mut found = all.filter(|check| is_maintenance(check["CheckID"].text()));
    if json {
        return line(found.cloned().collect::<Value>().to_string());
    }
    found.try_for_each(|check| {
        let head = match check["CheckID"].text() {
            "_node_maintenance" => format!("Node:\n  Name:   {}", printable(agent["Config"]["NodeName"].text())),
            _ => format!("Service:\n  ID:     {}", printable(check["ServiceID"].text())),
        };
        line(format!("{head}\n  Reason: {}\n", printable(check["Notes"].text())))
    })
}
