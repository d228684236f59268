//! Finds the config entries from which a resource is made, for `proconsul explain proxy`.
//!
//! Translation does not record its inputs, as that would cost every update. The sources follow from the resource's name and from the
//! discovery chains that the proxy has read, and only entries that exist are listed.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proconsul_backend::{Backend, Origin};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    config_entry::{ConfigEntryKind as Entry, ConfigEntryListAllRequest},
    discovery_chain::{CompiledDiscoveryChain, DiscoveryGraphNodeType},
    methods::config_entry::ListAll,
    query::QueryOptions,
    service::ServiceKind,
};
use tokio::time::timeout;

use super::{probe::QueryReport, proxy_watch::Proxy};
use crate::{Resource, ResourceType, translate::secrets};

/// Longest wait for the list of config entries. After that, the report says that they are missing.
const LIST_TIME_MAX: Duration = Duration::from_secs(10);

/// The kinds of entries that are sources.
const KINDS: [Entry; 15] = [
    Entry::ProxyDefaults,
    Entry::Mesh,
    Entry::ServiceDefaults,
    Entry::ServiceRouter,
    Entry::ServiceSplitter,
    Entry::ServiceResolver,
    Entry::ServiceIntentions,
    Entry::JwtProvider,
    Entry::ExportedServices,
    Entry::IngressGateway,
    Entry::TerminatingGateway,
    Entry::ApiGateway,
    Entry::HttpRoute,
    Entry::TcpRoute,
    Entry::FileSystemCertificate,
];

/// What is known about the inputs of one proxy.
pub(super) struct Sources<'a> {
    /// `kind/name` of the entries that the proxy's token may read.
    entries: BTreeSet<String>,
    /// Why the entries could not be listed; `None`: they were.
    pub(super) error: Option<String>,
    service: &'a GoStr,
    kind: &'a ServiceKind,
    queries: &'a [QueryReport],
}

impl<'a> Sources<'a> {
    pub(super) async fn read(
        proxy: &Proxy,
        (service, kind): (&'a GoStr, &'a ServiceKind),
        queries: &'a [QueryReport],
    ) -> Self {
        let request = ConfigEntryListAllRequest {
            kinds: Some(KINDS.to_vec()),
            datacenter: proxy.watcher.environment.datacenter.clone(),
            query_options: QueryOptions { token: proxy.request.token.clone(), allow_stale: true, ..Default::default() },
        };
        let list = proxy.watcher.table.process.backend().call::<ListAll>(Origin::local(), request);
        let (entries, error) = match timeout(LIST_TIME_MAX, list).await {
            Ok(Ok(list)) => (list.entries, None),
            Ok(Err(error)) => (Vec::new(), Some(error.to_string())),
            Err(_) => (Vec::new(), Some(format!("no server answered within {LIST_TIME_MAX:?}"))),
        };
        let entries = entries.iter().map(|entry| format!("{}/{}", entry.kind(), entry.name())).collect();
        Self { entries, error, service, kind, queries }
    }

    /// Returns the sources of a resource: `kind/name` of config entries, `registration`, `instances of SERVICE`, or where
    /// certificates come from.
    pub(super) fn of(&self, resource: &Resource) -> Vec<String> {
        let (name, mut entries, mut others) = (resource.name(), BTreeSet::new(), Vec::new());
        let mut add = |kind: Entry, name: &dyn std::fmt::Display| entries.extend([format!("{kind}/{name}")]);
        match resource.kind() {
            ResourceType::Secret => match name.split_once('/').unwrap_or((name, "")) {
                (secrets::LEAF, _) | (secrets::ROOTS, "") => others.push("certificate authority".to_owned()),
                (secrets::ROOTS, _) => others.push("trust bundles of peers".to_owned()),
                _ => add(Entry::FileSystemCertificate, &name),
            },
            ResourceType::Cluster | ResourceType::Endpoints => {
                let service = service_of_cluster(name);
                if let Some(service) = service {
                    add(Entry::ServiceResolver, &service);
                }
                if resource.kind() == ResourceType::Endpoints {
                    others.push(
                        service
                            .map_or("instances of gateways or servers".to_owned(), |it| format!("instances of {it}")),
                    );
                } else {
                    match service {
                        Some(service) => add(Entry::ServiceDefaults, &service),
                        None => others.push("registration".to_owned()),
                    }
                    self.add_own(&mut add);
                }
            }
            ResourceType::Listener | ResourceType::Route => {
                let is_listener = resource.kind() == ResourceType::Listener;
                let upstream = name.split([':', '?']).next().unwrap_or(name);
                let has_all_chains = self.kind.is_gateway() || upstream == "outbound_listener";
                let chains = self.queries.iter().filter_map(QueryReport::chain);
                chains
                    .filter(|chain| has_all_chains || chain.service_name == upstream)
                    .for_each(|it| add_chain(it, &mut add));
                if is_listener || self.kind.is_gateway() {
                    others.push("registration".to_owned());
                    self.add_own(&mut add);
                }
                if is_listener && (upstream == "public_listener" || *self.kind == ServiceKind::TerminatingGateway) {
                    for service in self.subjects("Intention.Match") {
                        add(Entry::ServiceIntentions, service);
                        add(Entry::ServiceIntentions, &"*");
                    }
                    let providers = self.entries.iter().filter_map(|entry| entry.strip_prefix("jwt-provider/"));
                    let is_used = |provider: &&str| contains(resource.message(), &format!("jwt_payload_{provider}"));
                    providers.filter(is_used).for_each(|provider| add(Entry::JwtProvider, &provider));
                }
            }
            _ => {}
        }
        others.extend(entries.intersection(&self.entries).cloned());
        others
    }

