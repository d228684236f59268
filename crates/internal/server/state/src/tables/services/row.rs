//! Service instance as it is stored, and the forms in which responses show it.

use std::cmp::Ordering;
use std::fmt;
use std::iter::from_fn;
use std::mem::take;
use std::sync::Arc;

use proconsul_msgpack::{Carrier, GoStr};
use proconsul_structs::List;
use proconsul_structs::node::Node;
use proconsul_structs::proxy::ConnectProxyConfig;
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::service::{NodeService, ServiceAddress, ServiceKind, ServiceNode, Weights};

use crate::compact::{Internable, Interned, Packed, Packer, Tags, compare_folded};
use crate::peer::Peer;

/// Weights of a service without valid ones.
const DEFAULT_WEIGHTS: Weights = Weights { passing: 1, warning: 1 };
/// Largest weight that DNS can carry.
const WEIGHT_MAX: i64 = 65_535;

// Positions in the texts of a row.
const ID: usize = 0;
const NODE: usize = 1;
const ADDRESS: usize = 2;
const TAGGED_ADDRESSES: usize = 7;

/// Service instance as the state store holds it: the fields that usually differ between instances, and a reference to the rest.
///
/// It is immutable. A change of the instance or of its node replaces it, so its address identifies its content while it lives.
pub struct StoredInstance {
    host: Arc<Node>,
    profile: Interned<Profile>,
    /// The id, the node's name as the registration spelled it, the address, the port, the proxy's destination id and local port,
    /// whether there is a map of tagged addresses, and name, address and port of each tagged address.
    texts: Packed,
    raft_index: RaftIndex,
}

/// Fields that the instances of a service usually have in common.
#[derive(PartialEq)]
struct Profile {
    name: GoStr,
    tags: Tags,
    /// Keys and values, alternating.
    meta: Option<Packed>,
    /// The service without the fields that are stored elsewhere: its kind, peer, weights, mesh settings and unknown fields. Most
    /// services outside the mesh share one template.
    template: Interned<NodeService>,
}

impl Internable for Profile {
    fn describe(&self, out: &mut Vec<u8>) {
        self.tags.describe_part(out);
        self.template.describe_part(out);
        out.extend_from_slice(&self.name);
        out.push(u8::from(self.meta.is_some()));
        out.extend_from_slice(self.meta.as_ref().map(Packed::as_bytes).unwrap_or_default());
    }

    fn is_same(&self, other: &Self) -> bool {
        self.template.is(&other.template) && self == other
    }
}

/// Sets the fields of a registered service that the state store decides.
pub(super) fn normalize(service: &mut NodeService) {
    service.weights = Some(service.weights.filter(makes_sense).unwrap_or(DEFAULT_WEIGHTS));
    service.locally_registered_as_sidecar = false;
}

fn makes_sense(weights: &Weights) -> bool {
    (1..=WEIGHT_MAX).contains(&weights.passing) && (0..=WEIGHT_MAX).contains(&weights.warning)
}

/// Name that the mesh reaches through an instance of the service `name`: a proxy's destination, or the service itself if it is native.
pub(in crate::tables) fn destination_of<'a>(name: &'a GoStr, service: &'a NodeService) -> Option<&'a GoStr> {
    let name = match service.kind {
        ServiceKind::ConnectProxy => &service.proxy.destination_service_name,
        _ if service.connect.native => name,
        _ => return None,
    };
    (!name.is_empty()).then_some(name)
}

impl StoredInstance {
    /// Creates an instance. `node` is the host's name as the registration spelled it.
    pub(super) fn new(node: &[u8], mut service: NodeService, host: Arc<Node>) -> Self {
        normalize(&mut service);
        let mut texts = Packer::new();
        texts.text(&take(&mut service.id)).text(node).text(&take(&mut service.address)).number(take(&mut service.port));
        texts.text(&take(&mut service.proxy.destination_service_id));
        texts.number(take(&mut service.proxy.local_service_port)).number(service.tagged_addresses.is_some().into());
        for (name, tagged) in service.tagged_addresses.take().iter().flatten() {
            texts.text(name).text(&tagged.address).number(tagged.port);
        }
        let meta = service.meta.take().map(|meta| {
            meta.iter().fold(&mut Packer::new(), |pairs, (key, value)| pairs.text(key).text(value)).finish()
        });
        let (name, tags) = (take(&mut service.service), Tags::new(service.tags.take()));
        let raft_index = take(&mut service.raft_index);
        let profile = Interned::new(Profile { name, tags, meta, template: Interned::template(service) });
        Self { host, profile, texts: texts.finish(), raft_index }
    }

    /// Returns the same instance on a newer version of its node.
    pub(super) fn on(&self, host: Arc<Node>) -> Self {
        let (profile, texts) = (self.profile.clone(), self.texts.clone());
        Self { host, profile, texts, raft_index: self.raft_index }
    }

    /// Builds the service as it was registered, with the fields that the state store filled in.
    pub fn service(&self) -> NodeService {
        let Profile { name, tags, meta, template } = &*self.profile;
        proconsul_budget::spend_on_bytes(self.texts.as_bytes().len() + self.shared_bytes());
        let (mut service, mut texts) = (NodeService::clone(template), self.texts.read());
        service.id = texts.text();
        let _node = texts.next();
        service.address = texts.text();
        service.port = texts.number();
        service.proxy.destination_service_id = texts.text();
        service.proxy.local_service_port = texts.number();
        if texts.number() != 0 {
            let tagged =
                || Some((texts.next()?.into(), ServiceAddress { address: texts.text(), port: texts.number() }));
            service.tagged_addresses.get_or_insert_default().extend(from_fn(tagged));
        }
        if let Some(mut pairs) = meta.as_ref().map(Packed::read) {
            service.meta.get_or_insert_default().extend(from_fn(|| Some((pairs.next()?.into(), pairs.text()))));
        }
        service.service = name.clone();
        service.tags = List::clone(tags);
        service.raft_index = self.raft_index;
        service
    }

