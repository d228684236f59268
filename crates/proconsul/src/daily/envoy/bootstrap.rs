//! Envoy's bootstrap. It is built as JSON values, so a name or a token cannot change its structure.
use std::net::IpAddr;

use anyhow::{Context, Result, bail};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use proconsul_structs::Token;
use serde_json::{Value, json};

use super::{
    Arguments,
    flags::{NO_ACCESS_LOG, given},
    stats, template,
    xds_address::{XdsAddress, XdsSocket, split_host_port},
};

/// Name of the cluster by which Envoy reaches the agent.
pub(super) const AGENT_CLUSTER: &str = "local_agent";
const COLLECTOR_CLUSTER: &str = "consul_telemetry_collector_loopback";

/// Names of a proxy.
pub(super) struct Proxy {
    pub(super) id: String,
    /// Envoy's `node.cluster`.
    pub(super) cluster: String,
    /// The service that a sidecar stands for, or the gateway's service.
    pub(super) service: String,
    pub(super) namespace: String,
    pub(super) partition: String,
    pub(super) datacenter: String,
}

/// Everything that a bootstrap is made from.
pub(super) struct Bootstrap<'a> {
    pub(super) flags: &'a Arguments,
    pub(super) proxy: Proxy,
    /// `Proxy.Config` of the registration.
    pub(super) config: &'a Value,
    pub(super) xds: XdsAddress,
    /// CA certificates of the gRPC port, in PEM.
    pub(super) ca: String,
    pub(super) admin: (IpAddr, u16),
    pub(super) admin_loggers: Vec<Value>,
    pub(super) ready_address: Option<(String, u16)>,
    pub(super) token: Token,
}

/// The parts that the keys of `Proxy.Config` decide.
#[derive(Default)]
pub(super) struct Parts {
    pub(super) clusters: Vec<Value>,
    pub(super) listeners: Vec<Value>,
    pub(super) secrets: Vec<Value>,
    pub(super) sinks: Vec<Value>,
    pub(super) stats_config: Value,
    pub(super) flush_interval: Option<String>,
    pub(super) tracing: Option<Value>,
}

/// A listener that exposes one path of the admin listener.
struct Exposed<'a> {
    name: &'a str,
    address: (&'a str, u16),
    matcher: Value,
    admin_path: &'a str,
    /// Port that is asked in place of the admin port.
    backend_port: Option<u16>,
}

