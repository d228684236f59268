//! Reads a service's discovery chain: the graph of routes, traffic splits and failover targets that Consul's servers compile from the
//! service's config entries.
pub(crate) mod headers; // the header changes of a split or a route
mod routes; // the routes of a router, and the requests that they match

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use proconsul_router::internal::{RouteAction, SplitGroup, SplitHeaders};
use proconsul_types::internal::intention::is_inbound_callout;
use serde::Deserialize;
use serde_json::Value;

use self::routes::{Route, Routes};
use crate::{
    Error,
    agent::{Reply, Request},
    identity::ServiceName,
};

/// The timeout for connecting to an instance, including the TLS handshake, unless the `service-resolver` config entry sets
/// `ConnectTimeout`.
pub(crate) const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
pub(crate) struct Chain {
    #[serde(rename = "Chain")]
    compiled: Value,
}

/// A destination in a discovery chain: the instances of one service, or of a subset of it, in one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) service: ServiceName,
    /// The TLS server name (SNI) that selects this service and subset at a terminating gateway, which is a proxy for services outside the
    /// mesh.
    pub(crate) sni: Arc<str>,
    /// The filter expression that selects the subset's instances. It is empty if there is no filter.
    pub(crate) filter: String,
    /// If true, instances with a health check in the `warning` state are excluded too, and not only critical instances.
    pub(crate) only_passing: bool,
    /// The `ConnectTimeout` of the `service-resolver` config entry, or `None` if it is unset or equals the default.
    pub(crate) connect_timeout: Option<Duration>,
}

/// One weighted branch of a traffic split. A destination without a `service-splitter` config entry has a single branch that gets all calls.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ChainSplit {
    /// The share of the calls, in hundredths of a percent.
    pub(crate) weight: u32,
    /// The branch's primary target, followed by its failover targets in order. Targets in peered clusters are omitted.
    pub(crate) targets: Vec<Target>,
    /// The name of the peered cluster, if this branch of the traffic split sends its calls to one before any failover.
    pub(crate) peer: Option<String>,
    pub(crate) headers: Option<Arc<SplitHeaders>>,
    /// The service's route table, and the number of the route destination whose calls this branch of a traffic split shares. It is `None`
    /// if the service has neither routes nor a request timeout.
    pub(crate) group: Option<SplitGroup>,
}

impl Chain {
    pub(crate) fn request(service: &str) -> Request {
        Request::new("discovery-chain/", service).by_reader("read the config entries of", service)
    }

    pub(crate) fn read(reply: &Reply) -> Result<Self, Error> {
        reply.json()
    }

    /// Returns the name of a configured Envoy extension with which a sidecar proxy could deny inbound calls, if there is one.
    ///
    /// The extension's `Required` flag is ignored, because it only says what happens if the extension cannot be applied.
    pub(crate) fn deciding_extension(&self) -> Option<String> {
        items(&self.compiled["EnvoyExtensions"]).find_map(|extension| {
            let argument = |name: &str| {
                let (_, value) =
                    extension["Arguments"].as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
                value.as_str()
            };
            let is_inbound = |listener| {
                matches!(argument("ProxyType"), None | Some("" | "connect-proxy"))
                    && argument(listener) != Some("outbound")
            };
            let name = extension["Name"].as_str()?;
            let decides = match name {
                "builtin/wasm" => is_inbound("ListenerType"),
                // Assume that any inbound Lua script can deny calls. A script may load other files, so its text does not show whether it
                // can.
                "builtin/lua" => is_inbound("Listener"),
                _ => is_inbound_callout(name.as_bytes(), "connect-proxy", argument),
            };
            decides.then(|| name.to_owned())
        })
    }

    /// Returns the branches of all traffic splits that can receive calls. If the service has routes, the branches are grouped by route
    /// destination, and routes with the same destination share a group.
    pub(crate) fn splits(&self) -> Result<Vec<ChainSplit>, Error> {
        let start = self.node(&self.compiled["StartNode"]);
        let (mut routes, mut destinations) = (Vec::new(), Vec::<&Value>::new());
        for route in items(&start["Routes"]) {
            let group = destinations.iter().position(|name| **name == route["NextNode"]).unwrap_or(destinations.len());
            destinations.extend((group == destinations.len()).then_some(&route["NextNode"]));
            routes.push(Route::read(&route["Definition"], group)?);
            // Routes after a catch-all route are unreachable. Consul's servers append a catch-all route even if the operator has already
            // written one.
            if routes.last().is_some_and(|route| route.matches_everything) {
                break;
            }
        }
        // As in a sidecar proxy, the `service-resolver`'s request timeout applies only if the service has no `service-router` or
        // `service-splitter` in front of that resolver.
        let fallback = match (routes.last(), duration(&start["Resolver"]["RequestTimeout"])) {
            (Some(last), _) => Arc::clone(&last.destination),
            (None, None) => return self.splits_at(start),
            (None, request_timeout) => {
                destinations.push(&self.compiled["StartNode"]);
                Arc::new(RouteAction { request_timeout, ..RouteAction::default() })
            }
        };
        let table = Arc::new(Routes { routes, fallback });
        let mut splits = Vec::new();
        for (number, name) in destinations.into_iter().enumerate() {
            let in_group = |split| ChainSplit { group: Some(SplitGroup { number, table: table.clone() }), ..split };
            splits.extend(self.splits_at(self.node(name))?.into_iter().map(in_group));
        }
        Ok(splits)
    }

