//! The catalog as the DNS responder sees it: every lookup is a call of a [`Backend`].
//!
//! The responder is a plain function that cannot wait. Most lookups are stale reads of this datacenter, which a server's backend finishes
//! in the first poll. A lookup that has to wait, such as a lookup in another datacenter, fails in that run. Its call is awaited, and the
//! responder runs again and finds the result.
use std::{any::Any, cell::Cell, collections::HashMap, net::Ipv4Addr, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_backend::{Backend, CallError, Callable, ErrorKind, Origin};
use proconsul_budget::{TURN, move_to_pool, spend, within};
use proconsul_structs::{
    HasQueryMeta, HasQueryOptions, Shared,
    catalog::{HealthFilterType, NodeSpecificRequest, ServiceSpecificRequest},
    config_entry::{ConfigEntry, ConfigEntryKind, ConfigEntryQuery},
    health::CheckServiceNode,
    methods::{catalog, config_entry, health, prepared_query},
    node::Node,
    prepared_query::{PreparedQueryExecuteRequest, PreparedQueryExecuteResponse},
    query::{DcSpecificRequest, QueryOptions, QuerySource},
    service::{ServiceKind, ServiceNode},
};
use proconsul_types::internal::metric;

use super::{Client, answerer::Configured, shares::Destination, waiting::waits_for, wan};
use crate::{Catalog, ExternalRecord, LookupError, NodeLookup, QueryLookup, ServiceLookup};

/// Maximum number of lookups that one response waits for: one for the queried name, and one for each CNAME target.
const DEFERRED_MAX: usize = 16;

/// Maximum number of API gateways, by name, in the response for one service. Each takes a lookup.
const API_GATEWAYS_MAX: usize = 8;

/// Age of the data above which a lookup counts in `dns.stale_queries`.
const STALE_AGE: Duration = Duration::from_secs(5);

/// Without `use_cache`: how old a reply may be when the servers stop responding, to be repeated while they stay silent.
const FALLBACK_AGE_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Hash)]
enum Lookup {
    Service(ServiceLookup),
    Node(NodeLookup),
    Query(QueryLookup),
    VirtualIp {
        service: String,
        peer: String,
    },
    /// The `bound-api-gateway` entries of a datacenter.
    BoundGateways(String),
    Nodes,
    InstancesAt(String),
    External(String),
}

impl Lookup {
    /// Returns what the lookup waits for; `None` for recursors, each of which charges the query when its turn comes.
    fn destination(&self, local: &str) -> Option<Destination> {
        let (datacenter, peer) = match self {
            Self::Service(ServiceLookup { datacenter, peer, .. }) | Self::Node(NodeLookup { datacenter, peer, .. }) => {
                (datacenter.as_str(), peer.as_str())
            }
            Self::Query(QueryLookup { datacenter, query, .. }) => {
                return Some(Destination::PreparedQuery(format!("{query}.{datacenter}").into()));
            }
            Self::VirtualIp { peer, .. } => (local, peer.as_str()),
            Self::BoundGateways(datacenter) => (datacenter.as_str(), ""),
            Self::Nodes | Self::InstancesAt(_) => (local, ""),
            Self::External(_) => return None,
        };
        Some(match peer {
            "" if datacenter == local => Destination::Local,
            "" => Destination::Datacenter(datacenter.into()),
            _ => Destination::Peer(peer.into()),
        })
    }
}

/// Reply of the method that a lookup calls.
type AnyReply = Result<Box<dyn Any + Send>, CallError>;

/// Lookups for one DNS query.
pub(super) struct Lookups<'a, B> {
    backend: &'a B,
    configured: &'a Configured,
    /// The node that received the query.
    agent: &'a QuerySource,
    client: &'a Client,
    /// Results of the lookups that had to wait.
    awaited: HashMap<Lookup, AnyReply>,
    /// The first lookup of the responder's last run that has to wait.
    pending: Cell<Option<(Lookup, BoxFuture<'a, AnyReply>)>>,
}

impl<'a, B: Backend> Lookups<'a, B> {
    pub(super) fn new(backend: &'a B, configured: &'a Configured, agent: &'a QuerySource, client: &'a Client) -> Self {
        Self { backend, configured, agent, client, awaited: HashMap::new(), pending: Cell::new(None) }
    }

    /// Runs the responder until none of its lookups has to wait, and returns its last response.
    pub(super) async fn complete<T>(mut self, respond: impl Fn(&Self) -> T) -> T {
        loop {
            let response = match within(TURN, || respond(&self)) {
                Some(response) => response,
                None => {
                    move_to_pool().await;
                    respond(&self)
                }
            };
            let Some((lookup, call)) = self.pending.take().filter(|_| self.awaited.len() < DEFERRED_MAX) else {
                return response;
            };
            drop(response);
            if let Some(destination) = lookup.destination(&self.configured.answers.datacenter) {
                waits_for(destination);
            }
            self.awaited.insert(lookup, call.await);
        }
    }

