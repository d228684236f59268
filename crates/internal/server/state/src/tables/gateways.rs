//! Services behind gateways, as `ingress-gateway` and `terminating-gateway` entries configure them.
//!
//! The table is derived from these entries and from the catalog, see [`derive`]. Snapshots do not have it; a restore derives it
//! again. Source: `catalog.go`, `gateway-services`.

mod addresses; // virtual IPs of services behind terminating gateways
mod derive; // derives the services behind a gateway

use super::Tables;
use super::keys::compose;
use super::services::StoredInstance;
use super::transaction::folded;
use crate::peer::Peer;
use crate::radix::Radix;
use crate::watch::{Watch, WatchSet};
use proconsul_msgpack::GoStr;
use proconsul_structs::Nested;
use proconsul_structs::Shared;
use proconsul_structs::config_entry::{ConfigEntry, ProxyDefaults};
use proconsul_structs::gateway::GatewayService;
use proconsul_structs::service::ServiceKind;
use std::sync::Arc;

/// Associations by gateway, service and port, and by service, gateway and port. Local names only.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Gateways {
    by_gateway: Radix<Arc<GatewayService>>,
    by_service: Radix<Arc<GatewayService>>,
}

/// Name that stands for all services in an entry.
const WILDCARD: &[u8] = b"*";
/// Protocol of a service without any protocol setting.
const DEFAULT_PROTOCOL: GoStr = GoStr::from_static("tcp");

impl Gateways {
    fn is_empty(&self) -> bool {
        self.by_gateway.is_empty()
    }

    fn get(&self, row: &GatewayService) -> Option<&Arc<GatewayService>> {
        self.by_gateway.get(&by_gateway(row))
    }

    /// Services behind a gateway, the `*` of its entry included.
    pub(super) fn of(&self, gateway: &[u8]) -> impl Iterator<Item = &Arc<GatewayService>> {
        self.by_gateway.values_below(&compose(&[gateway]))
    }

    /// Services behind one gateway, or behind every gateway.
    pub(super) fn of_one_or_all(&self, gateway: Option<&[u8]>) -> impl Iterator<Item = &Arc<GatewayService>> {
        self.by_gateway.values_below(&compose(gateway.as_slice()))
    }

    /// Gateways in front of a service.
    pub(super) fn serving(&self, service: &[u8]) -> impl Iterator<Item = &Arc<GatewayService>> {
        self.by_service.values_below(&compose(&[service]))
    }

    fn insert(&mut self, row: GatewayService) {
        let row = Arc::new(row);
        self.by_gateway.insert(&by_gateway(&row), Arc::clone(&row));
        self.by_service.insert(&by_service(&row), row);
    }

    fn remove(&mut self, row: &GatewayService) {
        self.by_gateway.remove(&by_gateway(row));
        self.by_service.remove(&by_service(row));
    }
}

fn by_gateway(row: &GatewayService) -> Vec<u8> {
    with_port(compose(&[&row.gateway.name, &row.service.name]).to_vec(), row.port)
}

fn by_service(row: &GatewayService) -> Vec<u8> {
    with_port(compose(&[&row.service.name, &row.gateway.name]).to_vec(), row.port)
}

/// Appends a port to a key, so that keys sort by its number.
fn with_port(mut key: Vec<u8>, port: i64) -> Vec<u8> {
    key.extend_from_slice(&(port ^ i64::MIN).to_be_bytes());
    key
}

impl Tables {
    /// The services behind one gateway, in order of folded names. Watches them. The index is the index of the gateway services
    /// table, or the modify index of the newest row if that is higher.
    pub fn gateway_services(&self, gateway: &[u8], watches: &mut WatchSet) -> (u64, Vec<Shared<GatewayService>>) {
        watches.add(|| Watch::gateway_services(gateway));
        self.shown(self.gateways.of(gateway), watches)
    }

    /// The services behind every gateway, in order of folded gateways and services. Watches them. The index is as for one
    /// gateway.
    pub fn every_gateway_service(&self, watches: &mut WatchSet) -> (u64, Vec<Shared<GatewayService>>) {
        watches.add(|| Watch::AllGatewayServices);
        self.shown(self.gateways.by_gateway.values(), watches)
    }

