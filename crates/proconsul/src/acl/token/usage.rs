//! `proconsul acl token usage`.
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use serde_json::Value;

use crate::{
    api::{Fields, QueryFlags, Request},
    config::internal::parse_duration,
    operator::Output,
    print::{aligned, printable},
    snapshot::Format,
};

/// Senders of unknown tokens that the text lists.
const UNKNOWN_SHOWN_MAX: usize = 20;

/// Arguments of `acl token usage`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// List only tokens that are older than this, that no agent holds, and that no server has seen for as long, such as 30d or 12h.
    #[arg(long, value_name = "DURATION", value_parser = days_or_duration)]
    unused_for: Option<Duration>,
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    format: Format,
    #[command(flatten)]
    http: QueryFlags,
}

fn days_or_duration(text: &str) -> Result<Duration, String> {
    let duration = match text.strip_suffix('d').map(str::parse::<u16>) {
        Some(days) => days.ok().map(|days| Duration::from_secs(u64::from(days) * 86_400)),
        None => parse_duration(text).ok(),
    };
    duration.filter(|duration| !duration.is_zero()).ok_or_else(|| "write a time such as 30d, 12h or 90m".to_owned())
}

pub(super) async fn run(Arguments { unused_for, format, http }: &Arguments) -> Result<Output> {
    let mut request = Request::get("/v1/proconsul/token-usage");
    if let Some(time) = unused_for {
        request = request.with("unused-for", format!("{}ns", time.as_nanos()));
    }
    let report =
        http.client()?.json(request).await.context("Failed to read the usage of tokens (only proconsul counts it)")?;
    for caveat in report["Caveats"].items() {
        eprintln!("Warning: {}", printable(caveat.text()));
    }
    if unused_for.is_some() && report["Complete"] != true {
        eprintln!("Warning: a token in this list may therefore be in use.");
    }
    let text = if matches!(format, Format::Json) { serde_json::to_string_pretty(&report)? } else { describe(&report) };
    Ok(Output { text, json: report })
}

fn describe(report: &Value) -> String {
    let cell = |value: &Value| match value {
        Value::String(text) if !text.is_empty() => printable(text),
        Value::Number(number) => number.to_string(),
        Value::Bool(true) => "yes".to_owned(),
        _ => "-".to_owned(),
    };
    let cells = |row: &Value, fields: &[&str]| fields.iter().map(|field| cell(&row[field])).collect::<Vec<_>>();
    let fields = [
        "AccessorID",
        "LastUsed",
        "LastAddress",
        "Reads",
        "Writes",
        "Denied",
        "Limited",
        "Open",
        "Held",
        "Description",
    ];
    let header =
        ["ACCESSOR ID", "LAST USED", "FROM", "READS", "WRITES", "DENIED", "LIMITED", "OPEN", "HELD", "DESCRIPTION"];
    let mut text = aligned(&header, report["Tokens"].items().iter().map(|token| cells(token, &fields)));
    let unknown = report["UnknownTokens"].items();
    if !unknown.is_empty() {
        let rows =
            unknown.iter().take(UNKNOWN_SHOWN_MAX).map(|sender| cells(sender, &["Address", "Calls", "LastSeen"]));
        text += &format!("\n\n{}", aligned(&["UNKNOWN TOKENS FROM", "CALLS", "LAST SEEN"], rows));
    }
    let servers = report["Servers"].items();
    let counting = servers.iter().filter(|server| server["Missing"] == "").count();
    text + &format!(
        "\n\nCounted by {counting} of {} servers, by all of those since {}.",
        servers.len(),
        cell(&report["CountedSince"]),
    )
}
