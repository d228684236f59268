//! `hashicorp.consul.dns.DNSService`: DNS for clients that reach a server by gRPC only, as data planes do.
use std::{
    cell::OnceCell,
    collections::HashMap,
    hash::{BuildHasher, Hasher, RandomState},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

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
    node::Node,
    prepared_query::{PreparedQueryExecuteRequest, PreparedQueryExecuteResponse},
    query::{DcSpecificRequest, QueryOptions, QuerySource},
    service::ServiceNode,
};
use proconsul_types::WireText;
use tonic::{Request, Response, Status, async_trait};

use crate::options;

/// Most prepared queries that are executed for one answer: the one in question, and those that aliases name.
const EXECUTIONS_MAX: usize = 16;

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

    /// Makes the answer. The responder cannot wait for a prepared query, which may ask other datacenters. So an answer that
    /// lacks one is dropped, and made again after its execution.
    async fn answer(&self, client: &Client, transport: Transport, query: &proconsul_dns::Request) -> Vec<u8> {
        // An unknown token is not refused here: queries that need no rights are answered.
        let rights = self.services.context.rights(Some(&client.token)).await;
        let mut catalog =
            CatalogView { reads: self.reader.of(rights), executed: HashMap::new(), lacking: OnceCell::new() };
        let now = now();
        loop {
            let answer = respond(&self.settings, &catalog, transport, query, now);
            let lacking = catalog.lacking.take().filter(|_| catalog.executed.len() < EXECUTIONS_MAX);
            let Some(lookup) = lacking else { return answer };
            let execution = self.execute(client, &lookup).await;
            catalog.executed.insert(lookup, execution);
        }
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
            query_options: QueryOptions { token: client.token.clone(), allow_stale: true, ..QueryOptions::default() },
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
    executed: HashMap<QueryLookup, Execution>,
    /// First prepared query that was looked up and is not executed yet.
    lacking: OnceCell<QueryLookup>,
}

impl Catalog for CatalogView<'_> {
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
            ..ServiceSpecificRequest::default()
        };
        self.reads.healthy_instances(&request).map_err(lookup_error)
    }

    fn prepared_query(&self, lookup: &QueryLookup) -> Execution {
        self.executed.get(lookup).cloned().unwrap_or_else(|| {
            self.lacking.get_or_init(|| lookup.clone());
            Err(LookupError::Failed)
        })
    }

    fn node(&self, lookup: &NodeLookup) -> Result<Option<Shared<Node>>, LookupError> {
        let request = NodeSpecificRequest {
            datacenter: lookup.datacenter.as_str().into(),
            peer_name: lookup.peer.as_str().into(),
            node: lookup.node.as_str().into(),
            ..NodeSpecificRequest::default()
        };
        self.reads.node(&request).map_err(lookup_error)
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

fn lookup_error(fault: Fault) -> LookupError {
    if fault.text == WireText::NO_PATH_TO_DATACENTER.as_str() { LookupError::NoDatacenter } else { LookupError::Failed }
}

#[cfg(test)]
mod tests;
