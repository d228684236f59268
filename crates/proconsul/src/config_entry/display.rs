//! Entries and intentions as JSON, the way Consul's commands print them: most empty fields are left out.
use anyhow::{Result, bail};
use proconsul_go_json::ClientRules;
use proconsul_msgpack::{Shape, Shaped, to_vec};
use proconsul_structs::config_entry::ConfigEntry;
use serde::Serialize;
use serde_json::Value;

const RULES: ClientRules = ClientRules {
    kept: KEPT,
    leading: LEADING,
    hidden: &[("*", "Hash"), ("ProxyDefaults", "Protocol"), ("IngressService", "Meta")],
    as_text: &[("ServiceResolver ServiceRouteDestination", "ConnectTimeout RequestTimeout IdleTimeout")],
};

const KEPT: &[(&str, &str)] = &[
    ("Condition EnvoyExtension ResourceReference Status TcpService TransparentProxyMeshConfig UpstreamLimits", "*"),
    ("HttpFilters HttpHeaderFilter HttpResponseFilters RetryFilter TimeoutFilter UrlRewrite", "*"),
    ("HttpHeaderMatch HttpMatch HttpPathMatch HttpQueryMatch HttpRouteRule HttpService", "*"),
    ("HttpRoute TcpRoute", "Parents Rules Hostnames Services"),
    ("ApiGatewayListener", "Hostname"),
    ("ApiGatewayTlsConfiguration", "Certificates"),
    ("ExposePath", "ParsedFromCheck"),
    ("ExtAuthz GatewayTlsConfig", "Enabled"),
    ("IngressGateway", "Listeners"),
    ("IngressListener", "Port"),
    ("IngressService", "Hosts"),
    ("IngressServiceConfig", "MaxConnections MaxPendingRequests MaxConcurrentRequests"),
    ("MeshHttpConfig", "SanitizeXForwardedClientCert"),
    ("PassiveHealthCheck", "MaxFailures"),
    ("ServiceSplit", "Weight"),
];

const LEADING: &[(&str, &str)] = &[
    ("ApiGateway", "Kind Name Meta"),
    ("HttpRoute", "Kind Name Parents Rules Hostnames Meta CreateIndex ModifyIndex"),
    ("IngressGateway", "Kind Name TLS Listeners Meta"),
    ("IngressListener", "Port Protocol Services"),
    ("LinkedService", "DisableAutoHostRewrite"),
    ("ProxyDefaults", "Kind Name Mode TransparentProxy MutualTLSMode"),
    ("ServiceResolver", "ConnectTimeout RequestTimeout"),
    (
        "ServiceRouteDestination",
        "RequestTimeout IdleTimeout Service ServiceSubset Namespace Partition PrefixRewrite NumRetries \
         RetryOnConnectFailure RetryOnStatusCodes",
    ),
    ("SourceIntention", "Name Peer Action Permissions Precedence Type Description"),
];

pub(super) fn entry(entry: &ConfigEntry) -> Result<Value> {
    let kind = entry.kind().to_string();
    let arm = if let Shape::OneOf(kinds) = ConfigEntry::shape() { kinds.arm(&kind) } else { None };
    let Some(arm) = arm else { bail!("invalid config entry kind: {kind}") };
    let mut json = RULES.json(arm.shape, &to_vec(entry)?)?;
    if let Some(fields) = json.as_object_mut().filter(|fields| !fields.contains_key("Kind")) {
        fields.shift_insert(0, "Kind".to_owned(), kind.into());
    }
    Ok(json)
}

/// Converts intentions, or a part of an entry.
pub(crate) fn part<T: Shaped + Serialize>(part: &T) -> Result<Value> {
    Ok(RULES.json(T::shape, &to_vec(part)?)?)
}
