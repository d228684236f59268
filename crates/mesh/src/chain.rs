//! A service's discovery chain, which the servers compile from its config entries.
mod headers; // the header changes of a split

use std::{collections::BTreeSet, sync::Arc};

use proconsul_rpc::SplitHeaders;
use proconsul_types::intention::is_inbound_callout;
use serde::Deserialize;
use serde_json::Value;

use crate::{
    Error,
    agent::{Reply, Request},
    identity::ServiceName,
};

#[derive(Deserialize)]
pub(crate) struct Chain {
    #[serde(rename = "Chain")]
    compiled: Value,
}

/// The instances of one service or subset, in one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) service: ServiceName,
    /// The name by which a terminating gateway knows the service and its subset.
    pub(crate) sni: Arc<str>,
    /// The subset's filter, or empty.
    pub(crate) filter: String,
    /// A warning takes an instance out of the subset.
    pub(crate) only_passing: bool,
}

/// One branch of a splitter, or all calls.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ChainSplit {
    /// The share of the calls, in hundredths of a percent.
    pub(crate) weight: u32,
    /// The target of the branch's resolver, followed by its failover targets. Targets in peers are left out.
    pub(crate) targets: Vec<Target>,
    /// The peer that has the resolver's own target.
    pub(crate) peer: Option<String>,
    pub(crate) headers: Option<Arc<SplitHeaders>>,
}

impl Chain {
    pub(crate) fn request(service: &str) -> Request {
        Request::new("discovery-chain/", service).by_reader("read the config entries of", service)
    }

    pub(crate) fn read(reply: &Reply) -> Result<Self, Error> {
        reply.json()
    }

    /// Returns the name of an Envoy extension by which a sidecar could keep callers out. `Required` plays no part: it only says what
    /// happens if the extension cannot be applied.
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
                // A script may load other files, so its text does not show whether it can stop a request.
                "builtin/lua" => is_inbound("Listener"),
                _ => is_inbound_callout(name.as_bytes(), "connect-proxy", argument),
            };
            decides.then(|| name.to_owned())
        })
    }

    /// Returns the branches that get calls. Of a router it takes the last route, which the servers add for the requests that match no
    /// other.
    ///
    /// The servers have already followed redirects and default subsets, and have flattened nested splitters.
    pub(crate) fn splits(&self) -> Result<Vec<ChainSplit>, Error> {
        let node = |name: &Value| &self.compiled["Nodes"][text(name)];
        let start = node(&self.compiled["StartNode"]);
        let start = items(&start["Routes"]).next_back().map_or(start, |route| node(&route["NextNode"]));
        if start["Type"] != "splitter" {
            return Ok(vec![self.split_at(start)?]);
        }
        let weight_of = |split: &Value| (split["Weight"].as_f64().unwrap_or(0.0) * 100.0).round() as u32;
        let read = |split: &Value| {
            let (headers, _) = headers::read(&split["Definition"]);
            let headers = (headers != SplitHeaders::default()).then(|| Arc::new(headers));
            Ok(ChainSplit { weight: weight_of(split), headers, ..self.split_at(node(&split["NextNode"]))? })
        };
        items(&start["Splits"]).filter(|split| weight_of(split) > 0).map(read).collect()
    }

    /// Returns a split that gives all calls to the resolver in `node`.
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
            })
        };
        let peer = text(&self.compiled["Targets"][text(&resolver["Target"])]["Peer"]);
        Ok(ChainSplit {
            weight: 10_000,
            targets: targets.map(read).collect::<Result<_, Error>>()?,
            peer: (!peer.is_empty()).then(|| peer.to_owned()),
            headers: None,
        })
    }

    /// Returns true if a sidecar would speak HTTP/2 to the service.
    pub(crate) fn is_http2(&self) -> bool {
        matches!(text(&self.compiled["Protocol"]), "http2" | "grpc")
    }

    /// Returns the kinds of settings that a sidecar follows, and a client of this crate does not.
    pub(crate) fn ignored_by_clients(&self) -> BTreeSet<&'static str> {
        let all = |field: &str| self.compiled[field].as_object().into_iter().flat_map(|map| map.values());
        let has_gateway = |target: &Value| matches!(text(&target["MeshGateway"]["Mode"]), "local" | "remote");
        let mut splits = all("Nodes").flat_map(|node| items(&node["Splits"]));
        let found = [
            ("header change with a variable", splits.any(|split| !headers::read(&split["Definition"]).1)),
            ("service-router", all("Nodes").any(|node| node["Type"] == "router")),
            ("mesh gateway", all("Targets").any(has_gateway)),
            ("peer", all("Targets").any(|target| !text(&target["Peer"]).is_empty())),
        ];
        found.into_iter().filter_map(|(kind, is_found)| is_found.then_some(kind)).collect()
    }
}

fn items(list: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
