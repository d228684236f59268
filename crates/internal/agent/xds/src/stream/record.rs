//! The facts about one stream that `proconsul proxies` reports.
use std::{
    net::SocketAddr,
    sync::OnceLock,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use proconsul_admin::view::{LeafView, NackView, ProxyView};
use proconsul_structs::connect_ca::IssuedCert;
use tokio::sync::Notify;

use super::{DeltaStream, ResourceType, Resources};
use crate::needs::ProxyProbe;

/// Most characters that are kept of Envoy's reason for a NACK.
pub(crate) const NACK_REASON_CHARS_MAX: usize = 2048;

/// The part of a stream that other tasks see.
pub(super) struct Record {
    pub(super) number: u64,
    pub(super) peer: SocketAddr,
    pub(super) opened: Instant,
    pub(super) has_no_token: bool,
    pub(super) identity: OnceLock<Identity>,
    pub(super) probe: OnceLock<ProxyProbe>,
    pub(super) facts: Mutex<Facts>,
    /// Notified when the stream must make room.
    pub(super) drained: Notify,
}

/// The proxy, as its first request with a node describes it.
#[derive(Clone, Default)]
pub(super) struct Identity {
    pub(super) id: String,
    pub(super) node: String,
    pub(super) envoy_version: Option<[u32; 3]>,
}

#[derive(Clone, Default)]
pub(super) struct Facts {
    /// `None` before the first configuration.
    pub(super) resources: Option<Resources>,
    pub(super) exchange: Exchange,
    pub(super) last_ack: Option<Instant>,
    pub(super) last_nack: Option<(Instant, ResourceType, String)>,
}

/// How far the proxy has answered what it was sent.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Exchange {
    #[default]
    Accepted,
    Unanswered,
    Rejected,
}

impl Exchange {
    pub(super) fn of(delta: &DeltaStream) -> Self {
        match (delta.has_unanswered(), delta.has_rejected()) {
            (true, _) => Self::Unanswered,
            (false, true) => Self::Rejected,
            (false, false) => Self::Accepted,
        }
    }
}

impl Record {
    pub(super) fn new(number: u64, peer: SocketAddr, has_no_token: bool) -> Self {
        let (identity, probe, facts, drained) = Default::default();
        Self { number, peer, opened: Instant::now(), has_no_token, identity, probe, facts, drained }
    }

    /// Describes the stream. It may block for as long as one gathering takes.
    pub(super) fn view(&self) -> ProxyView {
        let Facts { resources, exchange, last_ack, last_nack } = self.facts.lock().clone();
        let Identity { id, node, envoy_version } = self.identity.get().cloned().unwrap_or_default();
        let status = self.probe.get().map(ProxyProbe::status).unwrap_or_default();
        let state = match exchange {
            _ if resources.is_none() => "waiting",
            _ if status.cause.is_some() => "stale",
            Exchange::Unanswered => "sending",
            Exchange::Rejected => "rejected",
            Exchange::Accepted => "synced",
        };
        let mut view = ProxyView::default();
        (view.stream, view.id, view.node, view.peer) = (self.number, id, node, self.peer.to_string());
        (view.service, view.kind) = (status.service.to_string(), status.kind.to_string());
        (view.envoy_version, view.age_ms) = (envoy_version.map(version_text), millis_since(self.opened));
        (view.state, view.cause) = (state.to_owned(), status.cause.unwrap_or_default());
        view.version = resources.map(|resources| resources.version().to_string());
        view.last_ack_ms = last_ack.map(millis_since);
        view.last_nack = last_nack.map(|(at, kind, reason)| {
            let mut nack = NackView::default();
            (nack.resource_type, nack.reason, nack.ago_ms) = (kind.as_str().to_owned(), reason, millis_since(at));
            nack
        });
        view.leaves = status.leaves.iter().map(|leaf| leaf_view(leaf)).collect();
        view
    }

    /// Describes the stream's configuration and its sources; `None`: the proxy has not said who it is. It blocks.
    pub(super) fn explain(&self) -> Option<serde_json::Value> {
        self.probe.get()?.explain()
    }
}

fn leaf_view(leaf: &IssuedCert) -> LeafView {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let mut view = LeafView::default();
    view.service = leaf.service.to_string();
    view.expires_in_ms = leaf.valid_before.unix().0.saturating_sub_unsigned(now).saturating_mul(1000);
    view
}

fn millis_since(instant: Instant) -> u64 {
    u64::try_from(instant.elapsed().as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn version_text([major, minor, patch]: [u32; 3]) -> String {
    format!("{major}.{minor}.{patch}")
}

/// Prepares Envoy's reason for the log and for reports. Envoy may quote the resource that it rejects, so the text ends before a
/// private key.
pub(super) fn printable_reason(reason: &str) -> String {
    let kept: String = reason.chars().take(NACK_REASON_CHARS_MAX).collect();
    match kept.split_once("PRIVATE KEY") {
        Some((before, _)) => format!("{before}PRIVATE KEY [hidden]"),
        None => kept,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_limited_and_has_no_private_key() {
        let quoting = "invalid: private_key { inline_string: \"-----BEGIN EC PRIVATE KEY-----\\nMHcCAQEE";
        assert!(printable_reason(quoting).ends_with("BEGIN EC PRIVATE KEY [hidden]"));
        assert_eq!(printable_reason(&"é".repeat(10_000)).chars().count(), NACK_REASON_CHARS_MAX);
    }
}
