//! Follows an upstream's traffic through Envoy's configuration: a filter chain, perhaps a route configuration, and clusters.
//!
//! An explicit upstream has a listener of its own, named `ID:ADDRESS`. The other upstreams of a transparent proxy share the outbound
//! listener, where only the names of a filter's statistics and clusters tell which service it leads to.
use std::{collections::BTreeSet, net::IpAddr};

use serde_json::Value;

use super::envoy::Envoy;
use crate::api::Fields;

pub(super) const OUTBOUND_LISTENER: &str = "outbound_listener";
pub(super) const PUBLIC_LISTENER: &str = "public_listener";

/// An upstream as the command line names it.
pub(super) enum Wanted {
    Service(String),
    Id(String),
    Ip(String),
}

/// The parts of an upstream's ID, such as `db`, `db?dc=east`, `db?peer=shop` or `prepared_query:nearest`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UpstreamId {
    pub(super) name: String,
    pub(super) datacenter: String,
    pub(super) peer: String,
    pub(super) is_query: bool,
}

/// What Envoy has for one upstream.
#[derive(Clone, Default)]
pub(super) struct Path {
    /// `None`: Envoy has no listener or filter chain for the upstream.
    pub(super) filter: Option<Filter>,
    pub(super) id: Option<UpstreamId>,
}

/// A `tcp_proxy` or an `http_connection_manager`.
#[derive(Clone)]
pub(super) struct Filter {
    /// `tcp`, `http` or `http2`, which includes gRPC.
    pub(super) protocol: &'static str,
    pub(super) stat_prefix: String,
    /// Name of the route configuration, if that comes by RDS.
    pub(super) route: Option<String>,
    pub(super) clusters: BTreeSet<String>,
}

impl Wanted {
    pub(super) fn label(&self) -> &str {
        let (Self::Service(text) | Self::Id(text) | Self::Ip(text)) = self;
        text
    }
}

impl UpstreamId {
    fn parse(id: &str) -> Self {
        let (name, query) = id.split_once('?').unwrap_or((id, ""));
        let parameter = |key| query.split('&').find_map(|pair| pair.strip_prefix(key)).unwrap_or_default().to_owned();
        Self {
            name: name.strip_prefix("prepared_query:").unwrap_or(name).to_owned(),
            datacenter: parameter("dc="),
            peer: parameter("peer="),
            is_query: name.starts_with("prepared_query:"),
        }
    }

    pub(super) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }
}

impl Path {
    pub(super) fn find(envoy: &Envoy, wanted: &Wanted) -> Self {
        let explicit = |id: &str| Self {
            filter: envoy.filter_chains(id).into_iter().find_map(|chain| Filter::of(envoy, chain)),
            id: Some(UpstreamId::parse(id)),
        };
        let outbound = || {
            let chains = envoy.filter_chains(OUTBOUND_LISTENER).into_iter();
            chains.filter_map(|chain| Some((chain, Filter::of(envoy, chain)?)))
        };
        let transparent = |filter: Filter| Self { id: filter.upstream(), filter: Some(filter) };
        match wanted {
            Wanted::Id(id) => explicit(id),
            Wanted::Ip(ip) => {
                let is_wanted = |address: &String| address.parse::<IpAddr>().ok() == ip.parse().ok();
                let by_address = outbound().find(|(chain, _)| addresses(chain).iter().any(is_wanted)).map(|it| it.1);
                let label = ip.replace([':', '.'], "-");
                let by_host = || outbound().find_map(|(_, filter)| filter.narrowed(|address, _| address == label));
                by_address.or_else(by_host).map(transparent).unwrap_or_default()
            }
            Wanted::Service(name) => {
                let ids = envoy.listeners().iter().map(|listener| listener_id(listener["name"].text()));
                let own = ids.filter(|id| UpstreamId::parse(id).name == *name).min_by_key(|id| id.len());
                let leads_there = |(_, filter): (&Value, Filter)| {
                    let is_named = filter.upstream().is_some_and(|id| id.name == *name);
                    filter.narrowed(|_, service| service == name).or(is_named.then_some(filter))
                };
                // A service that is dialled directly also has a virtual IP, which is the usual way to it.
                let shared = outbound().filter_map(leads_there).min_by_key(Filter::is_direct).map(transparent);
                own.map(explicit).or(shared).unwrap_or_else(|| explicit(name))
            }
        }
    }

    pub(super) fn clusters(&self) -> impl Iterator<Item = &String> {
        self.filter.iter().flat_map(|filter| &filter.clusters)
    }