    /// Converts rows to the form of answers. Leaves out the `*` rows themselves, and each service that an ingress gateway has by
    /// `*` unless it speaks the listener's protocol. The protocol settings are then watched, and the index covers config entries
    /// too.
    fn shown<'a>(
        &self,
        rows: impl Iterator<Item = &'a Arc<GatewayService>>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<GatewayService>>) {
        let (mut index, mut shown) = (self.indexes.gateway_services, Vec::new());
        for row in rows {
            index = index.max(row.raft_index.modify_index);
            if *row.service.name == *WILDCARD {
                continue;
            }
            if row.from_wildcard && row.gateway_kind == ServiceKind::IngressGateway {
                let (own, protocol) = self.protocol_of(&row.service.name, watches);
                index = index.max(own);
                if protocol != row.protocol {
                    continue;
                }
            }
            shown.push(Shared(Arc::clone(row)));
        }
        (index, shown)
    }

    /// Returns the index that a blocking query for ingress gateways compares in addition to the index of its result,
    /// which decreases when a gateway is deregistered. It is the last change of the services behind any gateway, or
    /// [`passed_over_index`](Self::passed_over_index) if that is higher.
    pub fn ingress_index(&self) -> u64 {
        self.indexes.gateway_services.max(self.passed_over_index(Peer::LOCAL))
    }

    /// Protocol of a service, in lower case. Its `service-defaults` override the `proxy-defaults` even if they name no protocol.
    /// Watches both. The index is the index of the config entries table.
    pub fn protocol_of(&self, service: &[u8], watches: &mut WatchSet) -> (u64, GoStr) {
        let (index, own) = self.record::<ConfigEntry>(&[b"service-defaults", service], watches);
        let (_, all) = self.proxy_defaults(watches);
        let said = match own.as_deref() {
            Some(ConfigEntry::ServiceDefaults(own)) => Some(&own.protocol),
            _ => all.as_ref().map(|all| &all.protocol),
        };
        (index, said.filter(|name| !name.is_empty()).map_or(DEFAULT_PROTOCOL, |name| folded(name)))
    }

    /// The settings of all proxies. Watches them. The index is the index of the config entries table.
    pub fn proxy_defaults(&self, watches: &mut WatchSet) -> (u64, Option<Shared<Nested<ProxyDefaults>>>) {
        let (index, entry) = self.record::<ConfigEntry>(&[b"proxy-defaults", b"global"], watches);
        let found = match entry.as_deref() {
            Some(ConfigEntry::ProxyDefaults(found)) => Some(found.clone()),
            _ => None,
        };
        (index, found)
    }

    /// Watches what [`check_connect_service_nodes`](Self::check_connect_service_nodes) watches, without its answer.
    pub fn watch_connect(&self, peer: Peer<'_>, service: &[u8], watches: &mut WatchSet) {
        watches.add(|| Watch::connect(peer, service));
        if peer.is_local() {
            watches.add(|| Watch::gateway_services(service));
            let rows = self.gateways.serving(service).filter(|row| row.gateway_kind == ServiceKind::TerminatingGateway);
            rows.for_each(|row| watches.add(|| Watch::health(peer, &row.gateway.name)));
        }
    }

    /// The instances of gateways of one kind in front of a service, in order of folded names, nodes and ids. Watches the
    /// associations, and the instances with their checks. The index is the greatest of the associations and the gateways; zero
    /// without any.
    pub(super) fn gateways_serving(
        &self,
        service: &[u8],
        kind: &ServiceKind,
        watches: &mut WatchSet,
    ) -> (u64, Vec<&Arc<StoredInstance>>) {
        watches.add(|| Watch::gateway_services(service));
        let (mut index, mut found) = (0, Vec::new());
        for row in self.gateways.serving(service).filter(|row| row.gateway_kind == *kind) {
            let gateway = &row.gateway.name;
            watches.add(|| Watch::health(Peer::LOCAL, gateway));
            let before = found.len();
            found.extend(self.services.named(Peer::LOCAL, gateway));
            let own = self.service_index(Peer::LOCAL, gateway, found.len() > before);
            index = index.max(row.raft_index.modify_index).max(own);
        }
        (index, found)
    }
}
