//! `envoy_bootstrap_json_tpl`: a Go template that replaces the whole bootstrap. Its variables have Consul's names.
use std::collections::HashMap;

use anyhow::{Context, Result, anyhow};
use gtmpl::Value as Variable;
use serde_json::Value;

use super::{
    bootstrap::{AGENT_CLUSTER, Bootstrap, Parts},
    flags::given,
    xds_address::XdsSocket,
};

pub(super) fn render(source: &str, bootstrap: &Bootstrap<'_>, parts: &Parts) -> Result<Value> {
    let Bootstrap { flags, proxy, xds, admin, .. } = bootstrap;
    // A template puts these between quotes, so they are escaped as the inside of a JSON string.
    let text = |text: &str| {
        let quoted = Value::from(text).to_string();
        Variable::String(quoted[1..quoted.len() - 1].to_owned())
    };
    let flag = |flag| text(given(flag).unwrap_or_default());
    let json = |values: &[Value]| Variable::String(values.iter().map(Value::to_string).collect::<Vec<_>>().join(","));
    let (address, port, socket) = match &xds.place {
        XdsSocket::Tcp(ip, port) => (ip.to_string(), port.to_string(), ""),
        XdsSocket::Unix(path) => (String::new(), String::new(), path.as_str()),
    };
    let grpc = [
        ("AgentAddress", text(&address)),
        ("AgentPort", text(&port)),
        ("AgentSocket", text(socket)),
        ("AgentTLS", Variable::Bool(xds.is_tls)),
    ];
    let loggers = bootstrap.admin_loggers.iter().map(|logger| Variable::String(logger.to_string())).collect();
    let others = vec![
        ("GRPC", object(grpc.to_vec())),
        ("ProxyCluster", text(&proxy.cluster)),
        ("ProxyID", text(&proxy.id)),
        ("ProxySourceService", text(&proxy.service)),
        ("NodeName", flag(&flags.node_name)),
        ("Namespace", text(&proxy.namespace)),
        ("Partition", text(&proxy.partition)),
        ("Datacenter", text(&proxy.datacenter)),
        ("AgentCAPEM", text(&bootstrap.ca)),
        ("LocalAgentClusterName", text(AGENT_CLUSTER)),
        ("Token", text(&bootstrap.token.reveal().to_str_lossy())),
        ("AdminAccessLogConfig", Variable::Array(loggers)),
        ("AdminAccessLogPath", text(bootstrap.admin_log_path())),
        ("AdminBindAddress", text(&admin.0.to_string())),
        ("AdminBindPort", text(&admin.1.to_string())),
        ("StaticClustersJSON", json(&parts.clusters)),
        ("StaticListenersJSON", json(&parts.listeners)),
        ("StaticSecretsJSON", json(&parts.secrets)),
        ("StatsSinksJSON", json(&parts.sinks)),
        ("StatsConfigJSON", Variable::String(parts.stats_config.to_string())),
        ("StatsFlushInterval", flag(&parts.flush_interval)),
        ("TracingConfigJSON", json(parts.tracing.as_slice())),
        ("PrometheusBackendPort", flag(&flags.prometheus_backend_port)),
        ("PrometheusScrapePath", text(&flags.prometheus_scrape_path)),
        ("PrometheusCAFile", flag(&flags.prometheus_ca_file)),
        ("PrometheusCAPath", flag(&flags.prometheus_ca_path)),
        ("PrometheusCertFile", flag(&flags.prometheus_cert_file)),
        ("PrometheusKeyFile", flag(&flags.prometheus_key_file)),
    ];
    let rendered = gtmpl::template(source, object(grpc.into_iter().chain(others).collect()))
        .map_err(|error| anyhow!("{error}"))?;
    serde_json::from_str(&rendered).context("the template's output is not JSON")
}

fn object(fields: Vec<(&str, Variable)>) -> Variable {
    Variable::Object(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect::<HashMap<_, _>>())
}
