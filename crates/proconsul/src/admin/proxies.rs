//! `proconsul proxies`: Envoy's xDS streams on one server or agent.
use anyhow::Result;
use clap::Args;
use proconsul_admin::view::{LeafView, ProxiesView, ProxyView};

use super::{get, human, listener::AdminListener};
use crate::print;

const HEADER: &[&str] =
    &["STREAM", "PROXY", "NODE", "SERVICE", "ENVOY", "AGE", "STATE", "VERSION", "LAST ACK", "LAST NACK", "LEAF ENDS"];

/// Arguments of `proconsul proxies`.
#[derive(Debug, Args)]
pub(crate) struct ProxiesArguments {
    #[command(flatten)]
    listener: AdminListener,
    /// Show only proxies whose ID, node or service contains this text.
    #[arg(value_name = "TEXT")]
    pattern: Option<String>,
}

pub(crate) fn proxies(arguments: &ProxiesArguments, json: bool) -> Result<()> {
    let mut view: ProxiesView = get(&arguments.listener, "/v1/proxies")?;
    let pattern = arguments.pattern.as_deref().unwrap_or_default();
    for list in [&mut view.open, &mut view.closed] {
        list.retain(|proxy| [&proxy.id, &proxy.node, &proxy.service].iter().any(|name| name.contains(pattern)));
    }
    if json {
        print::value(&serde_json::to_value(view)?, true);
        return Ok(());
    }
    print::table(HEADER, view.open.iter().map(cells));
    if let Some(limit) = view.limit {
        print::line(&format!("\n{} streams count against this server's limit of {limit}.", view.counted));
    }
    section("Causes:", view.open.iter().flat_map(causes));
    section("Closed or rejected by this node, the latest first:", view.closed.iter().flat_map(causes));
    Ok(())
}

fn cells(proxy: &ProxyView) -> Vec<String> {
    let text = |text: &str| if text.is_empty() { "-".to_owned() } else { human::words(text) };
    let ago = |ms: Option<u64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{} ago", human::duration(ms)));
    let version: String = proxy.version.iter().flat_map(|version| version.chars().take(8)).collect();
    vec![
        proxy.stream.to_string(),
        text(&proxy.id),
        text(&proxy.node),
        text(&proxy.service),
        text(proxy.envoy_version.as_deref().unwrap_or_default()),
        human::duration(proxy.age_ms),
        text(&proxy.state),
        text(&version),
        ago(proxy.last_ack_ms),
        ago(proxy.last_nack.as_ref().map(|nack| nack.ago_ms)),
        leaf_ends(&proxy.leaves),
    ]
}

/// The end of the only leaf, or the end of each leaf of a terminating gateway.
fn leaf_ends(leaves: &[LeafView]) -> String {
    let end = |leaf: &LeafView| match human::duration(leaf.expires_in_ms.unsigned_abs()) {
        time if leaf.expires_in_ms < 0 => format!("EXPIRED {time} ago"),
        time => format!("in {time}"),
    };
    match leaves {
        [] => "-".to_owned(),
        [only] => end(only),
        _ => leaves
            .iter()
            .map(|leaf| format!("{} {}", human::words(&leaf.service), end(leaf)))
            .collect::<Vec<_>>()
            .join(", "),
    }
}

/// The texts that are too long for a cell: the cause of the stream's state, and Envoy's reason for its last NACK.
fn causes(proxy: &ProxyView) -> impl Iterator<Item = String> {
    let state = (!proxy.cause.is_empty()).then(|| proxy.cause.clone());
    let nack = proxy.last_nack.as_ref().map(|nack| {
        format!("Envoy rejected {} {} ago: {}", nack.resource_type, human::duration(nack.ago_ms), nack.reason)
    });
    let name = human::words(if proxy.id.is_empty() { &proxy.peer } else { &proxy.id });
    state.into_iter().chain(nack).map(move |text| format!("  {} {name}: {}", proxy.stream, human::clean(&text)))
}

fn section(title: &str, lines: impl Iterator<Item = String>) {
    let lines: Vec<_> = lines.collect();
    if !lines.is_empty() {
        print::line(&format!("\n{title}\n{}", lines.join("\n")));
    }
}
