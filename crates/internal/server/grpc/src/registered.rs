//! Registers each gRPC service on its *surfaces*. A surface is the set of services that one kind of connection can call. Source: Consul
//! 1.21, setup of a server's gRPC interfaces.
use std::sync::Arc;

use proconsul_dns::driver::Answerer;
use proconsul_layers::{RequestLimits, SlowCalls};
use proconsul_proto::{
    pbconfigentry::config_entry_service_server::ConfigEntryServiceServer,
    pboperator::operator_service_server::OperatorServiceServer,
    pbpeering::peering_service_server::PeeringServiceServer,
    pbpeerstream::peer_stream_service_server::PeerStreamServiceServer,
    pbstorage::forwarding_service_server::ForwardingServiceServer,
};
use proconsul_proto_public::{
    pbacl::acl_service_server::AclServiceServer, pbconnectca::connect_ca_service_server::ConnectCaServiceServer,
    pbdataplane::dataplane_service_server::DataplaneServiceServer, pbdns::dns_service_server::DnsServiceServer,
    pbresource::resource_service_server::ResourceServiceServer,
    pbserverdiscovery::server_discovery_service_server::ServerDiscoveryServiceServer,
};
use proconsul_services::{Consensus, Context, Features, ReadWaiters, ServerBackend, Services, SoleServer};
use proconsul_types::{
    GrpcListener::{External, Internal, RaftForwarding},
    GrpcRow,
};
use tonic_reflection::server::Error;

use crate::{
    BUILTIN_METHODS, Cluster, EXTERNAL_MESSAGE_BYTES_MAX, Health, OtherDatacenters, Surface, XDS_METHODS, XdsRoute,
    acl::Acl,
    attribution::Attribution,
    config_entry::ConfigEntries,
    connect_ca::ConnectCa,
    dataplane::Dataplane,
    dns::Dns,
    field_limit::FieldLimit,
    operator::Operator,
    peer_stream::PeerStreams,
    peering::Peerings,
    peers::{PeeringDuty, Peers},
    resource::{Forwarding, Reaper, Resources, Watches},
    routing::Routing,
    server_discovery::ServerDiscovery,
    subscribe::Subscribe,
};

/// Dependencies of the services on the rest of the server.
#[derive(Clone)]
pub struct Deps {
    /// Store, log and permissions, shared with net/rpc.
    pub context: Arc<Context>,
    /// Node id of the server, which is its raft id as well.
    pub node_id: Arc<str>,
    /// Version of Consul that the server reports.
    pub version: &'static str,
    /// Settings of DNS answers.
    pub dns: Arc<proconsul_dns::Settings>,
    /// Record of the slowest calls.
    pub slow: Arc<SlowCalls>,
    /// Rate limits, shared with net/rpc.
    pub limits: Arc<RequestLimits>,
}

impl Deps {
    fn default_services(&self) -> Arc<Services> {
        Services::new((*self.context).clone(), Features::default())
    }
}

/// All surfaces of a server.
#[derive(Debug)]
pub struct Surfaces {
    /// The server port: byte 8, ALPN `consul/rpc-grpc`, HTTP/2.
    pub internal: Arc<Surface>,
    /// The gRPC ports.
    pub external: Arc<Surface>,
    /// Server port, byte 9: writes of resources that a follower forwards to the leader.
    pub raft_forwarding: Arc<Surface>,
    /// Health that the surfaces report.
    pub health: Health,
    /// Task of the leader that deletes the children of deleted resources.
    pub reaper: Reaper,
    /// Task of the leader that replicates with peered clusters.
    pub peering: PeeringDuty,
    dns: Arc<Answerer<ServerBackend>>,
    xds: XdsRoute,
    resource_watches: Arc<Watches>,
    read_waiters: Arc<ReadWaiters>,
}

