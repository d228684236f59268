//! `hashicorp.consul.dns.DNSService`: DNS for clients that reach a server by gRPC only, as data planes do.
use std::sync::Arc;

use proconsul_backend::Backend;
use proconsul_dns::{
    Settings, Transport,
    driver::{Answerer, Client},
};
use proconsul_grpc_server::Peer;
use proconsul_proto_public::pbdns::{Protocol, QueryRequest, QueryResponse, dns_service_server::DnsService};
use proconsul_services::{Context, ServerBackend, Services};
use proconsul_structs::{Token, query::QuerySource};
use tonic::{Request, Response, Status};

use crate::{implement::implement, options};

/// Decodes DNS queries and encodes their responses. Lookups use the caller's token, or else `acl.tokens.dns`.
#[derive(Clone)]
pub(crate) struct Dns {
    services: Arc<Services>,
    pub(crate) answerer: Arc<Answerer<ServerBackend>>,
}

impl Dns {
    pub(crate) fn new(services: &Arc<Services>, settings: &Arc<Settings>) -> Self {
        let Context { datacenter, node, .. } = &*services.context;
        let agent = QuerySource { datacenter: datacenter.clone(), node: node.clone(), ..QuerySource::default() };
        let answerer = Answerer::new(ServerBackend::of(services), agent, Settings::clone(settings));
        Self { services: Arc::clone(services), answerer: Arc::new(answerer) }
    }
}

implement! {
    impl DnsService for Dns {
        fn query(QueryRequest) -> QueryResponse;
    }
}

impl Dns {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        answer(&self.answerer, self.services.acl.tokens().for_dns().clone(), request).await
    }
}

/// Answers a query with the caller's token, or else with `own_token`.
pub(crate) async fn answer<B: Backend>(
    answerer: &Answerer<B>,
    own_token: Token,
    request: Request<QueryRequest>,
) -> Result<Response<QueryResponse>, Status> {
    let sent = options::token(request.metadata()).filter(|token| !token.is_anonymous());
    let token = sent.unwrap_or(own_token);
    let address = request.extensions().get::<Peer>().map(|peer| peer.address);
    let QueryRequest { msg, protocol } = request.into_inner();
    let client = Client::new(token, address, transport(protocol)?);
    let query = proconsul_dns::Request::read(&msg)
        .map_err(|error| Status::internal(format!("failure decoding dns request: {error}")))?;
    Ok(Response::new(QueryResponse { msg: answerer.answer(&client, &msg, &query).await.into() }))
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

#[cfg(test)]
mod tests;
