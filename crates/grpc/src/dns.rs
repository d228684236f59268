//! `hashicorp.consul.dns.DNSService`: DNS for clients that reach a server by gRPC only, as data planes do.
mod lookups; // the catalog, read through a backend

use std::{
    hash::{BuildHasher, Hasher, RandomState},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use proconsul_dns::{Moment, Settings, Transport, respond};
use proconsul_grpc_server::Peer;
use proconsul_proto_public::pbdns::{Protocol, QueryRequest, QueryResponse, dns_service_server::DnsService};
use proconsul_services::{Context, ServerBackend, Services};
use proconsul_structs::query::QuerySource;
use tonic::{Request, Response, Status, async_trait};

use self::lookups::{Client, Lookups};
use crate::options;

/// Decodes DNS queries and encodes their responses. Lookups use the caller's token, or else `acl.tokens.dns`.
#[derive(Clone)]
pub(crate) struct Dns {
    services: Arc<Services>,
    backend: ServerBackend,
    settings: Arc<Settings>,
}

impl Dns {
    pub(crate) fn new(services: &Arc<Services>, settings: &Arc<Settings>) -> Self {
        Self { services: Arc::clone(services), backend: ServerBackend::of(services), settings: Arc::clone(settings) }
    }

    fn client(&self, request: &Request<QueryRequest>) -> Client {
        let sent = options::token(request.metadata()).filter(|token| !token.is_anonymous());
        let Context { datacenter, node, .. } = &*self.services.context;
        Client {
            token: sent.unwrap_or_else(|| self.services.acl.tokens().for_dns().clone()),
            address: request.extensions().get::<Peer>().map(|peer| peer.address),
            agent: QuerySource { datacenter: datacenter.clone(), node: node.clone(), ..QuerySource::default() },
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
        let now = now();
        let respond = |catalog: &Lookups<'_, _>| respond(&self.settings, catalog, transport, &query, now);
        Ok(Response::new(QueryResponse { msg: Lookups::new(&self.backend, &client).complete(respond).await.into() }))
    }
}

/// Returns the transport of the original query, by which the caller sends the response.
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

#[cfg(test)]
mod tests;
