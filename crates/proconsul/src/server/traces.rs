//! The export of traces, which the feature `otlp` adds.
use crate::config::Loaded;

/// Starts the exporter if the `OTEL_*` variables ask for one. Dropping the result sends the last spans. A variable that cannot be used
/// does not stop the node, because Consul starts with it.
#[cfg(feature = "otlp")]
pub(super) fn export(config: &Loaded) -> Option<proconsul_otlp::Exporter> {
    let options = proconsul_otlp::Options::new("proconsul")
        .attribute("service.version", env!("CARGO_PKG_VERSION"))
        .attribute("service.instance.id", format!("{}.{}", config.server.node_name, config.server.datacenter))
        .attribute("consul.role", if config.client.is_some() { "client" } else { "server" })
        .traces_per_second(config.node.traces_per_second);
    let exporter = options.install().inspect_err(|error| tracing::warn!("traces are NOT exported: {error}"));
    exporter.ok().flatten().inspect(|_| tracing::info!("traces are exported by OTLP"))
}

/// Warns if the variables ask for an exporter, which this build lacks.
#[cfg(not(feature = "otlp"))]
pub(super) fn export(_: &Loaded) -> Option<std::convert::Infallible> {
    let endpoints = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];
    if endpoints.into_iter().filter_map(std::env::var_os).any(|endpoint| !endpoint.is_empty()) {
        tracing::warn!(
            "traces are NOT exported: this build has no exporter. Use a package, or build with `--features otlp`"
        );
    }
    None
}