    /// Returns the result of a lookup, or `None` if it has to wait. `start` is called at most once for a lookup that waits.
    fn result_of<T: Clone + Send + 'static>(
        &self,
        lookup: Lookup,
        start: impl FnOnce() -> BoxFuture<'a, Result<T, CallError>>,
    ) -> Option<Result<T, CallError>> {
        if let Some(result) = self.awaited.get(&lookup) {
            return result.as_ref().map(|reply| reply.downcast_ref().cloned()).map_err(Clone::clone).transpose();
        }
        if let Some(earlier) = self.pending.take() {
            self.pending.set(Some(earlier));
            return None;
        }
        let mut call = start();
        // A prepared query shuffles its instances, so its result is always recorded: every run of the responder must see the same order.
        if !matches!(lookup, Lookup::Query(_))
            && let Some(result) = (&mut call).now_or_never()
        {
            return Some(result);
        }
        self.pending.set(Some((lookup, async { Ok(Box::new(call.await?) as _) }.boxed())));
        None
    }

    /// Calls a method. A reply that is older than the settings allow is fetched again, from the leader.
    fn call<M>(&self, lookup: Lookup, mut request: M::Request) -> Option<Result<M::Reply, CallError>>
    where
        M: Callable<Request: HasQueryOptions, Reply: Clone + HasQueryMeta>,
    {
        let (backend, origin, staleness_max) = (self.backend, self.origin(), self.configured.listener.staleness_max());
        let call = async move {
            let reply = backend.call::<M>(origin, request.clone()).await?;
            let age = Duration::from_nanos(reply.meta().last_contact.0.try_into().unwrap_or(0));
            if staleness_max.is_some_and(|max| age > max) {
                request.options_mut().allow_stale = false;
                return Box::pin(backend.call::<M>(origin, request)).await;
            }
            if age > STALE_AGE {
                metrics::counter!(metric::DNS_STALE_QUERIES.name).increment(1);
            }
            Ok(reply)
        };
        self.result_of(lookup, || call.boxed())
    }

    fn read<M>(&self, lookup: Lookup, request: M::Request) -> Result<M::Reply, LookupError>
    where
        M: Callable<Request: HasQueryOptions, Reply: Clone + HasQueryMeta>,
    {
        self.call::<M>(lookup, request).ok_or(LookupError::Failed)?.map_err(|error| lookup_error(&error))
    }

    fn origin(&self) -> Origin {
        self.client.address.map_or_else(Origin::local, Origin::client)
    }

    /// True if addresses in this datacenter are replaced by WAN addresses.
    fn translates(&self, datacenter: &[u8]) -> bool {
        self.configured.listener.translate_wan_addrs
            && !datacenter.is_empty()
            && datacenter != self.configured.answers.datacenter.as_bytes()
    }

    fn options(&self) -> QueryOptions {
        let listener = &self.configured.listener;
        let allow_stale = listener.staleness_max().is_some();
        // Only the agent's cache reads `use_cache`, `max_age` and `stale_if_error`.
        QueryOptions {
            token: self.client.token.clone(),
            allow_stale,
            use_cache: listener.use_cache,
            max_age: if listener.use_cache { listener.cache_max_age } else { FALLBACK_AGE_MAX }.into(),
            stale_if_error: if allow_stale { listener.max_stale } else { Duration::ZERO }.into(),
            ..QueryOptions::default()
        }
    }

    fn service_request(&self) -> ServiceSpecificRequest {
        ServiceSpecificRequest { query_options: self.options(), ..ServiceSpecificRequest::default() }
    }
}