    /// The clusters that have endpoints: an aggregate cluster is replaced by its members.
    pub(super) fn leaf_clusters(&self, envoy: &Envoy) -> Vec<String> {
        self.clusters().flat_map(|name| leaves(envoy, name)).collect()
    }
}

impl Filter {
    /// Finds the filter that forwards the traffic of a chain.
    pub(super) fn of(envoy: &Envoy, chain: &Value) -> Option<Self> {
        let mut configs = chain["filters"].items().iter().map(|filter| &filter["typed_config"]);
        let is_type = |config: &Value, name| config["@type"].text().ends_with(name);
        let config =
            configs.find(|config| is_type(config, ".TcpProxy") || is_type(config, ".HttpConnectionManager"))?;
        let route = config["rds"]["route_config_name"].as_str();
        let routes = route.map_or(Some(&config["route_config"]), |name| envoy.route(name)).unwrap_or(&Value::Null);
        let actions = routes["virtual_hosts"].items().iter().flat_map(|host| host["routes"].items());
        let actions = actions.map(|route| &route["route"]).chain([config]);
        let protocol = match is_type(config, ".TcpProxy") {
            true => "tcp",
            false if config["http2_protocol_options"].is_object() => "http2",
            false => "http",
        };
        Some(Self {
            protocol,
            stat_prefix: config["stat_prefix"].text().to_owned(),
            route: route.map(str::to_owned),
            clusters: actions.flat_map(clusters_of).map(str::to_owned).collect(),
        })
    }

    /// Whether it leads to the instance that was dialled, without the discovery chain.
    pub(super) fn is_direct(&self) -> bool {
        self.clusters.iter().any(|name| is_passthrough(name))
    }

    fn upstream(&self) -> Option<UpstreamId> {
        if let Some((_, service)) = self.clusters.iter().find_map(|name| destination(name)) {
            return Some(UpstreamId::named(service));
        }
        if let Some(rest) = self.stat_prefix.strip_prefix("upstream_peered.") {
            let (rest, peer) = rest.rsplit_once('.')?;
            return Some(UpstreamId { peer: peer.to_owned(), ..UpstreamId::named(rest.rsplit_once('.')?.0) });
        }
        let (name, _datacenter) = self.stat_prefix.strip_prefix("upstream.")?.rsplit_once(".default.default.")?;
        Some(UpstreamId::named(name))
    }

    /// Keeps the clusters of the destinations whose address and service fit. HTTP destinations on one port share their filter.
    fn narrowed(&self, fits: impl Fn(&str, &str) -> bool) -> Option<Self> {
        let mut narrowed = self.clone();
        narrowed.clusters.retain(|name| destination(name).is_some_and(|(address, service)| fits(address, service)));
        (!narrowed.clusters.is_empty()).then_some(narrowed)
    }
}

/// The clusters to which a route or a TCP proxy sends traffic. A split with the weight 0 gets none.
fn clusters_of(action: &Value) -> impl Iterator<Item = &str> {
    let weighted = action["weighted_clusters"]["clusters"].items().iter().filter(|it| it["weight"] != 0);
    weighted.filter_map(|it| it["name"].as_str()).chain(action["cluster"].as_str())
}

/// Splits the name of a destination's cluster, `destination.ADDRESS.SERVICE.default.…`. The address has `-` for each `.` and `:`.
fn destination(cluster: &str) -> Option<(&str, &str)> {
    let (address, rest) = cluster.strip_prefix("destination.")?.split_once('.')?;
    Some((address, rest.rsplit_once(".default.")?.0))
}

/// Whether a cluster connects to the address that was dialled, so that it has no endpoints of its own.
pub(super) fn is_passthrough(cluster: &str) -> bool {
    cluster.starts_with("passthrough~")
}

/// The members of an aggregate cluster, or else the cluster itself.
pub(super) fn leaves(envoy: &Envoy, cluster: &str) -> Vec<String> {
    Some(envoy.members(cluster)).filter(|members| !members.is_empty()).unwrap_or_else(|| vec![cluster.to_owned()])
}

/// The IP addresses that a filter chain matches.
pub(super) fn addresses(chain: &Value) -> Vec<String> {
    let ranges = chain["filter_chain_match"]["prefix_ranges"].items().iter();
    ranges.map(|range| range["address_prefix"].text().to_owned()).collect()
}

/// A listener's name without its address.
pub(super) fn listener_id(name: &str) -> &str {
    let start = if name.starts_with("prepared_query:") { "prepared_query:".len() } else { 0 };
    name[start..].find(':').map_or(name, |end| &name[..start + end])
}
