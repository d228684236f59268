//! Builds the resources that a peer lacks from the state store's tables.
//!
//! No change is queued. Each resource has a slot with the indexes at which it was built and a digest of what was sent, and is built
//! again when the stream has room. So a slow peer costs no memory, and gets the newest state only.
mod instances; // instances as peers see them

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    mem,
    ops::Bound::{Excluded, Included, Unbounded},
    sync::Arc,
};

use proconsul_msgpack::GoStr;
use proconsul_proto::{
    pbpeering::{Peering, PeeringServerAddresses, PeeringTrustBundle},
    pbpeerstream::ExportedServiceList,
};
use proconsul_state::{Exports, Peer, RecordTable, Tables, Watch, WatchSet};
use proconsul_structs::{
    config_entry::ConfigEntry, connect_ca::CaRoot, health::CheckServiceNode, service::CONSUL_SERVICE,
};
use proconsul_types::internal::fold::fold;
use prost::Message;

use crate::{Key, Kind, MESSAGE_BYTES_MAX, addresses, resource::PROXY_SUFFIX};
use instances::Mesh;

/// Resources in one batch.
const BATCH_MAX: usize = 64;
/// Bytes after which a batch ends.
const BATCH_BYTES: usize = 1024 * 1024;
/// Room in a message for all but the resource's id and content.
const ENVELOPE_BYTES: usize = 256;

/// Encoded resource, or the reason why it cannot be sent.
type Content = Result<Vec<u8>, String>;

/// Exporter of one stream. The indexes of its tables must not go back.
#[derive(Debug)]
pub struct Exporter {
    source: Source,
    slots: BTreeMap<Key, Slot>,
    /// Service after which the next batch continues, so that busy services do not starve the others.
    cursor: Key,
    digests: RandomState,
}

/// Inputs that resources share.
#[derive(Debug)]
struct Source {
    peering: Arc<Peering>,
    datacenter: GoStr,
    trust_domain: Option<String>,
    exports: Exports,
    exports_index: Option<u64>,
    gateways: Vec<CheckServiceNode>,
    gateways_index: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// Index of the inputs at the last build.
    built: Option<u64>,
    /// Digest of the last content.
    sent: Option<u64>,
}

impl Exporter {
    /// Creates an exporter that has sent nothing. Without a trust domain there is no mesh, so no roots and no proxies.
    pub fn new(peering: Arc<Peering>, datacenter: GoStr, trust_domain: Option<String>) -> Self {
        let (exports, gateways) = Default::default();
        Self {
            source: Source {
                peering,
                datacenter,
                trust_domain,
                exports,
                exports_index: None,
                gateways,
                gateways_index: None,
            },
            slots: BTreeMap::new(),
            cursor: list_key(),
            digests: RandomState::new(),
        }
    }

    /// Changes after which [`poll`](Self::poll) may have more, or the peering may be deleted.
    pub fn watches() -> WatchSet {
        let catalog = [Watch::all_services, Watch::nodes, Watch::checks].map(|watch| watch(Peer::LOCAL));
        let records = [RecordTable::ConfigEntries, RecordTable::CaRoots, RecordTable::Peerings].map(Watch::Records);
        let mut watches = WatchSet::new();
        catalog.into_iter().chain(records).for_each(|watch| watches.add(|| watch));
        watches
    }

    /// Has a resource sent again, if it is still exported.
    pub fn forget(&mut self, key: &Key) {
        if let Some(slot) = self.slots.get_mut(key) {
            *slot = Slot::default();
        }
    }

    /// Builds the next batch of changed resources; an empty one if the peer is up to date. The list precedes the services on it.
    pub fn poll(&mut self, tables: &Tables, wanted: &BTreeSet<Kind>) -> Vec<(Key, Content)> {
        if self.source.refresh(tables) {
            self.assign_slots();
        }
        let (list, cursor) = (list_key(), self.cursor.clone());
        let ranges =
            [(Unbounded, Included(&list)), (Excluded(&cursor), Unbounded), (Excluded(&list), Included(&cursor))];
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for range in ranges {
            for (key, slot) in self.slots.range_mut::<Key, _>(range).filter(|(key, _)| is_wanted(key.0, wanted)) {
                let Some(content) = slot.update(key, &self.source, tables, &self.digests) else { continue };
                bytes += content.as_ref().map_or(0, Vec::len);
                batch.push((key.clone(), content));
                if key.0 == Kind::Service && (batch.len() >= BATCH_MAX || bytes >= BATCH_BYTES) {
                    self.cursor = key.clone();
                    return batch;
                }
            }
        }
        batch
    }

    /// Gives each exported resource a slot. A listed service without a chain has empty proxies, which remove earlier ones.
    fn assign_slots(&mut self) {
        let Exports { services, chains, .. } = &self.source.exports;
        let proxies = |name: &GoStr| Key(Kind::Service, format!("{name}{PROXY_SUFFIX}"));
        // The peer's catalog ignores letter case: empty proxies of `Web` would remove the proxies of `web`.
        let meshed: BTreeSet<_> = chains.iter().map(|name| fold(name)).collect();
        let unmeshed = services.iter().filter(|name| !meshed.contains(&fold(name)));
        let keys =
            [Key(Kind::TrustBundle, "roots".into()), Key(Kind::ServerAddresses, "server-addrs".into()), list_key()]
                .into_iter()
                .chain(services.iter().map(|name| Key(Kind::Service, name.to_string())))
                .chain(unmeshed.chain(chains).map(proxies));
        let before = mem::take(&mut self.slots);
        self.slots = keys.map(|key| (key.clone(), before.get(&key).copied().unwrap_or_default())).collect();
        // A list makes the peer remove all that is not on it: dropped resources, but also the proxies of chains without instances.
        if !self.slots.keys().eq(before.keys()) {
            let resent = chains.difference(services).map(proxies).chain([list_key()]);
            self.slots.extend(resent.map(|key| (key, Slot::default())));
        }
    }
}