    /// Builds the row of `Catalog.ServiceNodes`, with fields of the node. No list or map of the service's own is nil, except for empty
    /// tagged addresses, which are always nil.
    pub fn row(&self) -> ServiceNode {
        let (service, host) = (self.service(), &self.host);
        // A row has each field of the service under a longer key: `Ports` is `ServicePorts`.
        let unknown = service.may_have_unknown_fields().then(|| service.unknown_fields().with_prefix("Service"));
        let mut row = ServiceNode {
            id: host.id.clone(),
            node: self.node_name().into(),
            address: host.address.clone(),
            datacenter: host.datacenter.clone(),
            tagged_addresses: host.tagged_addresses.clone(),
            node_meta: host.meta.clone(),
            service_kind: service.kind,
            service_id: service.id,
            service_name: service.service,
            service_tags: Some(service.tags.unwrap_or_default()),
            service_address: service.address,
            service_tagged_addresses: service.tagged_addresses.filter(|addresses| !addresses.is_empty()),
            service_weights: service.weights.unwrap_or(DEFAULT_WEIGHTS),
            service_meta: Some(service.meta.unwrap_or_default()),
            service_port: service.port,
            service_socket_path: service.socket_path,
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: service.proxy,
            service_connect: service.connect,
            service_locality: service.locality,
            peer_name: service.peer_name,
            raft_index: service.raft_index,
        };
        if let Some(unknown) = unknown {
            row.set_unknown_fields(unknown);
        }
        row
    }

    /// Estimates the memory of one built form in bytes, for the limits of caches.
    pub fn built_bytes(&self) -> usize {
        let of_node = [&self.host.meta, &self.host.tagged_addresses].into_iter().flatten().flatten();
        let of_node: usize = of_node.map(|(key, value)| 2 * size_of::<GoStr>() + key.len() + value.len()).sum();
        size_of::<ServiceNode>() + of_node + 2 * (self.texts.as_bytes().len() + self.shared_bytes())
    }

    fn shared_bytes(&self) -> usize {
        self.profile.bytes() + self.profile.tags.bytes() + self.profile.template.bytes()
    }

    /// Its node.
    pub fn node(&self) -> &Arc<Node> {
        &self.host
    }

    /// Name of its node, as its registration spelled it.
    pub fn node_name(&self) -> &[u8] {
        self.texts.get(NODE)
    }

    /// Its id.
    pub fn id(&self) -> &[u8] {
        self.texts.get(ID)
    }

    /// Name of its service.
    pub fn name(&self) -> &GoStr {
        &self.profile.name
    }

    /// Its tags.
    pub fn tags(&self) -> &List<GoStr> {
        &self.profile.tags
    }

    /// Its role in the mesh.
    pub fn kind(&self) -> &ServiceKind {
        &self.profile.template.kind
    }

    /// True if it speaks the mesh's protocol itself.
    pub fn is_native(&self) -> bool {
        self.profile.template.connect.native
    }

    /// Its settings as a proxy, without the id and the port of the instance that it stands for.
    pub fn shared_proxy_config(&self) -> &ConnectProxyConfig {
        &self.profile.template.proxy
    }

    /// The peered cluster that it was imported from, as it was registered.
    pub fn peer_name(&self) -> &GoStr {
        &self.profile.template.peer_name
    }

    pub(in crate::tables) fn peer(&self) -> Peer<'_> {
        Peer::named(self.peer_name())
    }

    pub(in crate::tables) fn raft_index(&self) -> RaftIndex {
        self.raft_index
    }

    /// Name that the mesh reaches through it.
    pub(in crate::tables) fn destination(&self) -> Option<&GoStr> {
        destination_of(self.name(), &self.profile.template)
    }

    /// True if its address, or one of its tagged addresses, is this one.
    pub(super) fn has_address(&self, address: &[u8]) -> bool {
        let mut tagged = self.texts.read().skip(TAGGED_ADDRESSES + 1).step_by(3);
        self.texts.get(ADDRESS) == address || tagged.any(|tagged| tagged == address)
    }

    /// True if both are known to have the same name, tags, metadata and mesh settings.
    pub(super) fn has_profile_of(&self, other: &Self) -> bool {
        self.profile.is(&other.profile)
    }

    /// Orders by folded id.
    pub(super) fn by_id(&self, other: &Self) -> Ordering {
        compare_folded(self.id(), other.id())
    }

    /// Orders by folded node and id.
    pub(in crate::tables) fn by_node_and_id(&self, other: &Self) -> Ordering {
        compare_folded(self.node_name(), other.node_name()).then_with(|| self.by_id(other))
    }
}

impl PartialEq for StoredInstance {
    fn eq(&self, other: &Self) -> bool {
        (&self.texts, self.raft_index, &self.profile, &self.host)
            == (&other.texts, other.raft_index, &other.profile, &other.host)
    }
}

impl fmt::Debug for StoredInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entry(&GoStr::from(self.node_name()), &self.service()).finish()
    }
}