impl<B: Backend> Catalog for Lookups<'_, B> {
    fn instances(&self, lookup: &ServiceLookup) -> Result<Vec<CheckServiceNode>, LookupError> {
        let tags = (!lookup.tag.is_empty()).then(|| vec![lookup.tag.as_str().into()]);
        let request = ServiceSpecificRequest {
            datacenter: lookup.datacenter.as_str().into(),
            peer_name: lookup.peer.as_str().into(),
            service_name: lookup.service.as_str().into(),
            tag_filter: tags.is_some(),
            service_tags: tags,
            health_filter_type: match lookup.only_passing {
                true => HealthFilterType::INCLUDE_ONLY_PASSING,
                false => HealthFilterType::EXCLUDE_CRITICAL,
            },
            connect: lookup.connect,
            ingress: lookup.ingress,
            ..self.service_request()
        };
        let reply = self.read::<health::ServiceNodes>(Lookup::Service(lookup.clone()), request)?;
        let mut instances = reply.nodes.unwrap_or_default();
        spend(instances.len());
        if self.translates(lookup.datacenter.as_bytes()) {
            instances.iter_mut().for_each(wan::translate_instance);
        }
        Ok(instances)
    }

    fn api_gateways(&self, lookup: &ServiceLookup) -> Result<Vec<CheckServiceNode>, LookupError> {
        let request = ConfigEntryQuery {
            kind: ConfigEntryKind::BoundApiGateway,
            datacenter: lookup.datacenter.as_str().into(),
            query_options: self.options(),
            ..ConfigEntryQuery::default()
        };
        let reply = self.read::<config_entry::List>(Lookup::BoundGateways(lookup.datacenter.clone()), request)?;
        let gateways = reply.entries.iter().flatten().filter(|entry| {
            let ConfigEntry::BoundApiGateway(bound) = entry else { return false };
            let mut services = bound.services.iter().flat_map(|services| &services.0);
            spend(bound.services.as_ref().map_or(0, |services| services.0.len()));
            services.any(|(service, _)| service.name.eq_ignore_ascii_case(lookup.service.as_bytes()))
        });
        let mut found = Vec::new();
        for gateway in gateways.take(API_GATEWAYS_MAX) {
            found.extend(self.instances(&ServiceLookup { service: gateway.name().to_string(), ..lookup.clone() })?);
        }
        found.retain(|one| one.service.as_ref().is_some_and(|service| service.kind == ServiceKind::ApiGateway));
        Ok(found)
    }

    fn prepared_query(&self, lookup: &QueryLookup) -> Result<Option<PreparedQueryExecuteResponse>, LookupError> {
        let address = lookup.subnet.or(self.client.address.map(|address| address.ip())).filter(|_| !lookup.is_alias);
        let ip = address.map(|address| address.to_canonical().to_string()).unwrap_or_default().into();
        let request = PreparedQueryExecuteRequest {
            datacenter: lookup.datacenter.as_str().into(),
            query_id_or_name: lookup.query.as_str().into(),
            source: QuerySource { ip, ..QuerySource::default() },
            agent: self.agent.clone(),
            query_options: self.options(),
            ..PreparedQueryExecuteRequest::default()
        };
        match self.call::<prepared_query::Execute>(Lookup::Query(lookup.clone()), request).ok_or(LookupError::Failed)? {
            Ok(mut reply) => {
                if self.translates(&reply.datacenter) {
                    reply.nodes.iter_mut().flatten().for_each(wan::translate_instance);
                }
                Ok(Some(reply))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(lookup_error(&error)),
        }
    }

    fn node(&self, lookup: &NodeLookup) -> Result<Option<Shared<Node>>, LookupError> {
        let request = NodeSpecificRequest {
            datacenter: lookup.datacenter.as_str().into(),
            peer_name: lookup.peer.as_str().into(),
            node: lookup.node.as_str().into(),
            query_options: self.options(),
            ..NodeSpecificRequest::default()
        };
        let reply = self.read::<catalog::NodeServices>(Lookup::Node(lookup.clone()), request)?;
        let mut node = reply.node_services.and_then(|found| found.node);
        if self.translates(lookup.datacenter.as_bytes()) {
            node.iter_mut().for_each(wan::translate_node);
        }
        Ok(node)
    }

    fn virtual_address(&self, service: &str, peer: &str) -> Result<Option<Ipv4Addr>, LookupError> {
        let request =
            ServiceSpecificRequest { service_name: service.into(), peer_name: peer.into(), ..self.service_request() };
        let lookup = Lookup::VirtualIp { service: service.to_owned(), peer: peer.to_owned() };
        let call = || self.backend.call::<catalog::VirtualIPForService>(self.origin(), request).boxed();
        let reply = self.result_of(lookup, call).ok_or(LookupError::Failed)?.map_err(|error| lookup_error(&error))?;
        // The reply is empty for a service without a virtual IP.
        Ok(reply.to_str_lossy().parse().ok())
    }

    fn nodes(&self) -> Result<Vec<Shared<Node>>, LookupError> {
        let request = DcSpecificRequest { query_options: self.options(), ..DcSpecificRequest::default() };
        Ok(self.read::<catalog::ListNodes>(Lookup::Nodes, request)?.nodes.unwrap_or_default())
    }

    fn instances_at(&self, address: &str) -> Result<Vec<Shared<ServiceNode>>, LookupError> {
        let request = ServiceSpecificRequest { service_address: address.into(), ..self.service_request() };
        let reply = self.read::<catalog::ServiceNodes>(Lookup::InstancesAt(address.to_owned()), request)?;
        Ok(reply.service_nodes.unwrap_or_default())
    }

    fn external(&self, name: &str) -> Vec<ExternalRecord> {
        let (recursors, settings, name) = (&self.configured.recursors, &self.configured.listener, name.to_owned());
        if settings.recursors.is_empty() {
            return Vec::new();
        }
        let lookup = Lookup::External(name.clone());
        let resolve = || async move { Ok(recursors.resolve(settings, &name).await) }.boxed();
        self.result_of(lookup, resolve).and_then(Result::ok).unwrap_or_default()
    }
}

fn lookup_error(error: &CallError) -> LookupError {
    if error.kind() == ErrorKind::UnknownDatacenter { LookupError::NoDatacenter } else { LookupError::Failed }
}
