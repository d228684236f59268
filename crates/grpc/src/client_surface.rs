//! The services on the gRPC ports of a client agent.
use std::sync::Arc;

use proconsul_backend::SharedBackend;
use proconsul_dns::driver::Answerer;
use proconsul_layers::{RequestLimits, RequestRates, SlowCalls};
use proconsul_proto_public::pbdns::dns_service_server::DnsServiceServer;
use proconsul_structs::Token;
use proconsul_types::GrpcListener;

use crate::{EXTERNAL_MESSAGE_BYTES_MAX, Surface, XDS_METHODS, XdsRoute, dns::Dns};

/// Returns the surface of a client agent, which has xDS and DNS, as in Consul. `dns_token` returns the token of DNS queries that bring
/// none.
#[doc(hidden)]
pub fn client_surface(
    answerer: Arc<Answerer<SharedBackend>>,
    dns_token: Arc<dyn Fn() -> Token + Send + Sync>,
    xds: XdsRoute,
    slow: Arc<SlowCalls>,
) -> Surface {
    let unlimited = Arc::new(RequestLimits::new(RequestRates::default(), || true));
    let dns = DnsServiceServer::new(Dns { own_token: dns_token, answerer });
    Surface::with_methods(proconsul_proto::methods::all().chain(&XDS_METHODS), GrpcListener::External, slow, unlimited)
        .with(dns.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
        .with(xds)
}