    /// Adds the entries that apply to the proxy as a whole.
    fn add_own(&self, add: &mut dyn FnMut(Entry, &dyn std::fmt::Display)) {
        add(Entry::ProxyDefaults, &"global");
        add(Entry::Mesh, &"mesh");
        add(Entry::ServiceDefaults, self.service);
        match self.kind {
            ServiceKind::IngressGateway => add(Entry::IngressGateway, self.service),
            ServiceKind::TerminatingGateway => add(Entry::TerminatingGateway, self.service),
            ServiceKind::MeshGateway => add(Entry::ExportedServices, &"default"),
            ServiceKind::ApiGateway => {
                add(Entry::ApiGateway, self.service);
                for subject in self.subjects("ConfigEntry.Get").filter_map(GoStr::to_str) {
                    match subject.split_once('/') {
                        Some(("http-route", name)) => add(Entry::HttpRoute, &name),
                        Some(("tcp-route", name)) => add(Entry::TcpRoute, &name),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    fn subjects(&self, method: &'static str) -> impl Iterator<Item = &GoStr> {
        self.queries.iter().filter(move |query| query.key.method == method).map(|query| &query.key.subject)
    }
}

fn add_chain(chain: &CompiledDiscoveryChain, add: &mut dyn FnMut(Entry, &dyn std::fmt::Display)) {
    add(Entry::ServiceDefaults, &chain.service_name);
    add(Entry::ServiceResolver, &chain.service_name);
    for node in chain.nodes.iter().flat_map(BTreeMap::values) {
        // The name of a router or a splitter is `SERVICE.NAMESPACE.PARTITION`.
        let name = node.name.to_str_lossy();
        let service = name.strip_suffix(".default.default").unwrap_or(&name);
        match node.node_type {
            DiscoveryGraphNodeType::Router => add(Entry::ServiceRouter, &service),
            DiscoveryGraphNodeType::Splitter => add(Entry::ServiceSplitter, &service),
            _ => {}
        }
    }
    chain.targets.iter().flat_map(BTreeMap::values).for_each(|target| add(Entry::ServiceResolver, &target.service));
}

/// Returns the service in the name of a cluster, which is `[PREFIX~][SUBSET.]SERVICE.default.…`; `None`: the name has another form.
fn service_of_cluster(name: &str) -> Option<&str> {
    name.split_once(".default.")?.0.rsplit(['~', '.']).next()
}

fn contains(message: &[u8], text: &str) -> bool {
    message.windows(text.len()).any(|window| window == text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_is_read_from_the_name_of_a_cluster() {
        let cases = [
            ("db.default.dc1.internal.a.consul", Some("db")),
            ("failover-target~1~v2.db.default.dc1.internal.a.consul", Some("db")),
            ("f8f8f8f8~db.default.east.external.b.consul", Some("db")),
            ("dc2.internal.a.consul", None),
            ("local_app", None),
        ];
        for (name, service) in cases {
            assert_eq!(service_of_cluster(name), service, "{name}");
        }
    }
}