impl Slot {
    /// Builds the resource if its inputs have changed, and returns it if it differs from the last one.
    fn update(&mut self, key: &Key, source: &Source, tables: &Tables, digests: &RandomState) -> Option<Content> {
        let index = source.index(key, tables);
        if self.built.replace(index) == Some(index) {
            return None;
        }
        let content =
            source.build(key, tables)?.and_then(|content| match content.len() + key.1.len() + ENVELOPE_BYTES {
                ..=MESSAGE_BYTES_MAX => Ok(content),
                _ => Err(format!("its message is longer than {MESSAGE_BYTES_MAX} bytes")),
            });
        let digest = digests.hash_one(&content);
        (self.sent.replace(digest) != Some(digest)).then_some(content)
    }
}

impl Source {
    /// Reads the inputs that have changed. True if the exported names may be among them.
    fn refresh(&mut self, tables: &Tables) -> bool {
        let indexes = &tables.indexes;
        let gateways = indexes.service_kind(Peer::LOCAL, b"mesh-gateway").max(tables.passed_over_index(Peer::LOCAL));
        if self.gateways_index.replace(gateways) != Some(gateways) {
            self.gateways = addresses::gateways(tables);
        }
        let names = indexes.kind_names(b"typical").max(indexes.kind_names(b"connect-enabled"));
        let exports = names.max(indexes.gateway_services).max(tables.table_index::<ConfigEntry>());
        let has_changed = self.exports_index.replace(exports) != Some(exports);
        if has_changed {
            self.exports = tables.exports_to(&self.peering, &mut WatchSet::off());
        }
        has_changed
    }

    /// Index that moves with every change of a resource.
    fn index(&self, Key(kind, id): &Key, tables: &Tables) -> u64 {
        let shared = self.exports_index.max(self.gateways_index).unwrap_or_default();
        let health = |name: &str| {
            tables.check_service_nodes_index(Peer::LOCAL, name.as_bytes()).max(tables.passed_over_index(Peer::LOCAL))
        };
        match kind {
            Kind::TrustBundle => tables.table_index::<CaRoot>(),
            Kind::ServerAddresses => shared.max(health(CONSUL_SERVICE)),
            Kind::Service if !id.ends_with(PROXY_SUFFIX) => health(id),
            Kind::Service | Kind::ServiceList => shared,
        }
    }

    /// Encodes a resource; `None`: the peer is better off with what it has.
    fn build(&self, Key(kind, id): &Key, tables: &Tables) -> Option<Content> {
        let names = self.exports.services.iter().map(ToString::to_string);
        Some(match kind {
            Kind::TrustBundle => Ok(self.trust_bundle(tables)?.encode_to_vec()),
            Kind::ServerAddresses => {
                Ok(PeeringServerAddresses { addresses: addresses::alive(tables).ok()? }.encode_to_vec())
            }
            Kind::ServiceList => Ok(ExportedServiceList { services: names.collect() }.encode_to_vec()),
            Kind::Service => self.service(id, tables),
        })
    }

    fn trust_bundle(&self, tables: &Tables) -> Option<PeeringTrustBundle> {
        let (_, roots) = tables.records::<CaRoot>(&mut WatchSet::off());
        Some(PeeringTrustBundle {
            trust_domain: self.trust_domain.clone().filter(|_| !roots.is_empty())?,
            root_pe_ms: roots.iter().map(|root| root.root_cert.to_string()).collect(),
            exported_partition: self.peering.partition.clone(),
            ..PeeringTrustBundle::default()
        })
    }

    /// Encodes an `ExportedService`, whose only field is the list of instances.
    fn service(&self, id: &str, tables: &Tables) -> Content {
        let nodes = match (id.strip_suffix(PROXY_SUFFIX), &self.trust_domain) {
            (None, _) => instances::of_service(tables, id)?,
            (Some(name), Some(trust_domain)) if self.exports.chains.contains(name.as_bytes()) => {
                let Self { peering, datacenter, gateways, .. } = self;
                let proxies = Mesh { peer: &peering.name, datacenter, trust_domain, gateways }.proxies(tables, name)?;
                proxies.iter().map(Message::encode_to_vec).collect()
            }
            (Some(_), _) => Vec::new(),
        };
        let mut message = Vec::new();
        prost::encoding::bytes::encode_repeated(1, &nodes, &mut message);
        Ok(message)
    }
}

/// As with Consul, the list comes with the subscription to services.
fn is_wanted(kind: Kind, wanted: &BTreeSet<Kind>) -> bool {
    wanted.contains(if kind == Kind::ServiceList { &Kind::Service } else { &kind })
}

fn list_key() -> Key {
    Key(Kind::ServiceList, "exported-service-list".into())
}
