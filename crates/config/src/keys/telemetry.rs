//! Keys of the `telemetry` block.
use super::{
    Key, Keys,
    Kind::{Bool, Duration, Int, Table, Text, Texts},
    key,
};
use crate::{
    fields::{count, list, optional, string, switch, time},
    telemetry,
};

const fn circonus(name: &'static str) -> Key {
    key(name, Text).harmful("proconsul sends no metrics to Circonus")
}

pub(super) static TELEMETRY: Keys = Keys(&[
    key("certificate", Table(&CERTIFICATE)),
    circonus("circonus_api_app"),
    circonus("circonus_api_token"),
    circonus("circonus_api_url"),
    circonus("circonus_broker_id"),
    circonus("circonus_broker_select_tag"),
    circonus("circonus_check_display_name"),
    circonus("circonus_check_force_metric_activation"),
    circonus("circonus_check_id"),
    circonus("circonus_check_instance_id"),
    circonus("circonus_check_search_tag"),
    circonus("circonus_check_tags"),
    circonus("circonus_submission_interval"),
    circonus("circonus_submission_url"),
    key("disable_hostname", Bool).default("false").sets(
        |to, value| switch(to, value, |all| &mut all.metrics.disable_hostname),
        "leave the host name out of the names of gauges",
    ),
    key("disable_per_tenancy_usage_metrics", Bool).enterprise(),
    key("enable_host_metrics", Bool).default("false").sets(
        |to, value| switch(to, value, |all| &mut all.metrics.enable_host_metrics),
        "record the machine's CPU, memory and disk usage",
    ),
    key("dogstatsd_addr", Text).sets(
        |to, value| optional(to, value, |all| &mut all.metrics.dogstatsd_addr),
        "DogStatsD server that receives the metrics: `HOST[:PORT]` (UDP, by default port 8125) or `unix://PATH`",
    ),
    key("dogstatsd_tags", Texts).sets(
        |to, value| list(to, value, |all| &mut all.metrics.dogstatsd_tags),
        "tags of every metric that is sent to DogStatsD, each as `NAME:VALUE`",
    ),
    key("retry_failed_connection", Bool).default("true").sets(
        |to, value| switch(to, value, |all| &mut all.metrics.retry_failed_connection),
        "keep trying a sink whose name does not resolve at the start",
    ),
    key("filter_default", Bool).default("true").sets(
        |to, value| switch(to, value, |all| &mut all.metrics.filter_default),
        "publish the metrics that no rule of `prefix_filter` matches",
    ),
    key("prefix_filter", Texts).sets(
        telemetry::prefix_filter,
        "rules that allow (`+consul.raft`) or block (`-consul.http`) metrics by prefix; the longest match wins",
    ),
    key("metrics_prefix", Text).default("consul").sets(
        |to, value| string(to, value, |all| &mut all.metrics.metrics_prefix),
        "first word of every metric's name",
    ),
    key("prometheus_retention_time", Duration).default("0s").sets(
        |to, value| time(to, value, |all| &mut all.metrics.prometheus_retention_time),
        "any duration above zero turns on Prometheus's format at `/v1/agent/metrics`",
    ),
    key("statsd_address", Text).sets(
        |to, value| optional(to, value, |all| &mut all.metrics.statsd_address),
        "statsd server that receives the metrics over UDP, `HOST:PORT`",
    ),
    key("statsite_address", Text).sets(
        |to, value| optional(to, value, |all| &mut all.metrics.statsite_address),
        "statsite server that receives the metrics over TCP, `HOST:PORT`",
    ),
    key("traces_per_second", Int).default("100").sets(
        |to, value| count(to, value, |all| &mut all.node.traces_per_second),
        "most [traces](debug/incidents.md#traces) a second that this node begins, and as many that callers ask for. Only proconsul has this key",
    ),
]);

static CERTIFICATE: Keys = Keys(&[
    key("enabled", Bool).default("true").sets(
        |to, value| switch(to, value, |all| &mut all.node.certificate_telemetry.enabled),
        "report when the node's TLS certificates expire, in the log and in `agent.tls.cert.expiry`",
    ),
    key("critical_threshold_days", Int).default("7").sets(
        |to, value| count(to, value, |all| &mut all.node.certificate_telemetry.critical_threshold_days),
        "days before a certificate's expiry from which it is logged as an error",
    ),
    key("warning_threshold_days", Int).default("30").sets(
        |to, value| count(to, value, |all| &mut all.node.certificate_telemetry.warning_threshold_days),
        "days before a certificate's expiry from which it is logged as a warning",
    ),
    key("info_threshold_days", Int).default("90").needless(ONLY_STORED),
    key("cache_duration", Duration).default("5m").needless(ONLY_STORED),
    key("exclude_auto_renewable", Bool).default("false").needless(ONLY_STORED),
]);

const ONLY_STORED: &str = "Consul only stores it";