impl Surfaces {
    /// Returns the methods that any surface implements, sorted by path. [xDS](Self::xds) is not included, as another crate implements it.
    pub fn served(&self) -> Vec<&'static GrpcRow> {
        let surfaces = [&self.internal, &self.external, &self.raft_forwarding];
        let mut served: Vec<_> = surfaces.iter().flat_map(|surface| surface.served()).collect();
        served.retain(|row| XDS_METHODS.iter().all(|xds| xds.path != row.path));
        served.sort_by_key(|row| row.path);
        served.dedup_by_key(|row| row.path);
        served
    }

    /// Surfaces with all their services.
    ///
    /// # Errors
    /// None at present: reflection reads its descriptors at its first call.
    pub fn new(deps: &Deps) -> Result<Self, Error> {
        Self::with_other_datacenters(deps, None)
    }

    /// As [`new`](Self::new), for a server that forwards subscriptions to other datacenters.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn with_other_datacenters(deps: &Deps, others: Option<Arc<dyn OtherDatacenters>>) -> Result<Self, Error> {
        Self::of_services(deps, &deps.default_services(), others, None)
    }

    /// As [`with_other_datacenters`](Self::with_other_datacenters), for a server of a cluster: it forwards calls to the leader,
    /// and answers no read before it has its data.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn in_cluster(deps: &Deps, others: Option<Arc<dyn OtherDatacenters>>, cluster: Cluster) -> Result<Self, Error> {
        Self::of_services(deps, &deps.default_services(), others, Some(cluster))
    }

    /// Surfaces with these ACLs and this service mesh, whose context must be that of `deps`. `others` and `cluster`: see
    /// [`in_cluster`](Self::in_cluster).
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn of_services(
        deps: &Deps,
        services: &Arc<Services>,
        others: Option<Arc<dyn OtherDatacenters>>,
        cluster: Option<Cluster>,
    ) -> Result<Self, Error> {
        let consensus: Arc<dyn Consensus> = match &cluster {
            Some(cluster) => Arc::clone(&cluster.consensus),
            None => Arc::new(SoleServer::new(&deps.context, &deps.node_id, deps.version)),
        };
        let attribution = Attribution { context: Arc::clone(&deps.context), auditor: services.rpc_auditor() };
        let routing = Routing { attribution, cluster: cluster.clone() };
        let rows = || proconsul_proto::methods::all().chain(&BUILTIN_METHODS).chain(&XDS_METHODS);
        let new = |listener| Surface::with_methods(rows(), listener, Arc::clone(&deps.slow), Arc::clone(&deps.limits));
        let xds = XdsRoute::default();
        let (health, health_service) = Health::new();
        let acl = AclServiceServer::new(Acl {
            services: Arc::clone(services),
            others: others.clone(),
            cluster: cluster.clone(),
        });
        let discovery = ServerDiscoveryServiceServer::new(ServerDiscovery::new(&deps.context, Arc::clone(&consensus)));
        let dataplane = DataplaneServiceServer::new(Dataplane::new(&deps.context));
        let operator = OperatorServiceServer::new(Operator::new(deps, consensus));
        let resource_watches = Arc::new(Watches::default());
        let resources = Resources::new(&deps.context, Arc::clone(&resource_watches)).in_cluster(cluster.clone());
        let resources = ResourceServiceServer::new(resources);
        let dns = Dns::new(services, &deps.dns);
        let (answerer, dns) = (Arc::clone(&dns.answerer), DnsServiceServer::new(dns));
        let read_waiters = Arc::new(ReadWaiters::default());
        deps.context.store.follow(&read_waiters);
        let connect_ca = ConnectCaServiceServer::new(ConnectCa::new(services, &read_waiters));
        let peers = Peers::new(services, &read_waiters);
        let peer_streams = PeerStreamServiceServer::new(PeerStreams(Arc::clone(&peers)));
        let internal = routing
            .serve(new(Internal))
            .with_field_limit(acl.clone())
            .with(connect_ca.clone())
            .with(ConfigEntryServiceServer::new(ConfigEntries::new(&deps.context, &read_waiters)))
            .with_field_limit(peer_streams.clone())
            .with_field_limit(PeeringServiceServer::new(Peerings::new(&peers)))
            .with(operator.clone())
            .with_field_limit(resources.clone())
            .with(Subscribe::new(&deps.context, others).in_cluster(cluster))
            .surface
            .with(health_service.clone());
        let external = routing
            .serve(new(External))
            .with_field_limit(acl.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with(connect_ca.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with_field_limit(peer_streams.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with(operator.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with(discovery.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with(dataplane.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with(dns.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .with_field_limit(resources.max_decoding_message_size(EXTERNAL_MESSAGE_BYTES_MAX))
            .surface
            .with(health_service);
        let raft_forwarding =
            new(RaftForwarding).with(FieldLimit(ForwardingServiceServer::new(Forwarding::new(&deps.context))));
        Ok(Self {
            internal: Arc::new(with_reflection(internal)),
            // Reflection does not list xDS, because it does not have Envoy's descriptors.
            external: Arc::new(routing.serve(with_reflection(external)).with(xds.clone()).surface),
            raft_forwarding: Arc::new(raft_forwarding),
            health,
            reaper: Reaper::new(&deps.context, &resource_watches),
            peering: PeeringDuty::new(&peers),
            dns: answerer,
            xds,
            resource_watches,
            read_waiters,
        })
    }

    /// Answerer of the DNS service, which the DNS ports share.
    pub fn dns(&self) -> &Arc<Answerer<ServerBackend>> {
        &self.dns
    }

    /// The place of Envoy's configuration service on the external surface.
    pub fn xds(&self) -> &XdsRoute {
        &self.xds
    }

    /// Ends the streams that have no end of their own and answers the waiting reads, as the server stops.
    pub fn end_streams(&self) {
        self.resource_watches.end_all();
        self.read_waiters.end_all();
    }
}

/// Adds reflection of the services registered so far. Consul has it on the external surface, this server on the internal one too.
fn with_reflection(surface: Surface) -> Surface {
    let services = proconsul_grpc_server::reflection(&surface.services(), &[proconsul_proto::FDS]);
    services.into_iter().fold(surface, |surface, (name, service)| surface.with_named(name, service))
}

#[cfg(test)]
mod tests;
