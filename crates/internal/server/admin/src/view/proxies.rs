//! Envoy's xDS streams. A proxy chooses its ID, its node and its reasons: a program that shows them must escape control characters.
use serde::{Deserialize, Serialize};

/// The xDS streams of a node, at `/v1/proxies`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct ProxiesView {
    /// Open streams, by number.
    pub open: Vec<ProxyView>,
    /// Streams that the node closed or rejected recently, the latest first.
    pub closed: Vec<ProxyView>,
    /// Number of open streams that count against `limit`: the streams of proxies that are not registered at the node itself.
    pub counted: u64,
    /// Most streams that the server accepts; `None`: no limit.
    pub limit: Option<u64>,
}

/// One xDS stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct ProxyView {
    /// Number of the stream, unique since the start of the process.
    pub stream: u64,
    /// Service ID of the proxy; empty until the proxy has sent it.
    pub id: String,
    /// Node on which the proxy is registered.
    pub node: String,
    /// Service that a sidecar stands for, or the name of a gateway; empty until the registration is found.
    pub service: String,
    /// Kind of the registration, such as `connect-proxy`; empty until it is found.
    pub kind: String,
    /// The peer's address and port.
    pub peer: String,
    /// Envoy's version; `None`: the proxy states none.
    pub envoy_version: Option<String>,
    /// Time since the stream was opened.
    pub age_ms: u64,
    /// `waiting` for its first configuration, `sending` while a response is unanswered, `synced`, `rejected` by the proxy, `stale`
    /// while the current configuration cannot be translated, or `closed`.
    pub state: String,
    /// What the stream waits for, why its configuration is stale, or why it was closed; empty otherwise.
    pub cause: String,
    /// Version of the whole configuration: a hash of the versions of its resources. `None`: there is none yet.
    pub version: Option<String>,
    /// Time since the proxy last accepted a response.
    pub last_ack_ms: Option<u64>,
    /// The last response that the proxy rejected.
    pub last_nack: Option<NackView>,
    /// The leaf certificates in the configuration.
    pub leaves: Vec<LeafView>,
}

/// A response that a proxy rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct NackView {
    /// Type of the resources, such as `listeners`.
    pub resource_type: String,
    /// Envoy's reason.
    pub reason: String,
    /// Time since the rejection.
    pub ago_ms: u64,
}

/// A leaf certificate of a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct LeafView {
    /// Service that the certificate identifies.
    pub service: String,
    /// Time until it expires; negative if it has expired.
    pub expires_in_ms: i64,
}
