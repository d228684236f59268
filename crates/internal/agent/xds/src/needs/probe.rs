//! Reports about a proxy: its state for `proconsul proxies`, and its configuration with the sources for `proconsul explain proxy`.
use std::sync::{Arc, Weak};

use proconsul_msgpack::GoStr;
use proconsul_structs::{connect_ca::IssuedCert, discovery_chain::CompiledDiscoveryChain, service::ServiceKind};
use serde_json::{Value, json};

use super::{
    fetch::ErrorKind,
    group::GroupState,
    proxy_watch::{Proxy, Seen},
    sources::Sources,
    table::{Key, Outcome},
};
use crate::Resource;

/// Most queries that are named as the cause of a wait.
const NAMED_QUERIES_MAX: usize = 3;

/// Stands for a private key in a report.
const HIDDEN: &str = "[hidden]";

/// Handle for reports about a proxy. It does not keep the proxy's queries running. Its methods may block for as long as one gathering
/// takes.
#[derive(Clone)]
pub(crate) struct ProxyProbe(pub(super) Weak<Proxy>);

/// The state of a proxy's configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProxyStatus {
    /// The service for which a sidecar stands, or the name of a gateway; empty until the registration is found.
    pub(crate) service: GoStr,
    pub(crate) kind: ServiceKind,
    /// Why the proxy has no configuration, or not the current one; `None`: it is up to date.
    pub(crate) cause: Option<String>,
    /// The leaves of the last configuration. They contain their private keys.
    pub(crate) leaves: Vec<Arc<IssuedCert>>,
}

/// A query of a proxy, as a report shows it.
pub(super) struct QueryReport {
    pub(super) key: Key,
    pub(super) outcome: Outcome,
    holds_up: bool,
}

impl QueryReport {
    fn state(&self) -> &'static str {
        match (&self.outcome.value, self.outcome.error.as_ref().map(|error| error.kind)) {
            (_, Some(ErrorKind::Denied)) => "denied",
            (Some(_), None) => "ready",
            (Some(_), Some(_)) => "stale",
            (None, Some(_)) => "failed",
            (None, None) => "waiting",
        }
    }

    /// Returns the discovery chain, if the query reads one.
    pub(super) fn chain(&self) -> Option<&CompiledDiscoveryChain> {
        let chain: &Option<proconsul_structs::Shared<CompiledDiscoveryChain>> =
            self.outcome.value.as_ref()?.downcast_ref()?;
        chain.as_deref()
    }
}

fn queries(group: &GroupState) -> Vec<QueryReport> {
    let reads = group.reads.lock();
    let report = |read: &super::table::Read| QueryReport {
        key: read.key().clone(),
        outcome: read.current(),
        holds_up: read.wait() != super::table::Wait::No,
    };
    reads.values().map(report).collect()
}

/// Returns why a group has not published the current state.
fn cause(group: &GroupState) -> Option<String> {
    let output = group.output.lock().clone();
    if let Some(failure) = output.failure {
        return Some(failure.to_string());
    }
    if output.is_current {
        return None;
    }
    let mut missing: Vec<_> = queries(group).into_iter().filter(|query| query.outcome.value.is_none()).collect();
    if missing.iter().any(|query| query.holds_up) {
        missing.retain(|query| query.holds_up);
    }
    let describe = |query: &QueryReport| match &query.outcome.error {
        Some(error) => format!("{} ({})", query.key, error.text),
        None => query.key.to_string(),
    };
    let named: Vec<_> = missing.iter().take(NAMED_QUERIES_MAX).map(describe).collect();
    Some(match missing.len() - named.len() {
        _ if named.is_empty() => "waiting for the CA's first root, or for a gateway's config entry".to_owned(),
        0 => format!("waiting for {}", named.join(", ")),
        more => format!("waiting for {} and {more} more", named.join(", ")),
    })
}

fn status(seen: &Seen) -> ProxyStatus {
    let mut status = ProxyStatus { cause: seen.obstacle.map(str::to_owned), ..ProxyStatus::default() };
    if let Some(delivered) = &seen.delivered {
        (status.service, status.kind) = (delivered.identity.clone(), delivered.kind.clone());
        status.leaves.clone_from(&delivered.leaves);
    }
    if let Some(group) = &seen.group {
        (status.service, status.kind) = (group.registration.identity().clone(), group.registration.kind.clone());
        status.cause = cause(group);
    }
    status
}

