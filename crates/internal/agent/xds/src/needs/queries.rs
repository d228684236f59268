//! The queries that several kinds of proxies make.
//!
//! Each returns `None` while it has no value: see [`Reader`].
use std::{collections::BTreeMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::{
    PeeringTrustBundle, TrustBundleListByServiceRequest, TrustBundleListByServiceResponse, TrustBundleReadRequest,
    TrustBundleReadResponse,
};
use proconsul_structs::{
    catalog::ServiceSpecificRequest,
    config_entry::{ConfigEntry, ConfigEntryKind, ConfigEntryQuery},
    connect_ca::IndexedCaRoots,
    discovery_chain::{CompiledDiscoveryChain, DiscoveryChainRequest},
    intention::{
        IndexedIntentionMatches, IntentionMatchEntry, IntentionMatchType, IntentionQueryMatch, IntentionQueryRequest,
    },
    internal::ServiceDumpRequest,
    methods::{config_entry, connect_ca, discovery_chain, health, intention, internal},
    query::{DcSpecificRequest, QueryOptions},
    service::ServiceKind,
    service_config::{ServiceConfig, ServiceConfigRequest},
};

use super::{Instances, Intentions, JwtProviders, Reader, TrustBundles, reader::Visibility};

/// Name of the only namespace and of the only partition.
pub(super) const DEFAULT: GoStr = GoStr::from_static("default");

const TRUST_BUNDLE_READ: &str = "/hashicorp.consul.internal.peering.PeeringService/TrustBundleRead";
const TRUST_BUNDLE_LIST: &str = "/hashicorp.consul.internal.peering.PeeringService/TrustBundleListByService";

/// Selects instances of a service.
#[derive(Clone, Debug, Default)]
pub(crate) struct InstanceQuery {
    pub(crate) service: GoStr,
    /// Empty: this datacenter.
    pub(crate) datacenter: GoStr,
    /// Empty: this cluster.
    pub(crate) peer: GoStr,
    /// A filter expression; empty: all instances.
    pub(crate) filter: GoStr,
    /// Selects the proxies, terminating gateways and native instances that accept mesh connections for the service.
    pub(crate) connect: bool,
}

impl InstanceQuery {
    /// The service's own instances in this datacenter.
    pub(crate) fn service(service: &GoStr) -> Self {
        Self { service: service.clone(), ..Self::default() }
    }

    /// The instances that accept mesh connections for the service in this datacenter.
    pub(crate) fn connect(service: &GoStr) -> Self {
        Self { connect: true, ..Self::service(service) }
    }
}

/// All that decides which callers may reach a service.
pub(super) struct InboundRules {
    pub(super) intentions: Intentions,
    /// A caller that matches no intention is allowed.
    pub(super) default_allow: bool,
    /// The trust bundles of the peers to which the service is exported.
    pub(super) bundles: TrustBundles,
}

impl Reader<'_> {
    /// Reads the roots of the CA. There are none before the leader has created the CA.
    pub(crate) fn roots(&mut self) -> Option<Arc<IndexedCaRoots>> {
        self.query::<connect_ca::Roots, _>(Visibility::Public, b"", DcSpecificRequest::default(), |roots| roots)
    }

    /// Reads one config entry. The inner `None`: it does not exist.
    pub(crate) fn entry(&mut self, kind: ConfigEntryKind, name: &GoStr) -> Option<Option<ConfigEntry>> {
        let visibility = if kind == ConfigEntryKind::Mesh { Visibility::Public } else { Visibility::Permissions };
        let subject = format!("{kind}/{name}");
        let request = ConfigEntryQuery { kind, name: name.clone(), ..Default::default() };
        let entry = self.query::<config_entry::Get, _>(visibility, subject.as_bytes(), request, |reply| reply.entry);
        entry.as_deref().cloned()
    }

    /// Reads the entries of a kind that the token may see.
    pub(crate) fn entries(&mut self, kind: ConfigEntryKind) -> Option<Arc<Vec<ConfigEntry>>> {
        let subject = kind.to_string();
        let request = ConfigEntryQuery { kind, ..Default::default() };
        self.query::<config_entry::List, _>(Visibility::Permissions, subject.as_bytes(), request, |reply| {
            reply.entries.unwrap_or_default()
        })
    }

    pub(super) fn jwt_providers(&mut self) -> Option<JwtProviders> {
        let entries = self.entries(ConfigEntryKind::JwtProvider)?;
        let providers = entries.iter().filter_map(|entry| match entry {
            ConfigEntry::JwtProvider(provider) => Some((provider.name.clone(), provider.clone())),
            _ => None,
        });
        Some(Arc::new(providers.collect::<BTreeMap<_, _>>()))
    }

    /// Reads what `proxy-defaults` and `service-defaults` say about the service that the request names.
    pub(crate) fn service_config(&mut self, request: ServiceConfigRequest) -> Option<Arc<ServiceConfig>> {
        let name = request.name.clone();
        self.query::<config_entry::ResolveServiceConfig, _>(Visibility::Permissions, &name, request, |reply| reply.0)
    }

    /// Reads the intentions towards a service, and whether a caller that matches none is allowed.
    fn intentions(&mut self, service: &GoStr) -> Option<(Intentions, bool)> {
        let entry = IntentionMatchEntry { partition: DEFAULT, namespace: DEFAULT, name: service.clone() };
        let matching = IntentionQueryMatch {
            match_type: IntentionMatchType::Destination,
            entries: Some(vec![entry]),
            with_sameness_groups: false,
        };
        let datacenter = self.environment().datacenter.clone();
        let request = IntentionQueryRequest { datacenter, matching: Some(matching), ..Default::default() };
        let keep =
            |reply: IndexedIntentionMatches| reply.matches.into_iter().flatten().next().flatten().unwrap_or_default();
        match self.environment().intention_default_allow {
            Some(own) => {
                Some((self.query::<intention::Match, _>(Visibility::Permissions, service, request, keep)?, own))
            }
            None => self.intentions_with_default(service, request, keep).as_deref().cloned(),
        }
    }

    /// Reads a compiled discovery chain. An empty `evaluate_in_datacenter` is this datacenter.
    pub(crate) fn chain(&mut self, mut request: DiscoveryChainRequest) -> Option<Arc<CompiledDiscoveryChain>> {
        (request.evaluate_in_namespace, request.evaluate_in_partition) = (DEFAULT, DEFAULT);
        if request.evaluate_in_datacenter.is_empty() {
            request.evaluate_in_datacenter = self.environment().datacenter.clone();
        }
        let name = request.name.clone();
        let chain = self.query::<discovery_chain::Get, _>(Visibility::Catalog, &name, request, |reply| reply.chain)?;
        (*chain).as_ref().map(|chain| Arc::clone(&chain.0))
    }

    /// Reads the instances of a service that the token may see.
    pub(crate) fn instances(&mut self, query: InstanceQuery) -> Option<Instances> {
        let InstanceQuery { service, datacenter, peer, filter, connect } = query;
        let mut subject = service.to_string();
        if !peer.is_empty() {
            subject += &format!("?peer={peer}");
        }
        if !filter.is_empty() {
            subject += &format!(" where {filter}");
        }
        let request = ServiceSpecificRequest {
            datacenter,
            peer_name: peer,
            service_name: service,
            connect,
            query_options: QueryOptions { filter, ..Default::default() },
            ..Default::default()
        };
        self.query::<health::ServiceNodes, _>(Visibility::Catalog, subject.as_bytes(), request, |reply| {
            reply.nodes.unwrap_or_default()
        })
    }

    /// Reads the mesh gateways of a datacenter. An empty name is this datacenter.
    pub(crate) fn mesh_gateways(&mut self, datacenter: &GoStr) -> Option<Instances> {
        let request = ServiceDumpRequest {
            datacenter: datacenter.clone(),
            service_kind: ServiceKind::MeshGateway,
            use_service_kind: true,
            nodes_only: true,
            ..Default::default()
        };
        self.query::<internal::ServiceDump, _>(Visibility::Catalog, b"mesh gateways", request, |reply| {
            reply.nodes.unwrap_or_default()
        })
    }

    /// Reads the trust bundle of a peer. It is also `None` if the peer has sent none.
    pub(crate) fn trust_bundle(&mut self, peer: &GoStr) -> Option<Arc<PeeringTrustBundle>> {
        let request = TrustBundleReadRequest { name: peer.to_string(), ..Default::default() };
        let bundle =
            self.grpc(TRUST_BUNDLE_READ, peer, &request, |reply: TrustBundleReadResponse| reply.bundle.map(Arc::new))?;
        (*bundle).clone()
    }

    /// Reads the intentions towards a service, and the trust bundles of the peers to which it is exported.
    ///
    /// An intention for a peer needs the peer's trust domain. Under a default of `allow`, leaving it out would admit the denied HTTP
    /// requests that a mesh gateway forwards, so the trust bundles are indispensable then.
    pub(super) fn inbound_rules(&mut self, service: &GoStr) -> Option<InboundRules> {
        let (intentions, bundles) = (self.intentions(service), self.trust_bundles(service, false));
        let (intentions, default_allow) = intentions?;
        let needs_bundles = default_allow && intentions.iter().any(|intention| !intention.source_peer.is_empty());
        let bundles = if needs_bundles { bundles? } else { bundles.unwrap_or_default() };
        Some(InboundRules { intentions, default_allow, bundles })
    }

    /// Reads the trust bundles of the peers to which a service is exported. For a mesh gateway of that name, it reads all bundles.
    pub(crate) fn trust_bundles(&mut self, service: &GoStr, is_mesh_gateway: bool) -> Option<TrustBundles> {
        let kind = if is_mesh_gateway { ServiceKind::MeshGateway.to_string() } else { String::new() };
        let request = TrustBundleListByServiceRequest { service_name: service.to_string(), kind, ..Default::default() };
        self.grpc(TRUST_BUNDLE_LIST, service, &request, |reply: TrustBundleListByServiceResponse| reply.bundles)
    }
}
