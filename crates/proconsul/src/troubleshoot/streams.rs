//! What a proconsul node's admin listener shows of its xDS streams: the facts behind `proconsul proxies` and `explain proxy`.
use anyhow::{Context, Result};
use proconsul_admin::view::{ProxiesView, ProxyView};
use serde_json::Value;
use tokio::time::timeout;

use super::{REQUEST_TIME_MAX, envoy::Envoy};
use crate::{admin::listener::AdminListener, api::Fields};

#[derive(Default)]
pub(super) struct Streams {
    /// The open streams of the node.
    pub(super) open: Vec<ProxyView>,
    /// The stream of the caller's proxy, which is closed if the proxy has no open one. `None`: it uses another node.
    pub(super) own: Option<ProxyView>,
    /// What the node leaves out of that proxy's configuration, and the queries that failed.
    pub(super) omissions: Vec<String>,
}

pub(super) async fn read(listener: &AdminListener, envoy: &Envoy) -> Result<Streams, String> {
    let read = timeout(REQUEST_TIME_MAX, Box::pin(streams(listener, envoy))).await;
    read.context("no response").and_then(|read| read).map_err(|error| format!("{error:#}"))
}

async fn streams(listener: &AdminListener, envoy: &Envoy) -> Result<Streams> {
    let client = listener.client()?;
    let ProxiesView { open, closed, .. } = client.get("/v1/proxies").await?;
    let own = stream_of(&open, envoy).or_else(|| stream_of(&closed, envoy)).cloned();
    let mut omissions = Vec::new();
    if let Some(stream) = stream_of(&open, envoy) {
        let report: Value = client.get(&format!("/v1/proxies/{}", stream.stream)).await?;
        omissions = report["warnings"].texts();
        let failed = report["queries"].items().iter().filter(|query| query["error"].is_string());
        omissions.extend(failed.map(|query| format!("{}: {}", query["query"].text(), query["error"].text())));
    }
    Ok(Streams { open, own, omissions })
}

/// Returns the latest stream of an Envoy, unless proxies on several nodes could be meant.
pub(super) fn stream_of<'a>(streams: &'a [ProxyView], envoy: &Envoy) -> Option<&'a ProxyView> {
    let (id, node) = (envoy.node()["id"].text(), envoy.node()["metadata"]["node_name"].text());
    let is_own = |it: &&ProxyView| it.id == id && (node.is_empty() || it.node.eq_ignore_ascii_case(node));
    let latest = streams.iter().filter(is_own).max_by_key(|it| it.stream)?;
    streams.iter().filter(is_own).all(|it| it.node == latest.node).then_some(latest)
}
