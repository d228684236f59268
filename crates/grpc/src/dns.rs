//! `hashicorp.consul.dns.DNSService`: DNS for clients that reach a server by gRPC only, as data planes do.
use std::{
    cell::OnceCell,
    collections::HashMap,
    hash::{BuildHasher, Hash, Hasher, RandomState},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use proconsul_budget::{TURN, move_to_pool, within};
use proconsul_dns::{
    Catalog, LookupError, Moment, NodeLookup, QueryLookup, ServiceLookup, Settings, Transport, respond,
};
use proconsul_grpc_server::Peer;
use proconsul_netrpc::Fault;
use proconsul_proto_public::pbdns::{Protocol, QueryRequest, QueryResponse, dns_service_server::DnsService};
use proconsul_services::{Context, QUERY_NOT_FOUND, Reader, Reads, Services};
use proconsul_structs::{
    Shared, Token,
    catalog::{HealthFilterType, NodeSpecificRequest, ServiceSpecificRequest},
    health::CheckServiceNode,
    methods::{catalog::NodeServices, health::ServiceNodes},
    node::Node,
    prepared_query::{PreparedQueryExecuteRequest, PreparedQueryExecuteResponse},
    query::{DcSpecificRequest, QueryOptions, QuerySource},
    service::ServiceNode,
};
use proconsul_types::WireText;
use tonic::{Request, Response, Status, async_trait};

use crate::options;

/// Most lookups that one answer waits for: the one in question, and those that aliases name.
const DEFERRED_MAX: usize = 16;

/// Result of a prepared query; `None`: there is no such query.
type Execution = Result<Option<PreparedQueryExecuteResponse>, LookupError>;

/// Answers each query from one snapshot of the store, with the rights of the caller's token or else of `acl.tokens.dns`.
#[derive(Clone)]
pub(crate) struct Dns {
    services: Arc<Services>,
    reader: Arc<Reader>,
    settings: Arc<Settings>,
}

/// Sender of a query.
struct Client {
    token: Token,
    address: Option<IpAddr>,
}

impl Client {
    fn options(&self) -> QueryOptions {
        QueryOptions { token: self.token.clone(), allow_stale: true, ..QueryOptions::default() }
    }
}

impl Dns {
    pub(crate) fn new(services: &Arc<Services>, settings: &Arc<Settings>) -> Self {
        let reader = Arc::new(Reader::new(&services.context));
        Self { services: Arc::clone(services), reader, settings: Arc::clone(settings) }
    }

    fn client(&self, request: &Request<QueryRequest>) -> Client {
        let sent = options::token(request.metadata()).filter(|token| !token.is_anonymous());
        Client {
            token: sent.unwrap_or_else(|| self.services.acl.tokens().for_dns().clone()),
            address: request.extensions().get::<Peer>().map(|peer| peer.address.ip()),
        }
    }

    /// Makes the answer. The responder cannot wait for a prepared query or for another datacenter. So an answer that lacks such a
    /// result is dropped, and made again with it.
    async fn answer(&self, client: &Client, transport: Transport, query: &proconsul_dns::Request) -> Vec<u8> {
        // An unknown token is not refused here: queries that need no rights are answered.
        let reads = self.reader.of(self.services.context.rights(Some(&client.token)).await);
        let mut catalog =
            CatalogView { reads, queries: Deferred::new(), services: Deferred::new(), nodes: Deferred::new() };
        let (now, calls) = (now(), &self.services.calls);
        let mut answer = match within(TURN, || respond(&self.settings, &catalog, transport, query, now)) {
            Some(answer) => answer,
            None => {
                move_to_pool().await;
                respond(&self.settings, &catalog, transport, query, now)
            }
        };
        for _ in 0..DEFERRED_MAX {
            if let Some(lookup) = catalog.queries.lacking.take() {
                let execution = self.execute(client, &lookup).await;
                catalog.queries.done.insert(lookup, execution);
            } else if let Some(lookup) = catalog.services.lacking.take() {
                let request = ServiceSpecificRequest { query_options: client.options(), ..service_request(&lookup) };
                let reply = calls.call::<ServiceNodes>(&request).await.map_err(lookup_error);
                catalog.services.done.insert(lookup, reply.map(|reply| reply.nodes.unwrap_or_default()));
            } else if let Some(lookup) = catalog.nodes.lacking.take() {
                let request = NodeSpecificRequest { query_options: client.options(), ..node_request(&lookup) };
                let reply = calls.call::<NodeServices>(&request).await.map_err(lookup_error);
                catalog.nodes.done.insert(lookup, reply.map(|reply| reply.node_services?.node));
            } else {
                break;
            }
            answer = respond(&self.settings, &catalog, transport, query, now);
        }
        answer
    }

    async fn execute(&self, client: &Client, lookup: &QueryLookup) -> Execution {
        let Context { datacenter, node, .. } = &*self.services.context;
        let address = lookup.subnet.or(client.address).filter(|_| !lookup.is_alias);
        let ip = address.map(|address| address.to_canonical().to_string()).unwrap_or_default().into();
        let request = PreparedQueryExecuteRequest {
            datacenter: lookup.datacenter.as_str().into(),
            query_id_or_name: lookup.query.as_str().into(),
            source: QuerySource { ip, ..QuerySource::default() },
            agent: QuerySource { datacenter: datacenter.clone(), node: node.clone(), ..QuerySource::default() },
            query_options: client.options(),
            ..PreparedQueryExecuteRequest::default()
        };
        match self.services.execute_query(request).await {
            Err(fault) if fault.text.ends_with(QUERY_NOT_FOUND.as_bytes()) => Ok(None),
            result => result.map(Some).map_err(lookup_error),
        }
    }
}

#[async_trait]
impl DnsService for Dns {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        let client = self.client(&request);
        let QueryRequest { msg, protocol } = request.into_inner();
        let transport = transport(protocol)?;
        let query = proconsul_dns::Request::read(&msg)
            .map_err(|error| Status::internal(format!("failure decoding dns request: {error}")))?;
        Ok(Response::new(QueryResponse { msg: self.answer(&client, transport, &query).await.into() }))
    }
}

