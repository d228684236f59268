//! The last filter of a filter chain, which forwards the traffic: a TCP proxy or an HTTP connection manager.
use proconsul_envoy::{
    hcm::{
        HttpConnectionManager, HttpFilter, Rds,
        http_connection_manager::{
            ForwardClientCertDetails, RouteSpecifier, SetCurrentClientCertDetails, Tracing, UpgradeConfig,
        },
        http_filter::ConfigType,
    },
    http_filters::{grpc_http1_bridge, grpc_stats, router},
    listener::Filter,
    pack,
    route::{Route, RouteConfiguration},
    tcp_proxy::{TcpProxy, tcp_proxy::ClusterSpecifier},
    types::Percent,
};
use proconsul_proto::pbpeering::PeeringTrustBundle;
use prost_types::Any;

use super::{
    Context, TranslateError,
    listeners::network_filter,
    rbac::normalize_requests,
    routes::{any_host, route_for_all, to_cluster},
    settings::Protocol,
};

/// Name of the HTTP connection manager among network filters.
pub(crate) const CONNECTION_MANAGER: &str = "envoy.filters.network.http_connection_manager";

/// Description of a forwarding filter. The fields after `routing` apply only to HTTP protocols.
#[derive(Default)]
pub(crate) struct Proxying<'a> {
    /// Chooses between a TCP proxy and an HTTP connection manager.
    pub(crate) protocol: Protocol,
    /// First part of the prefix of the filter's statistics, such as `upstream.`.
    pub(crate) stat_prefix: &'a str,
    /// Second part of that prefix, and the name of the virtual host of a route that the filter contains.
    pub(crate) name: &'a str,
    /// Where the traffic goes.
    pub(crate) routing: Routing,
    /// Name of the route configuration.
    pub(crate) route_name: &'a str,
    /// Whether `envoy_listener_tracing_json` applies.
    pub(crate) is_traced: bool,
    /// Filters that run before the router, such as JWT and RBAC.
    pub(crate) http_filters: Vec<HttpFilter>,
    /// How the client's certificate is passed in `x-forwarded-client-cert`; `None`: the header is removed.
    pub(crate) client_certificate: Option<ForwardClientCertDetails>,
    /// Whether requests are normalized as the `mesh` entry says for incoming requests, so that L7 intentions see one spelling.
    pub(crate) normalizes_requests: bool,
}

/// Where a forwarding filter sends traffic.
#[derive(Default)]
pub(crate) enum Routing {
    /// Where the route configuration named `route_name` says, which Envoy fetches by RDS. Only for HTTP protocols.
    #[default]
    Discovered,
    /// All to this cluster.
    Cluster(String),
    /// By this one route. Only for HTTP protocols.
    Route(Box<Route>),
}