    fn node(&self, name: &Value) -> &Value {
        &self.compiled["Nodes"][text(name)]
    }

    /// Returns the weighted branches of the chain node `start`: one for each split with a nonzero weight if it is a splitter node, or a
    /// single branch if it is a resolver node.
    ///
    /// The servers have already followed redirects and default subsets, and have flattened nested splitters.
    fn splits_at(&self, start: &Value) -> Result<Vec<ChainSplit>, Error> {
        if start["Type"] != "splitter" {
            return Ok(vec![self.split_at(start)?]);
        }
        let weight_of = |split: &Value| (split["Weight"].as_f64().unwrap_or(0.0) * 100.0).round() as u32;
        let read = |split: &Value| {
            let (headers, _) = headers::read(&split["Definition"]);
            let headers = (headers != SplitHeaders::default()).then(|| Arc::new(headers));
            Ok(ChainSplit { weight: weight_of(split), headers, ..self.split_at(self.node(&split["NextNode"]))? })
        };
        items(&start["Splits"]).filter(|split| weight_of(split) > 0).map(read).collect()
    }

    /// Converts a resolver node of the discovery chain to a traffic split that sends 100% of the calls to its primary and failover targets.
    fn split_at(&self, node: &Value) -> Result<ChainSplit, Error> {
        let resolver = &node["Resolver"];
        let ids = [&resolver["Target"]].into_iter().chain(items(&resolver["Failover"]["Targets"]));
        let targets =
            ids.map(|id| &self.compiled["Targets"][text(id)]).filter(|target| text(&target["Peer"]).is_empty());
        let read = |target: &Value| {
            let name =
                target["Service"].as_str().ok_or_else(|| Error::Response("a discovery chain lacks a target".into()))?;
            Ok(Target {
                service: ServiceName { name: name.to_owned(), datacenter: text(&target["Datacenter"]).to_owned() },
                sni: text(&target["SNI"]).into(),
                filter: text(&target["Subset"]["Filter"]).to_owned(),
                only_passing: target["Subset"]["OnlyPassing"] == true,
                connect_timeout: duration(&resolver["ConnectTimeout"]).filter(|it| *it != DEFAULT_CONNECT_TIMEOUT),
            })
        };
        let peer = text(&self.compiled["Targets"][text(&resolver["Target"])]["Peer"]);
        Ok(ChainSplit {
            weight: 10_000,
            targets: targets.map(read).collect::<Result<_, Error>>()?,
            peer: (!peer.is_empty()).then(|| peer.to_owned()),
            headers: None,
            group: None,
        })
    }

    /// Returns true if a sidecar would speak HTTP/2 to the service.
    pub(crate) fn is_http2(&self) -> bool {
        matches!(text(&self.compiled["Protocol"]), "http2" | "grpc")
    }

    /// Returns the names of the settings in this discovery chain that an Envoy sidecar would apply, but this crate's clients ignore.
    pub(crate) fn ignored_by_clients(&self) -> BTreeSet<String> {
        crate::ignored::in_chain(&self.compiled)
    }
}

/// Parses a timeout, which the agent writes as a number of nanoseconds or as a Go duration such as `1m0.5s`. Returns `None` unless it is
/// valid and positive.
fn duration(value: &Value) -> Option<Duration> {
    const UNITS: [(&str, f64); 6] = [("ns", 1e-9), ("µs", 1e-6), ("ms", 1e-3), ("s", 1.0), ("m", 60.0), ("h", 3600.0)];
    let (mut sum, mut rest) = (Duration::from_nanos(value.as_u64().unwrap_or(0)), text(value));
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (unit, seconds) = UNITS.into_iter().find(|(unit, _)| tail.starts_with(unit))?;
        sum = sum.saturating_add(Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()?);
        rest = &tail[unit.len()..];
    }
    (!sum.is_zero()).then_some(sum)
}

pub(crate) fn items(list: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
