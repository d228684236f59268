//! `rpc call --trace`: the spans that the servers return with the response, as a tree.
use std::collections::BTreeMap;

use anyhow::Result;
use proconsul_trace::{Context, Span, internal::ContextExt as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::print::{aligned, printable};

/// Levels of the tree that are printed. A server could send spans that are their own ancestors.
const DEPTH_MAX: usize = 32;

/// A span, as `proconsul_trace::internal::Hops` encodes it.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Hop {
    #[serde(rename = "ID")]
    id: String,
    parent: String,
    node: String,
    name: String,
    kind: String,
    start_micros: u64,
    micros: u64,
    error: String,
    attributes: BTreeMap<String, Value>,
}

/// Runs a call that asks for its hops, and prints them on the standard error, also if the call fails.
pub(super) async fn traced(json: bool, call: impl Future<Output = Result<()>>) -> Result<()> {
    let trace = Context::collecting_hops();
    let result = Span::carrying(trace.clone()).instrument(call).await;
    match trace.hops().and_then(|hops| hops.received()).as_deref() {
        // The error says why there was no response.
        None if result.is_err() => {}
        None => eprintln!("No hops: the server runs Consul, or an earlier proconsul."),
        Some("") => eprintln!("No hops: --trace needs a token with operator:read."),
        Some(text) => match serde_json::from_str::<Vec<Hop>>(&format!("[{}]", text.trim_end_matches(','))) {
            Ok(hops) if json => eprintln!("{}", serde_json::to_string(&hops)?),
            Ok(hops) => eprintln!("Trace {:032x}\n{}", trace.parent().trace_id, tree(hops)),
            Err(error) => eprintln!("No hops: the server's report cannot be read: {error}"),
        },
    }
    result
}

fn tree(mut hops: Vec<Hop>) -> String {
    // Siblings are spans of one node, so its clock orders them.
    hops.sort_by_key(|hop| hop.start_micros);
    let roots = hops.iter().filter(|hop| hops.iter().all(|other| other.id != hop.parent));
    let mut waiting: Vec<(&Hop, usize)> = roots.rev().map(|root| (root, 0)).collect();
    let mut rows = Vec::new();
    while let Some((hop, depth)) = waiting.pop().filter(|_| rows.len() < hops.len()) {
        let children: Vec<_> = hops.iter().filter(|child| child.parent == hop.id && depth < DEPTH_MAX).collect();
        let own = children.iter().fold(hop.micros, |own, child| own.saturating_sub(child.micros));
        rows.push(vec![
            printable(&hop.node),
            format!("{}{}", ". ".repeat(depth), printable(&title(hop))),
            milliseconds(hop.micros),
            milliseconds(own),
            printable(&remark(hop, children.is_empty())),
        ]);
        waiting.extend(children.into_iter().rev().map(|child| (child, depth + 1)));
    }
    aligned(&["NODE", "SPAN", "TOOK", "ITSELF", "REMARK"], rows)
}

fn title(hop: &Hop) -> String {
    let text = |key| hop.attributes.get(key).and_then(Value::as_str);
    match text("server.address").zip(hop.attributes.get("server.port")) {
        Some((host, port)) => format!("call {} at {host}:{port}", text("consul.server.name").unwrap_or_default()),
        None if hop.kind == "client" => format!("call {}", hop.name),
        None => hop.name.clone(),
    }
}

fn remark(hop: &Hop, is_leaf: bool) -> String {
    match hop.attributes.get("consul.token.accessor_id").and_then(Value::as_str) {
        _ if hop.error == "_OTHER" => "failed".to_owned(),
        _ if !hop.error.is_empty() => format!("failed: {}", hop.error),
        Some(accessor) => accessor.to_owned(),
        None if hop.kind == "client" && is_leaf => "that server reports no hops".to_owned(),
        None => String::new(),
    }
}

fn milliseconds(micros: u64) -> String {
    format!("{:.2} ms", micros as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hop(id: &str, parent: &str, kind: &str, start_micros: u64, micros: u64) -> Hop {
        Hop {
            id: id.into(),
            parent: parent.into(),
            node: "s1\x1b[2J".into(),
            name: format!("span {id}"),
            kind: kind.into(),
            start_micros,
            micros,
            error: String::new(),
            attributes: BTreeMap::new(),
        }
    }

    #[test]
    fn the_tree_has_each_spans_own_time_and_ends_whatever_the_server_sends() {
        let hops = vec![
            hop("c", "a", "client", 2, 7000),
            hop("b", "a", "internal", 1, 1000),
            hop("a", "caller", "server", 0, 9500),
            hop("loop", "loop", "server", 0, 1),
        ];
        let text = tree(hops);
        let lines: Vec<String> =
            text.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let expected = [
            "span a 9.50 ms 1.50 ms",
            ". span b 1.00 ms 1.00 ms",
            ". call span c 7.00 ms 7.00 ms that server reports no hops",
        ];
        assert!(lines.len() == 3 && lines.iter().zip(expected).all(|(line, end)| line.ends_with(end)), "{text}");
        assert!(!text.contains('\x1b'));
    }
}