impl Context<'_> {
    /// Builds a TCP proxy or an HTTP connection manager.
    ///
    /// # Errors
    /// The protocol is TCP, and the routing is not [`Routing::Cluster`].
    pub(crate) fn proxy_filter(&self, proxying: Proxying<'_>) -> Result<Filter, TranslateError> {
        match &proxying.routing {
            _ if proxying.protocol.is_http() => {
                Ok(network_filter(CONNECTION_MANAGER, pack(&self.connection_manager(proxying))))
            }
            Routing::Cluster(cluster) => Ok(self.tcp_proxy(proxying.stat_prefix, proxying.name, cluster)),
            Routing::Discovered | Routing::Route(_) => {
                Err(TranslateError::Part("RDS is not compatible with the tcp proxy filter".to_owned()))
            }
        }
    }

    /// A TCP proxy. With an empty `cluster` it closes every connection.
    pub(crate) fn tcp_proxy(&self, stat_prefix: &str, name: &str, cluster: &str) -> Filter {
        let proxy = TcpProxy {
            stat_prefix: full_stat_prefix(stat_prefix, name),
            cluster_specifier: Some(ClusterSpecifier::Cluster(cluster.to_owned())),
            access_log: self.filter_logs.clone(),
            ..Default::default()
        };
        network_filter("envoy.filters.network.tcp_proxy", pack(&proxy))
    }

    fn connection_manager(&self, proxying: Proxying<'_>) -> HttpConnectionManager {
        let Proxying { protocol, name, route_name, client_certificate, .. } = proxying;
        let contained = |route| {
            let virtual_hosts = vec![any_host(name, vec![route])];
            RouteSpecifier::RouteConfig(RouteConfiguration {
                name: route_name.to_owned(),
                virtual_hosts,
                ..Default::default()
            })
        };
        let route_specifier = match proxying.routing {
            Routing::Cluster(cluster) => contained(route_for_all(to_cluster(cluster))),
            Routing::Route(route) => contained(*route),
            Routing::Discovered => RouteSpecifier::Rds(Rds {
                config_source: Some(self.ads_source()),
                route_config_name: route_name.to_owned(),
            }),
        };
        let mut http_filters = if protocol == Protocol::Grpc { grpc_filters() } else { Vec::new() };
        http_filters.extend(proxying.http_filters);
        http_filters.push(http_filter("envoy.filters.http.router", pack(&router::v3::Router::default())));
        // By default only the requests that the application has marked are traced.
        let unsampled = || Tracing { random_sampling: Some(Percent::default()), ..Default::default() };
        let mut manager = HttpConnectionManager {
            stat_prefix: full_stat_prefix(proxying.stat_prefix, name),
            route_specifier: Some(route_specifier),
            http_filters,
            tracing: Some(self.tracing.as_ref().filter(|_| proxying.is_traced).cloned().unwrap_or_else(unsampled)),
            access_log: self.filter_logs.clone(),
            upgrade_configs: vec![UpgradeConfig { upgrade_type: "websocket".to_owned(), ..Default::default() }],
            max_request_headers_kb: self.settings.max_request_headers_kb,
            http2_protocol_options: protocol.is_http2().then(Default::default),
            forward_client_cert_details: client_certificate.unwrap_or_default().into(),
            set_current_client_cert_details: client_certificate.map(|_| whole_certificate()),
            ..Default::default()
        };
        if proxying.normalizes_requests {
            normalize_requests(self.mesh, &mut manager);
        }
        manager
    }

    /// Returns how a service that is exported to `peers` sees its clients' certificates in `x-forwarded-client-cert`; `None`: the `mesh`
    /// entry has the header removed.
    ///
    /// A caller could claim any identity in that header, so it is replaced. An exported service needs what has arrived, because that is
    /// where a mesh gateway names the caller from a peer.
    pub(crate) fn client_certificate_forwarding(
        &self,
        peers: &[PeeringTrustBundle],
    ) -> Option<ForwardClientCertDetails> {
        let is_removed =
            self.mesh.and_then(|mesh| mesh.http.as_ref()).is_some_and(|http| http.sanitize_x_forwarded_client_cert);
        (!is_removed).then_some(match peers {
            [] => ForwardClientCertDetails::SanitizeSet,
            _ => ForwardClientCertDetails::AppendForward,
        })
    }
}

/// An HTTP filter.
pub(crate) fn http_filter(name: &str, config: Any) -> HttpFilter {
    HttpFilter { name: name.to_owned(), config_type: Some(ConfigType::TypedConfig(config)), ..Default::default() }
}

/// Envoy replaces colons in the statistics of clusters but not of filters, and dashboards expect the same spelling in both.
fn full_stat_prefix(prefix: &str, name: &str) -> String {
    format!("{prefix}{}", name.replace(':', "_"))
}

fn grpc_filters() -> Vec<HttpFilter> {
    let all_methods = grpc_stats::v3::filter_config::PerMethodStatSpecifier::StatsForAllMethods(true);
    let stats = grpc_stats::v3::FilterConfig { per_method_stat_specifier: Some(all_methods), ..Default::default() };
    vec![
        http_filter("envoy.filters.http.grpc_stats", pack(&stats)),
        http_filter("envoy.filters.http.grpc_http1_bridge", pack(&grpc_http1_bridge::v3::Config::default())),
    ]
}

fn whole_certificate() -> SetCurrentClientCertDetails {
    SetCurrentClientCertDetails {
        subject: Some(true),
        cert: true,
        chain: true,
        dns: true,
        uri: true,
        ..Default::default()
    }
}
