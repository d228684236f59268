//! Descriptions of the process, and the levels of its log.
use std::collections::BTreeMap;

use serde_json::Value;

/// Statistics as `consul info` prints them: values by section and key.
pub type Stats = BTreeMap<&'static str, BTreeMap<&'static str, String>>;

/// Description of the process for `/v1/agent/self` and `/v1/agent/version`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Description {
    /// Version of Consul that the process is compatible with, such as `1.21.4`.
    pub version: &'static str,
    /// Revision of the build.
    pub revision: String,
    /// Date of the build in RFC 3339.
    pub build_date: &'static str,
    /// Configuration under the names of Consul's `RuntimeConfig`, with secrets replaced by `hidden`.
    pub debug_config: Value,
    /// Number of the gRPC port without TLS; `None`: it is off.
    pub grpc_port: Option<u16>,
    /// Number of the gRPC port with TLS; `None`: it is off.
    pub grpc_tls_port: Option<u16>,
}

/// Lowest severity that a listener of the log receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogLevel {
    /// Single frames and messages.
    Trace,
    /// Single connections and requests.
    Debug,
    /// Changes of state.
    Info,
    /// Conditions that an operator must act on.
    Warn,
    /// Failures.
    Error,
}

impl LogLevel {
    /// Parses one of Consul's level names, in any case.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "trace" => Self::Trace,
            "debug" => Self::Debug,
            "info" => Self::Info,
            "warn" => Self::Warn,
            "err" | "error" => Self::Error,
            _ => return None,
        })
    }
}
