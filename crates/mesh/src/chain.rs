//! A service's discovery chain, which shows the config entries that only a proxy can follow.
use std::collections::BTreeSet;

use proconsul_types::intention::is_inbound_callout;
use serde::Deserialize;
use serde_json::Value;

use crate::agent::{Reply, Request, Watch};

#[derive(Deserialize)]
pub(crate) struct Chain {
    #[serde(rename = "Chain")]
    compiled: Value,
}

impl Chain {
    pub(crate) fn request(service: &str) -> Request {
        Request::new("discovery-chain/", service).by_reader("read the config entries of", service)
    }

    /// Returns the name of a required Envoy extension by which another service decides on inbound calls.
    pub(crate) fn required_callout(&self) -> Option<String> {
        let extensions = self.compiled["EnvoyExtensions"].as_array()?;
        extensions.iter().filter(|extension| extension["Required"] == true).find_map(|extension| {
            let argument = |name: &str| {
                let (_, value) =
                    extension["Arguments"].as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
                value.as_str()
            };
            let name = extension["Name"].as_str()?;
            is_inbound_callout(name.as_bytes(), "connect-proxy", argument).then(|| name.to_owned())
        })
    }

    /// Returns the kinds of settings by which a sidecar would choose other instances than a client of this crate.
    fn ignored_by_clients(&self) -> BTreeSet<&'static str> {
        let all = |field: &str| self.compiled[field].as_object().into_iter().flat_map(|map| map.values());
        let is_redirected = all("Targets").any(|target| target["Service"] != self.compiled["ServiceName"]);
        let routes = all("Nodes").any(|node| node["Type"] == "router");
        let splits = all("Nodes").any(|node| node["Type"] == "splitter");
        let resolves = all("Nodes").any(|node| node["Type"] == "resolver" && node["Resolver"]["Default"] != true);
        let has_gateway = |target: &Value| matches!(target["MeshGateway"]["Mode"].as_str(), Some("local" | "remote"));
        let found = [
            ("service-router", routes),
            ("service-splitter", splits),
            ("service-resolver", resolves || (is_redirected && !routes && !splits)),
            ("mesh gateway", all("Targets").any(has_gateway)),
            ("peer", all("Targets").any(|target| target["Peer"].as_str().is_some_and(|peer| !peer.is_empty()))),
        ];
        found.into_iter().filter_map(|(kind, is_found)| is_found.then_some(kind)).collect()
    }
}

/// Warns when a service gets config entries that its client ignores.
pub(crate) struct RoutingWarnings {
    watch: Watch,
    service: String,
    reported: BTreeSet<&'static str>,
}

impl RoutingWarnings {
    /// Warns of the present entries. A chain that cannot be read does not keep a client from working.
    pub(crate) async fn start(watch: Watch, service: String) -> Self {
        let mut warnings = Self { watch, service, reported: BTreeSet::new() };
        match warnings.watch.query().await.and_then(|reply| reply.json()) {
            Ok(chain) => warnings.report(&chain),
            Err(error) => warnings.watch.retry(&error),
        }
        warnings
    }

    /// Warns of later entries, and never returns.
    pub(crate) async fn follow(mut self) {
        loop {
            let chain = self.watch.next(Reply::json).await;
            self.report(&chain);
        }
    }

    fn report(&mut self, chain: &Chain) {
        let ignored = chain.ignored_by_clients();
        if !ignored.is_subset(&self.reported) {
            tracing::warn!(
                service = self.service,
                ?ignored,
                "this client ignores the service's routing, and calls its instances directly: use a sidecar to follow it"
            );
        }
        self.reported = ignored;
    }
}