impl Bootstrap<'_> {
    /// Returns the bootstrap as indented JSON.
    pub(super) fn text(&self) -> Result<String> {
        let parts = self.parts().context("failed parsing Proxy.Config")?;
        Ok(match self.key("envoy_bootstrap_json_tpl")? {
            Some(source) => {
                format!("{:#}", template::render(&source, self, &parts).context("envoy_bootstrap_json_tpl")?)
            }
            None => format!("{:#}\n", self.document(parts)),
        })
    }

    /// Returns the text of a key of `Proxy.Config`, unless it is empty.
    fn key(&self, name: &str) -> Result<Option<String>> {
        Ok(Some(scalar(name, self.value(name))?).filter(|text| !text.is_empty()))
    }

    fn value(&self, name: &str) -> &Value {
        let mut keys = self.config.as_object().into_iter().flatten();
        keys.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
    }

    /// Returns the values of a key that holds JSON, separated by commas.
    fn json(&self, name: &str) -> Result<Vec<Value>> {
        let text = self.key(name)?.unwrap_or_default();
        serde_json::from_str(&format!("[{text}]")).with_context(|| format!("{name} is not JSON"))
    }

    fn parts(&self) -> Result<Parts> {
        let tags = match self.value("envoy_stats_tags") {
            Value::Array(tags) => tags.iter().map(|tag| scalar("envoy_stats_tags", tag)).collect::<Result<_>>()?,
            _ => Vec::from_iter(self.key("envoy_stats_tags")?),
        };
        let own_stats = self.json("envoy_stats_config_json")?.pop();
        let mut parts = Parts {
            clusters: self.json("envoy_extra_static_clusters_json")?,
            listeners: self.json("envoy_extra_static_listeners_json")?,
            stats_config: own_stats
                .unwrap_or_else(|| stats::config(&self.proxy, &tags, self.flags.omit_deprecated_tags)),
            flush_interval: self.key("envoy_stats_flush_interval")?,
            tracing: self.json("envoy_tracing_json")?.pop(),
            ..Parts::default()
        };
        for (key, name, message) in [
            ("envoy_statsd_url", "envoy.stat_sinks.statsd", "StatsdSink"),
            ("envoy_dogstatsd_url", "envoy.stat_sinks.dog_statsd", "DogStatsdSink"),
        ] {
            parts.sinks.extend(self.key(key)?.map(|url| stats::sink(name, message, &url)).transpose()?);
        }
        parts.sinks.extend(self.json("envoy_extra_stats_sinks_json")?);

        if let Some(address) = self.key("envoy_prometheus_bind_addr")? {
            let backend_port = given(&self.flags.prometheus_backend_port).map(str::parse).transpose();
            let exposed = Exposed {
                name: "envoy_prometheus_metrics",
                address: split_host_port(&address).context("envoy_prometheus_bind_addr")?,
                matcher: json!({"path": self.flags.prometheus_scrape_path}),
                admin_path: "/stats/prometheus",
                backend_port: backend_port.context("-prometheus-backend-port is not a port")?,
            };
            self.expose(&mut parts, &exposed);
        }
        if let Some(address) = self.key("envoy_stats_bind_addr")? {
            let address = split_host_port(&address).context("envoy_stats_bind_addr")?;
            let matcher = json!({"prefix": "/stats"});
            self.expose(
                &mut parts,
                &Exposed { name: "envoy_metrics", address, matcher, admin_path: "/stats", backend_port: None },
            );
        }
        if let Some((host, port)) = &self.ready_address {
            let (address, matcher) = ((host.as_str(), *port), json!({"path": "/ready"}));
            self.expose(
                &mut parts,
                &Exposed { name: "envoy_ready", address, matcher, admin_path: "/ready", backend_port: None },
            );
        }
        if let Some(folder) = self.key("envoy_telemetry_collector_bind_socket_dir")? {
            self.add_collector(&mut parts, &folder);
        }
        Ok(parts)
    }

    fn expose(&self, parts: &mut Parts, exposed: &Exposed<'_>) {
        let cluster = if exposed.backend_port.is_some() { "prometheus_backend" } else { "self_admin" };
        if !parts.clusters.iter().any(|other| other["name"] == cluster) {
            let address = socket_address(&self.admin.0.to_string(), exposed.backend_port.unwrap_or(self.admin.1));
            parts.clusters.push(static_cluster(cluster, Some("5s"), None, "http_protocol_options", address));
        }
        let routes = json!([
            {"match": exposed.matcher, "route": {"cluster": cluster, "prefix_rewrite": exposed.admin_path}},
            {"match": {"prefix": "/"}, "direct_response": {"status": 404}},
        ]);
        let manager = json!({
            "@type": type_url("extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"),
            "stat_prefix": exposed.name,
            "codec_type": "HTTP1",
            "route_config": {"name": "self_admin_route", "virtual_hosts": [{"name": "self_admin", "domains": ["*"], "routes": routes}]},
            "http_filters": [
                {"name": "envoy.filters.http.router", "typedConfig": {"@type": type_url("extensions.filters.http.router.v3.Router")}},
            ],
        });
        let mut chain =
            json!({"filters": [{"name": "envoy.filters.network.http_connection_manager", "typedConfig": manager}]});
        if let Some(certificate) = given(&self.flags.prometheus_cert_file) {
            chain["transportSocket"] = json!({"name": "tls", "typedConfig": {
                "@type": type_url("extensions.transport_sockets.tls.v3.DownstreamTlsContext"),
                "commonTlsContext": {
                    "tlsCertificateSdsSecretConfigs": [{"name": "prometheus_cert"}],
                    "validationContextSdsSecretConfig": {"name": "prometheus_validation_context"},
                },
            }});
            let validation = match given(&self.flags.prometheus_ca_path) {
                Some(folder) => json!({"watchedDirectory": {"path": folder}}),
                None => json!({"trustedCa": {"filename": self.flags.prometheus_ca_file}}),
            };
            let pair = json!({"certificateChain": {"filename": certificate}, "privateKey": {"filename": self.flags.prometheus_key_file}});
            parts.secrets = vec![
                json!({"name": "prometheus_cert", "tlsCertificate": pair}),
                json!({"name": "prometheus_validation_context", "validationContext": validation}),
            ];
        }
        let address = socket_address(exposed.address.0, exposed.address.1);
        parts
            .listeners
            .push(json!({"name": format!("{}_listener", exposed.name), "address": address, "filter_chains": [chain]}));
    }

    /// Sends the metrics to a unix socket, on which the xDS service opens an upstream to the telemetry collector.
    fn add_collector(&self, parts: &mut Parts, folder: &str) {
        if parts.sinks.is_empty() {
            parts.flush_interval.get_or_insert_with(|| "60s".to_owned());
        }
        let id = format!("{}_{}", or_default(&self.proxy.namespace), self.proxy.id);
        let name = URL_SAFE_NO_PAD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, id.as_bytes()));
        let socket = pipe(&crate::daily::go_flags::joined(folder, &format!("{name}.sock")));
        parts.clusters.push(static_cluster(COLLECTOR_CLUSTER, None, None, "http2_protocol_options", socket));
        parts.sinks.push(json!({"name": "envoy.stat_sinks.metrics_service", "typed_config": {
            "@type": type_url("config.metrics.v3.MetricsServiceConfig"),
            "transport_api_version": "V3",
            "grpc_service": {"envoy_grpc": {"cluster_name": COLLECTOR_CLUSTER}},
            "emit_tags_as_labels": true,
        }}));
    }

    /// Returns the file of the admin listener's access log.
    pub(super) fn admin_log_path(&self) -> &str {
        Some(&*self.flags.admin_access_log_path).filter(|path| !path.is_empty()).unwrap_or(NO_ACCESS_LOG)
    }

    fn document(&self, parts: Parts) -> Value {
        let file_logger = json!([{"name": "envoy.access_loggers.file", "typed_config": {
            "@type": type_url("extensions.access_loggers.file.v3.FileAccessLog"), "path": self.admin_log_path(),
        }}]);
        let loggers = if self.admin_loggers.is_empty() { file_logger } else { json!(self.admin_loggers) };
        let mut metadata = given(&self.flags.node_name).map_or(json!({}), |node| json!({"node_name": node}));
        metadata["namespace"] = or_default(&self.proxy.namespace).into();
        metadata["partition"] = or_default(&self.proxy.partition).into();
        let clusters: Vec<Value> = std::iter::once(self.agent_cluster()).chain(parts.clusters).collect();
        let mut document = json!({
            "admin": {"access_log": loggers, "address": socket_address(&self.admin.0.to_string(), self.admin.1)},
            "node": {"cluster": self.proxy.cluster, "id": self.proxy.id, "metadata": metadata},
            // Intentions become long regular expressions, which Envoy would reject at its default limit.
            "layered_runtime": {"layers": [{"name": "base", "static_layer": {"re2.max_program_size.error_level": 1_048_576}}]},
            "static_resources": {"clusters": clusters},
        });
        let list = |items: Vec<Value>| (!items.is_empty()).then_some(Value::Array(items));
        for (name, items) in [("listeners", parts.listeners), ("secrets", parts.secrets)] {
            if let Some(items) = list(items) {
                document["static_resources"][name] = items;
            }
        }
        for (name, value) in [
            ("stats_sinks", list(parts.sinks)),
            ("stats_config", Some(parts.stats_config)),
            ("stats_flush_interval", parts.flush_interval.map(Value::String)),
            ("tracing", parts.tracing),
        ] {
            if let Some(value) = value {
                document[name] = value;
            }
        }
        let from_ads = json!({"ads": {}, "initial_fetch_timeout": "0s", "resource_api_version": "V3"});
        document["dynamic_resources"] = json!({
            "lds_config": from_ads,
            "cds_config": from_ads,
            "ads_config": {"api_type": "DELTA_GRPC", "transport_api_version": "V3", "grpc_services": {
                "initial_metadata": [{"key": "x-consul-token", "value": self.token.reveal().to_str_lossy()}],
                "envoy_grpc": {"cluster_name": AGENT_CLUSTER},
            }},
        });
        document
    }

    fn agent_cluster(&self) -> Value {
        let address = match &self.xds.place {
            XdsSocket::Tcp(ip, port) => socket_address(&ip.to_string(), *port),
            XdsSocket::Unix(path) => pipe(path),
        };
        let tls = self.xds.is_tls.then(|| {
            json!({"name": "tls", "typed_config": {
                "@type": type_url("extensions.transport_sockets.tls.v3.UpstreamTlsContext"),
                "common_tls_context": {
                    // As a client, Envoy would offer at most TLS 1.2.
                    "tls_params": {"tls_maximum_protocol_version": "TLSv1_3"},
                    "validation_context": {"trusted_ca": {"inline_string": self.ca}},
                },
            }})
        });
        static_cluster(AGENT_CLUSTER, Some("1s"), tls, "http2_protocol_options", address)
    }
}