impl ProxyProbe {
    /// Returns the service for which the proxy stands; empty until its registration is found. It does not block.
    pub(crate) fn service(&self) -> GoStr {
        self.0.upgrade().map(|proxy| proxy.seen.lock().service.clone()).unwrap_or_default()
    }

    /// Returns the proxy's state; the default after its [`ProxyWatch`](super::ProxyWatch) was dropped.
    pub(crate) fn status(&self) -> ProxyStatus {
        self.0.upgrade().map(|proxy| proxy.seen.lock().clone()).map(|seen| status(&seen)).unwrap_or_default()
    }

    /// Describes the proxy's resources without their private keys, the config entries behind each, and the state of every query.
    /// `None`: its [`ProxyWatch`](super::ProxyWatch) was dropped.
    ///
    /// It reads the config entries, and blocks meanwhile: it must not be called on a thread of the runtime.
    pub(crate) fn explain(&self) -> Option<Value> {
        let proxy = self.0.upgrade()?;
        Some(proxy.watcher.table.runtime.block_on(explain(&proxy)))
    }
}

pub(super) async fn explain(proxy: &Proxy) -> Value {
    let seen = proxy.seen.lock().clone();
    let ProxyStatus { service, kind, cause, leaves } = status(&seen);
    let queries = seen.group.as_deref().map(queries).unwrap_or_default();
    let sources = Sources::read(proxy, (&service, &kind), &queries).await;
    let resources = seen.delivered.iter().flat_map(|delivered| delivered.resources.iter()).map(|resource| {
        json!({
            "type": resource.kind().as_str(),
            "name": resource.name(),
            "version": resource.version().to_string(),
            "sources": sources.of(resource),
            "config": config(resource),
        })
    });
    let queries = queries.iter().map(|query| {
        json!({
            "query": query.key.to_string(),
            "state": query.state(),
            "index": query.outcome.index,
            "error": query.outcome.error.as_ref().map(|error| &error.text),
        })
    });
    let leaves = leaves.iter().map(|leaf| {
        let uri = if leaf.service.is_empty() { &leaf.kind_uri } else { &leaf.service_uri };
        json!({ "uri": uri.to_string(), "serial": leaf.serial_number.to_string(), "valid_before": leaf.valid_before.to_string() })
    });
    let group = seen.group.as_deref();
    let published = group.and_then(|group| group.output.lock().published.clone()).or_else(|| seen.fallback.clone());
    let warnings = seen.denials.iter().chain(published.iter().flat_map(|published| &published.translation.warnings));
    json!({
        "id": proxy.request.id.to_string(),
        "node": proxy.request.node.to_string(),
        "service": service.to_string(),
        "kind": kind.to_string(),
        "registered_in": group.map(|group| if group.registration.is_local { "agent" } else { "catalog" }),
        "shared_by": group.map_or(0, |group| group.members.lock().len()),
        "cause": cause,
        "warnings": warnings.collect::<Vec<_>>(),
        "leaves": leaves.collect::<Vec<_>>(),
        "resources": resources.collect::<Vec<_>>(),
        "sources_error": sources.error,
        "queries": queries.collect::<Vec<_>>(),
    })
}

/// Returns a resource as protobuf JSON without private keys; null if it contains a type that is not known.
fn config(resource: &Resource) -> Value {
    let mut config = proconsul_envoy::json::to_value(resource.kind().url(), resource.message()).unwrap_or_default();
    hide_keys(&mut config);
    config
}

/// Hides the secret fields of Envoy's `TlsCertificate`, and any other text that is a private key.
fn hide_keys(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let is_file = field.get("filename").is_some();
                match name.as_str() {
                    "privateKey" | "password" | "pkcs12" if !is_file => *field = HIDDEN.into(),
                    _ => hide_keys(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(hide_keys),
        Value::String(text) if text.contains("PRIVATE KEY-----") => *value = HIDDEN.into(),
        _ => {}
    }
}
