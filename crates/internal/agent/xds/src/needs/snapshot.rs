//! Everything that the configuration of a proxy is made from, as plain data.
use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::{
    Shared,
    config_entry::{JwtProvider, Mesh, ServiceDefaults},
    connect_ca::{IndexedCaRoots, IssuedCert},
    health::CheckServiceNode,
    intention::Intention,
    proxy::{ConnectProxyConfig, ExposePath},
    service::{ServiceAddress, ServiceKind},
};

use super::{
    UpstreamId, Upstreams,
    gateways::{ApiGateway, IngressGateway, MeshGateway, TerminatingGateway},
};

/// Instances of a service with their nodes and checks, unhealthy instances included.
pub(crate) type Instances = Arc<Vec<CheckServiceNode>>;

/// The intentions whose destination matches one service, highest precedence first.
pub(crate) type Intentions = Arc<Vec<Shared<Intention>>>;

/// Trust bundles of peers, in order of the peers' names.
pub(crate) type TrustBundles = Arc<Vec<PeeringTrustBundle>>;

/// The `jwt-provider` entries by name.
pub(crate) type JwtProviders = Arc<BTreeMap<GoStr, Shared<JwtProvider>>>;

/// Envoy's major, minor and patch version.
pub(crate) type EnvoyVersion = [u32; 3];

/// The input of translation. Clones are cheap.
///
/// The sidecars of a service share one snapshot, and differ only in [`address`](Self::address) and [`port`](Self::port). So only the
/// inbound listeners of a sidecar, which are the public listener and the listeners of exposed paths, may depend on these two fields.
///
/// A proxy's locality is absent, because only Consul Enterprise routes by it.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    /// The address in the proxy's registration. It may be empty.
    pub(crate) address: GoStr,
    /// The port in the proxy's registration.
    pub(crate) port: i64,
    /// The name under which the proxy is registered, such as `web-sidecar-proxy` or the name of a gateway.
    pub(crate) service: GoStr,
    /// A gateway's tagged addresses; empty for a sidecar.
    pub(crate) tagged_addresses: Arc<BTreeMap<GoStr, ServiceAddress>>,
    /// The proxy's settings, merged with `proxy-defaults` and `service-defaults`. Extensions have their version constraints, and
    /// `destination_service_id` is empty.
    pub(crate) proxy: Arc<ConnectProxyConfig>,
    /// `None`: the proxy states no version.
    pub(crate) envoy_version: Option<EnvoyVersion>,
    /// Facts about this process.
    pub(crate) environment: Arc<Environment>,
    /// The roots of the CA, and the trust domain, which is never empty.
    pub(crate) roots: Arc<IndexedCaRoots>,
    /// The `mesh` entry, if there is one.
    pub(crate) mesh: Option<Shared<Mesh>>,
    /// The JWT providers. Mesh gateways have none.
    pub(crate) jwt_providers: JwtProviders,
    /// What only this kind of proxy needs.
    pub(crate) kind: Kind,
}

/// The part of a [`Snapshot`] that depends on the kind of proxy.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Sidecar(Arc<Sidecar>),
    MeshGateway(Arc<MeshGateway>),
    IngressGateway(Arc<IngressGateway>),
    TerminatingGateway(Arc<TerminatingGateway>),
    ApiGateway(Arc<ApiGateway>),
}

impl Kind {
    /// Returns the kind as a registration names it.
    pub(crate) fn service_kind(&self) -> ServiceKind {
        match self {
            Self::Sidecar(_) => ServiceKind::ConnectProxy,
            Self::MeshGateway(_) => ServiceKind::MeshGateway,
            Self::IngressGateway(_) => ServiceKind::IngressGateway,
            Self::TerminatingGateway(_) => ServiceKind::TerminatingGateway,
            Self::ApiGateway(_) => ServiceKind::ApiGateway,
        }
    }
}

/// Facts about the process that serves the proxies. They do not change while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Environment {
    /// `datacenter`.
    pub(crate) datacenter: GoStr,
    /// The advertised LAN address, from which the checks of this node come.
    pub(crate) advertise_address: IpAddr,
    /// `domain`, as configured: it may end with a dot.
    pub(crate) dns_domain: String,
    /// `alt_domain`; empty: there is none.
    pub(crate) dns_alt_domain: String,
    /// A connection that matches no intention is allowed; `None`: the servers' default decides.
    pub(crate) intention_default_allow: Option<bool>,
    /// Leaves and roots are a part of listeners and clusters, and not secrets.
    pub(crate) inline_certificates: bool,
}

/// What a sidecar needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sidecar {
    /// The leaf of the service for which the sidecar stands, with its private key.
    pub(crate) leaf: Arc<IssuedCert>,
    /// The intentions towards the service.
    pub(crate) intentions: Intentions,
    /// A caller that matches no intention is allowed.
    pub(crate) default_allow: bool,
    /// A required guard is not in effect, so the public listener admits nobody. Only a fallback sets it.
    pub(crate) denies_all: bool,
    /// The trust bundles of the peers to which the service is exported.
    pub(crate) inbound_bundles: TrustBundles,
    /// The services that the sidecar dials.
    pub(crate) upstreams: Upstreams,
    /// The results of prepared-query upstreams. A query that has failed or has not answered yet is missing.
    pub(crate) prepared_queries: BTreeMap<UpstreamId, Instances>,
    /// The destinations outside the mesh that intentions allow a transparent proxy to dial.
    pub(crate) destinations: BTreeMap<UpstreamId, Destination>,
    /// One path for each HTTP or gRPC check that `expose.checks` routes through the sidecar, with `parsed_from_check` set. They follow
    /// the paths of `proxy.expose.paths`. Only a sidecar that is registered at this node has any.
    pub(crate) exposed_checks: Vec<ExposePath>,
}

/// A destination outside the mesh, which is reached through terminating gateways.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    /// The `service-defaults` entry that defines it.
    pub(crate) defaults: Shared<ServiceDefaults>,
    /// The instances of the terminating gateways that it is linked to; `None`: they could not be read.
    pub(crate) gateways: Option<Instances>,
}

/// A proxy's registration without what differs between the sidecars of one service. It is the input of gathering.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Registration {
    pub(crate) kind: ServiceKind,
    /// See [`Snapshot::service`].
    pub(crate) service: GoStr,
    /// A gateway's service metadata; empty for a sidecar.
    pub(crate) meta: Arc<BTreeMap<GoStr, GoStr>>,
    /// See [`Snapshot::tagged_addresses`].
    pub(crate) tagged_addresses: Arc<BTreeMap<GoStr, ServiceAddress>>,
    /// The proxy's settings. The gathering of each kind gets them merged, as in [`Snapshot::proxy`].
    pub(crate) proxy: Arc<ConnectProxyConfig>,
    /// A gateway's address; empty for a sidecar.
    pub(crate) address: GoStr,
    /// A gateway's port; zero for a sidecar.
    pub(crate) port: i64,
    /// See [`Sidecar::exposed_checks`].
    pub(crate) exposed_checks: Vec<ExposePath>,
    /// The proxy's ID if it has a telemetry collector, whose socket is named after the ID; empty otherwise.
    pub(crate) collector_id: GoStr,
    /// The proxy is registered at this node's agent, which has merged the central settings already.
    pub(crate) is_local: bool,
}

impl Registration {
    /// Returns the service on which the proxy's token needs `service:write`: a sidecar's destination, or the gateway itself.
    pub(crate) fn identity(&self) -> &GoStr {
        if self.kind == ServiceKind::ConnectProxy { &self.proxy.destination_service_name } else { &self.service }
    }
}