/// Returns the transport of the original query, by which the caller passes the answer on.
fn transport(protocol: i32) -> Result<Transport, Status> {
    match Protocol::try_from(protocol) {
        Ok(Protocol::Tcp) => Ok(Transport::Tcp),
        Ok(Protocol::Udp) => Ok(Transport::Udp),
        Ok(unset) => Err(no_protocol(unset.as_str_name())),
        Err(_) => Err(no_protocol(&protocol.to_string())),
    }
}

fn no_protocol(named: &str) -> Status {
    Status::invalid_argument(format!("error protocol type not set: {named}"))
}

fn now() -> Moment {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // The serial number of the SOA record has 32 bits and wraps.
    Moment { unix_seconds: since.as_secs() as u32, seed: RandomState::new().build_hasher().finish() }
}

/// Catalog with the rights of one caller.
struct CatalogView<'a> {
    reads: Reads<'a>,
    queries: Deferred<QueryLookup, Option<PreparedQueryExecuteResponse>>,
    /// Services and nodes of other datacenters.
    services: Deferred<ServiceLookup, Vec<CheckServiceNode>>,
    nodes: Deferred<NodeLookup, Option<Shared<Node>>>,
}

/// Lookups of one kind that take a call.
struct Deferred<Lookup, Found> {
    done: HashMap<Lookup, Result<Found, LookupError>>,
    /// First one that was asked for and is not done.
    lacking: OnceCell<Lookup>,
}

impl<Lookup: Clone + Eq + Hash, Found: Clone> Deferred<Lookup, Found> {
    fn new() -> Self {
        Self { done: HashMap::new(), lacking: OnceCell::new() }
    }

    fn result(&self, lookup: &Lookup) -> Result<Found, LookupError> {
        self.done.get(lookup).cloned().unwrap_or_else(|| {
            self.lacking.get_or_init(|| lookup.clone());
            Err(LookupError::Failed)
        })
    }
}

impl Catalog for CatalogView<'_> {
    fn instances(&self, lookup: &ServiceLookup) -> Result<Vec<CheckServiceNode>, LookupError> {
        match self.reads.healthy_instances(&service_request(lookup)).map_err(lookup_error) {
            Err(LookupError::NoDatacenter) => self.services.result(lookup),
            local => local,
        }
    }

    fn prepared_query(&self, lookup: &QueryLookup) -> Execution {
        self.queries.result(lookup)
    }

    fn node(&self, lookup: &NodeLookup) -> Result<Option<Shared<Node>>, LookupError> {
        match self.reads.node(&node_request(lookup)).map_err(lookup_error) {
            Err(LookupError::NoDatacenter) => self.nodes.result(lookup),
            local => local,
        }
    }

    fn virtual_address(&self, service: &str, peer: &str) -> Result<Option<Ipv4Addr>, LookupError> {
        self.reads.virtual_address(&service.into(), &peer.into()).map_err(lookup_error)
    }

    fn nodes(&self) -> Result<Vec<Shared<Node>>, LookupError> {
        self.reads.nodes(&DcSpecificRequest::default()).map_err(lookup_error)
    }

    fn instances_at(&self, address: &str) -> Result<Vec<Shared<ServiceNode>>, LookupError> {
        let request = ServiceSpecificRequest { service_address: address.into(), ..ServiceSpecificRequest::default() };
        self.reads.instances(&request).map_err(lookup_error)
    }
}

fn service_request(lookup: &ServiceLookup) -> ServiceSpecificRequest {
    let tags = (!lookup.tag.is_empty()).then(|| vec![lookup.tag.as_str().into()]);
    ServiceSpecificRequest {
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
        ..ServiceSpecificRequest::default()
    }
}

fn node_request(lookup: &NodeLookup) -> NodeSpecificRequest {
    NodeSpecificRequest {
        datacenter: lookup.datacenter.as_str().into(),
        peer_name: lookup.peer.as_str().into(),
        node: lookup.node.as_str().into(),
        ..NodeSpecificRequest::default()
    }
}

fn lookup_error(fault: Fault) -> LookupError {
    // The second is the answer of services that are not connected to any other server.
    let has_no_path =
        [WireText::NO_PATH_TO_DATACENTER, WireText::NO_SERVERS].iter().any(|text| fault.text == text.as_str());
    if has_no_path { LookupError::NoDatacenter } else { LookupError::Failed }
}

#[cfg(test)]
mod tests;
