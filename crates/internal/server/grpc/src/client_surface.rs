//! The services on the gRPC ports of a client agent.
use std::sync::Arc;

use proconsul_backend::SharedBackend;
use proconsul_dns::driver::Answerer;
use proconsul_layers::{RequestLimits, RequestRates, SlowCalls};
use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_structs::Token;
use proconsul_types::GrpcListener;
use tonic::{Request, Response, Status};

use crate::{EXTERNAL_MESSAGE_BYTES_MAX, Surface, XDS_METHODS, XdsRoute, dns, implement::implement};

/// Returns the surface of a client agent, which has xDS and DNS, as in Consul. `dns_token` returns the token of DNS queries that bring
/// none.
pub fn client_surface(
    answerer: Arc<Answerer<SharedBackend>>,
    dns_token: Arc<dyn Fn() -> Token + Send + Sync>,
    xds: XdsRoute,
    slow: Arc<SlowCalls>,
) -> Surface {
    let unlimited = Arc::new(RequestLimits::new(RequestRates::default(), || true));
    let dns = DnsServiceServer::new(ClientDns { answerer, own_token: dns_token });
    Surface::with_methods(proconsul_proto::methods::all().chain(&XDS_METHODS), GrpcListener::External, slow, unlimited)
        .with(dns.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
        .with(xds)
}

struct ClientDns {
    answerer: Arc<Answerer<SharedBackend>>,
    own_token: Arc<dyn Fn() -> Token + Send + Sync>,
}

implement! {
    impl DnsService for ClientDns {
        fn query(QueryRequest) -> QueryResponse;
    }
}

impl ClientDns {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        dns::answer(&self.answerer, (self.own_token)(), request).await
    }
}
