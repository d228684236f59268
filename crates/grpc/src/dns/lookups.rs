//! The catalog as the DNS responder sees it: every lookup is a call of a [`Backend`].
//!
//! The responder is a plain function that cannot wait. Most lookups are stale reads of this datacenter, which a server's backend finishes
//! in the first poll. A lookup that has to wait, such as a lookup in another datacenter, fails in that run. Its call is awaited, and the
//! responder runs again and finds the result.
use std::{
    any::Any,
    cell::Cell,
    collections::HashMap,
    net::{Ipv4Addr, SocketAddr},
};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_backend::{Backend, CallError, Callable, Origin};
use proconsul_budget::{TURN, move_to_pool, within};
use proconsul_dns::{Catalog, LookupError, NodeLookup, QueryLookup, ServiceLookup};
use proconsul_services::QUERY_NOT_FOUND;
use proconsul_structs::{
    Shared, Token,
    catalog::{HealthFilterType, NodeSpecificRequest, ServiceSpecificRequest},
    health::CheckServiceNode,
    methods::{catalog, health, prepared_query},
    node::Node,
    prepared_query::{PreparedQueryExecuteRequest, PreparedQueryExecuteResponse},
    query::{DcSpecificRequest, QueryOptions, QuerySource},
    service::ServiceNode,
};

/// Maximum number of lookups that one response waits for: one for the queried name, and one for each CNAME target.
const DEFERRED_MAX: usize = 16;

/// Sender of a DNS query.
pub(super) struct Client {
    pub(super) token: Token,
    pub(super) address: Option<SocketAddr>,
    /// The node that received the query.
    pub(super) agent: QuerySource,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Lookup {
    Service(ServiceLookup),
    Node(NodeLookup),
    Query(QueryLookup),
    VirtualIp { service: String, peer: String },
    Nodes,
    InstancesAt(String),
}

/// Reply of the method that a lookup calls.
type AnyReply = Result<Box<dyn Any + Send>, CallError>;

/// Lookups for one DNS query.
pub(super) struct Lookups<'a, B> {
    backend: &'a B,
    client: &'a Client,
    /// Results of the lookups that had to wait.
    awaited: HashMap<Lookup, AnyReply>,
    /// The first lookup of the responder's last run that has to wait.
    pending: Cell<Option<(Lookup, BoxFuture<'a, AnyReply>)>>,
}

impl<'a, B: Backend> Lookups<'a, B> {
    pub(super) fn new(backend: &'a B, client: &'a Client) -> Self {
        Self { backend, client, awaited: HashMap::new(), pending: Cell::new(None) }
    }

    /// Runs the responder until none of its lookups has to wait, and returns its last response.
    pub(super) async fn complete(mut self, respond: impl Fn(&Self) -> Vec<u8>) -> Vec<u8> {
        let mut response = match within(TURN, || respond(&self)) {
            Some(response) => response,
            None => {
                move_to_pool().await;
                respond(&self)
            }
        };
        for _ in 0..DEFERRED_MAX {
            let Some((lookup, call)) = self.pending.take() else { break };
            self.awaited.insert(lookup, call.await);
            response = respond(&self);
        }
        response
    }

    /// Returns the result of a call, or `None` if it has to wait.
    fn call<M: Callable<Reply: Clone>>(
        &self,
        lookup: Lookup,
        request: M::Request,
    ) -> Option<Result<M::Reply, CallError>> {
        if let Some(result) = self.awaited.get(&lookup) {
            return result.as_ref().map(|reply| reply.downcast_ref().cloned()).map_err(Clone::clone).transpose();
        }
        if let Some(earlier) = self.pending.take() {
            self.pending.set(Some(earlier));
            return None;
        }
        let origin = self.client.address.map_or_else(Origin::local, Origin::client);
        let mut call = self.backend.call::<M>(origin, request).boxed();
        // A prepared query shuffles its instances, so its result is always recorded: every run of the responder must see the same order.
        if !matches!(lookup, Lookup::Query(_))
            && let Some(result) = (&mut call).now_or_never()
        {
            return Some(result);
        }
        self.pending.set(Some((lookup, async { Ok(Box::new(call.await?) as _) }.boxed())));
        None
    }

    fn read<M: Callable<Reply: Clone>>(&self, lookup: Lookup, request: M::Request) -> Result<M::Reply, LookupError> {
        self.call::<M>(lookup, request).ok_or(LookupError::Failed)?.map_err(|error| lookup_error(&error))
    }

    fn options(&self) -> QueryOptions {
        QueryOptions { token: self.client.token.clone(), allow_stale: true, ..QueryOptions::default() }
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
        Ok(self.read::<health::ServiceNodes>(Lookup::Service(lookup.clone()), request)?.nodes.unwrap_or_default())
    }

    fn prepared_query(&self, lookup: &QueryLookup) -> Result<Option<PreparedQueryExecuteResponse>, LookupError> {
        let address = lookup.subnet.or(self.client.address.map(|address| address.ip())).filter(|_| !lookup.is_alias);
        let ip = address.map(|address| address.to_canonical().to_string()).unwrap_or_default().into();
        let request = PreparedQueryExecuteRequest {
            datacenter: lookup.datacenter.as_str().into(),
            query_id_or_name: lookup.query.as_str().into(),
            source: QuerySource { ip, ..QuerySource::default() },
            agent: self.client.agent.clone(),
            query_options: self.options(),
            ..PreparedQueryExecuteRequest::default()
        };
        match self.call::<prepared_query::Execute>(Lookup::Query(lookup.clone()), request).ok_or(LookupError::Failed)? {
            // The query may have run on another server, which has only this text to say so.
            Err(CallError::Failed(text)) if text.ends_with(QUERY_NOT_FOUND.as_bytes()) => Ok(None),
            result => result.map(Some).map_err(|error| lookup_error(&error)),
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
        Ok(reply.node_services.and_then(|found| found.node))
    }

    fn virtual_address(&self, service: &str, peer: &str) -> Result<Option<Ipv4Addr>, LookupError> {
        let request =
            ServiceSpecificRequest { service_name: service.into(), peer_name: peer.into(), ..self.service_request() };
        let lookup = Lookup::VirtualIp { service: service.to_owned(), peer: peer.to_owned() };
        // The reply is empty for a service without a virtual IP.
        Ok(self.read::<catalog::VirtualIPForService>(lookup, request)?.to_str_lossy().parse().ok())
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
}

fn lookup_error(error: &CallError) -> LookupError {
    if *error == CallError::UnknownDatacenter { LookupError::NoDatacenter } else { LookupError::Failed }
}
