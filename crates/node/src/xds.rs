//! Envoy's configuration service on the gRPC ports of a node.
use std::sync::Arc;

use proconsul_agent::Agent;
use proconsul_backend::SharedBackend;
use proconsul_config::Loaded;
use proconsul_msgpack::GoStr;
use proconsul_server::{
    Server,
    internal::{LocalServer, ServerInternals},
};
use proconsul_state::{Peer, WatchSet};
use proconsul_structs::service::{CONSUL_SERVICE, ServiceKind};
use proconsul_xds::{Load, Settings, Xds};

/// Creates the service. Only a server limits its streams, because the proxies of a client agent cannot go elsewhere.
pub(crate) fn start(agent: &Agent, server: Option<&Server>, config: &Loaded) -> Arc<Xds> {
    let mut settings = Settings::default();
    settings.domain.clone_from(&config.node.written_domain);
    settings.alt_domain.clone_from(&config.node.written_alt_domain);
    settings.inline_certificates = config.node.xds_inline_certificates;
    // As in Consul, a server's own reads for its proxies count against neither `limits.rpc_rate` nor `limits.request_limits`.
    settings.backend = server.map(|server| SharedBackend::new(server.backend().clone()));
    if let Some(server) = server.filter(|_| config.node.xds_load_balancing).map(Server::local) {
        settings.load = Some(Box::new(move || load(&server)));
    }
    let xds = Xds::new(agent.clone(), settings);
    xds.set_update_rate(config.node.xds_update_rate);
    Arc::new(xds)
}

/// Counts the proxies in the catalog, and the servers that can take their streams.
fn load(server: &LocalServer) -> Load {
    let snapshot = server.services().context.store.snapshot();
    let instances = snapshot.usage(&mut WatchSet::off()).1.connect_service_instances.unwrap_or_default();
    let kinds = [
        ServiceKind::ConnectProxy,
        ServiceKind::MeshGateway,
        ServiceKind::IngressGateway,
        ServiceKind::TerminatingGateway,
        ServiceKind::ApiGateway,
    ];
    let proxies: i64 = kinds.iter().filter_map(|kind| instances.get(&GoStr::from(kind))).sum();

    let (_, servers) = snapshot.service_nodes(Peer::LOCAL, CONSUL_SERVICE.as_bytes(), &mut WatchSet::off());
    let metadata = servers.iter().filter_map(|server| server.service_meta.as_ref());
    let with_grpc =
        metadata.filter(|meta| ["grpc_port", "grpc_tls_port"].iter().any(|key| meta.contains_key(key.as_bytes())));
    Load::new(proxies.unsigned_abs(), server.ready_server_count().min(with_grpc.count()) as u64)
}
