//! Settings of metrics and of the log. Fields are named after Consul's keys.
use std::{path::PathBuf, time::Duration};

/// The `telemetry` block.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MetricsSettings {
    /// `metrics_prefix`: first word of every name; it may be empty.
    pub metrics_prefix: String,
    /// `disable_hostname`: the names of gauges do not contain the machine's host name.
    pub disable_hostname: bool,
    /// `enable_host_metrics`: the machine's CPU, memory and disk usage are recorded.
    pub enable_host_metrics: bool,
    /// `data_dir`, whose file system `enable_host_metrics` measures.
    pub data_dir: Option<PathBuf>,
    /// `filter_default`: a metric that no prefix matches is published. Reloadable.
    pub filter_default: bool,
    /// Entries of `prefix_filter` that begin with `+`, without it. Reloadable.
    pub allowed_prefixes: Vec<String>,
    /// Entries of `prefix_filter` that begin with `-`, without it. Reloadable. As in Consul, `PREFIX.rpc.server.call` is blocked unless
    /// it is allowed by name; that rule need not be listed here.
    pub blocked_prefixes: Vec<String>,
    /// `prometheus_retention_time`; zero: the HTTP API does not serve Prometheus's format.
    pub prometheus_retention_time: Duration,
    /// `statsd_address`, `HOST:PORT` of a UDP listener.
    pub statsd_address: Option<String>,
    /// `statsite_address`, `HOST:PORT` of a TCP listener.
    pub statsite_address: Option<String>,
    /// `dogstatsd_addr`: `HOST:PORT` of a UDP listener, or `unix://PATH` of a datagram socket.
    pub dogstatsd_addr: Option<String>,
    /// `dogstatsd_tags`, each as `NAME:VALUE`.
    pub dogstatsd_tags: Vec<String>,
    /// `retry_failed_connection`: a sink whose name does not resolve at the start is tried again, instead of failing the start.
    pub retry_failed_connection: bool,
}

impl Default for MetricsSettings {
    fn default() -> Self {
        Self {
            metrics_prefix: "consul".to_owned(),
            disable_hostname: false,
            enable_host_metrics: false,
            data_dir: None,
            filter_default: true,
            allowed_prefixes: Vec::new(),
            blocked_prefixes: Vec::new(),
            prometheus_retention_time: Duration::ZERO,
            statsd_address: None,
            statsite_address: None,
            dogstatsd_addr: None,
            dogstatsd_tags: Vec::new(),
            retry_failed_connection: true,
        }
    }
}

/// Settings of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSettings {
    /// `log_level`: one of Consul's level names in any case, or directives such as `info,proconsul_raft=debug`. Reloadable.
    pub level: String,
    /// `log_json`: every output gets one JSON object a line.
    pub json: bool,
    /// Stream that the log is written to, besides the file and syslog.
    pub console: Console,
    /// `log_file`. A path that ends with `/` is a directory, and the file's name is `consul.log`.
    pub file: Option<PathBuf>,
    /// `log_rotate_bytes`; zero: the size never causes a rotation.
    pub rotate_bytes: u64,
    /// `log_rotate_duration`; zero: 24 hours.
    pub rotate_duration: Duration,
    /// `log_rotate_max_files`: rotated files that are kept; zero: all; negative: none.
    pub rotate_max_files: i64,
    /// `enable_syslog`.
    pub syslog: bool,
    /// `syslog_facility`, such as `LOCAL0`.
    pub syslog_facility: String,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            level: "info".to_owned(),
            json: false,
            console: Console::Stderr,
            file: None,
            rotate_bytes: 0,
            rotate_duration: Duration::ZERO,
            rotate_max_files: 0,
            syslog: false,
            syslog_facility: "LOCAL0".to_owned(),
        }
    }
}

/// Stream and text form of the log on the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Console {
    /// The standard error, with spans, and with colours on a terminal: the form of `proconsul server`.
    Stderr,
    /// The standard output, in hclog's lines: the form of `consul agent`.
    Stdout,
}