/// Converts a value to text as Consul's weak decoding does.
fn scalar(key: &str, value: &Value) -> Result<String> {
    Ok(match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Bool(is_true) => u8::from(*is_true).to_string(),
        Value::Array(_) | Value::Object(_) => bail!("{key} must be a string"),
    })
}

fn static_cluster(name: &str, timeout: Option<&str>, tls: Option<Value>, protocol: &str, address: Value) -> Value {
    const OPTIONS: &str = "extensions.upstreams.http.v3.HttpProtocolOptions";
    let mut cluster = json!({"name": name});
    if let Some(timeout) = timeout {
        cluster["ignore_health_on_host_removal"] = false.into();
        cluster["connect_timeout"] = timeout.into();
    }
    cluster["type"] = "STATIC".into();
    if let Some(tls) = tls {
        cluster["transport_socket"] = tls;
    }
    cluster["typed_extension_protocol_options"][format!("envoy.{OPTIONS}")] =
        json!({"@type": type_url(OPTIONS), "explicit_http_config": {protocol: {}}});
    cluster["loadAssignment"] =
        json!({"clusterName": name, "endpoints": [{"lbEndpoints": [{"endpoint": {"address": address}}]}]});
    cluster
}

pub(super) fn socket_address(host: &str, port: u16) -> Value {
    json!({"socket_address": {"address": host, "port_value": port}})
}

pub(super) fn pipe(path: &str) -> Value {
    json!({"pipe": {"path": path}})
}

pub(super) fn type_url(message: &str) -> String {
    format!("type.googleapis.com/envoy.{message}")
}

/// Returns a namespace or a partition, or `default` if it is empty.
pub(super) fn or_default(name: &str) -> &str {
    if name.is_empty() { "default" } else { name }
}
