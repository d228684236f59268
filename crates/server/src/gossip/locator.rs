//! Mesh gateways by which a server reaches other datacenters.
//!
//! Source: Consul 1.21.4, `agent/consul/gateway_locator.go`.
use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_discover::Entry;
use proconsul_msgpack::GoStr;
use proconsul_router::internal::Gateways;
use proconsul_state::{Peer, Store, WatchSet};
use proconsul_structs::{check::CRITICAL, federation::FederationState, health::CheckServiceNode, service::ServiceKind};
use tokio::time::Instant;

use super::{MeshGateways, discover};

/// Metadata of a mesh gateway that carries the traffic of servers.
const FEDERATION_KEY: &[u8] = b"consul-wan-federation";

/// Name of the address for other datacenters.
const WAN: &[u8] = b"wan";

/// Dials through local gateways that may fail in a row before the primary datacenter's own gateways are dialled.
const LOCAL_FAILURES_MAX: u32 = 3;

/// Shortest time between two lookups of the cloud auto-join entries in `primary_gateways`.
const LOOKUP_PAUSE: Duration = Duration::from_secs(10);

/// Port of a gateway for which a cloud provider gives none. `connect envoy -register` has the same default.
const GATEWAY_PORT_DEFAULT: u16 = 8443;

/// Finds a gateway for each connection to another datacenter.
pub(crate) struct Locator {
    store: Arc<Store>,
    primary_datacenter: String,
    /// `primary_gateways`, without its cloud auto-join entries.
    primary_gateways: Vec<String>,
    /// Cloud auto-join entries of `primary_gateways`.
    entries: Vec<String>,
    /// The addresses of the last lookup that found any.
    discovered: Mutex<Vec<String>>,
    /// End of the last lookup. It is locked while a lookup runs.
    looked_up: Arc<tokio::sync::Mutex<Option<Instant>>>,
    /// Dials of the primary datacenter that failed since the last one that succeeded.
    failures: AtomicU32,
    /// Number of the next choice, so that gateways take turns.
    turn: AtomicUsize,
}

impl Locator {
    pub(crate) fn new(store: Arc<Store>, primary_datacenter: &str, config: MeshGateways) -> Self {
        let mut primary_gateways = config.primary_gateways;
        let entries = primary_gateways.extract_if(.., |entry| Entry::is_meant(entry)).collect();
        Self {
            store,
            primary_datacenter: primary_datacenter.to_owned(),
            primary_gateways,
            entries,
            discovered: Mutex::default(),
            looked_up: Arc::default(),
            failures: AtomicU32::new(0),
            turn: AtomicUsize::new(0),
        }
    }

    /// Looks up the cloud auto-join entries before a dial that needs them: none of their gateways is known, or the last dial has failed.
    pub(super) async fn discover(self: &Arc<Self>, to: &str) {
        let is_current = !self.discovered.lock().is_empty() && self.failures.load(Relaxed) == 0;
        if self.entries.is_empty() || is_current || self.local_gateways(to).is_some() {
            return;
        }
        let Ok(mut looked_up) = Arc::clone(&self.looked_up).try_lock_owned() else { return };
        if looked_up.is_some_and(|end| end.elapsed() < LOOKUP_PAUSE) {
            return;
        }
        // A lookup may take longer than the dial may. Its result then serves the next dial.
        let locator = Arc::clone(self);
        let lookup = tokio::spawn(async move {
            let found = discover::addresses(&locator.entries, "primary_gateways").await;
            if !found.is_empty() {
                *locator.discovered.lock() = found.into_iter().map(with_port).collect();
            }
            *looked_up = Some(Instant::now());
        });
        let _ended = lookup.await;
    }

    /// Returns the gateways of this datacenter; `None` if the primary datacenter's own gateways are to be dialled.
    fn local_gateways(&self, to: &str) -> Option<Vec<String>> {
        let tables = self.store.snapshot();
        let (_, here) = tables.service_dump_of_kind(Peer::LOCAL, &ServiceKind::MeshGateway, &mut WatchSet::off());
        let here: Vec<String> = here.iter().filter_map(|gateway| address(gateway, false)).collect();
        let gets_through = !here.is_empty() && self.failures.load(Relaxed) < LOCAL_FAILURES_MAX;
        (to != self.primary_datacenter || gets_through).then_some(here)
    }

    /// Gateways of this datacenter lead everywhere. To the primary one its own gateways lead, too, which a datacenter needs until it has a
    /// gateway, or if its gateways do not get through.
    fn candidates(&self, to: &str) -> Vec<String> {
        if let Some(here) = self.local_gateways(to) {
            return here;
        }
        let tables = self.store.snapshot();
        let (_, state) = tables.record::<FederationState>(&[to.as_bytes()], &mut WatchSet::off());
        let gateways = state.as_ref().and_then(|state| state.mesh_gateways.as_deref()).unwrap_or_default();
        let mut there: Vec<String> = gateways.iter().filter_map(|gateway| address(gateway, true)).collect();
        there.extend(self.primary_gateways.iter().cloned());
        there.extend_from_slice(&self.discovered.lock());
        there.sort();
        there.dedup();
        there
    }
}

impl Gateways for Locator {
    fn pick(&self, to: &str) -> Option<String> {
        let mut gateways = self.candidates(to);
        let turn = self.turn.fetch_add(1, Relaxed);
        (!gateways.is_empty()).then(|| gateways.swap_remove(turn % gateways.len()))
    }

    fn dialled(&self, to: &str, reached: bool) {
        if to != self.primary_datacenter {
            return;
        }
        if reached {
            self.failures.store(0, Relaxed);
        } else {
            let _bounded = self.failures.try_update(Relaxed, Relaxed, |failures| failures.checked_add(1));
        }
    }
}

/// Address of a gateway, `HOST:PORT`; `None`: it carries no traffic of servers, or is not healthy. `wan`: it is dialled from another
/// datacenter.
fn address(gateway: &CheckServiceNode, wan: bool) -> Option<String> {
    let (node, service) = (gateway.node.as_ref()?, gateway.service.as_ref()?);
    let carries = service.meta.as_ref().and_then(|meta| meta.get(FEDERATION_KEY)).is_some_and(|value| **value == *b"1");
    let is_critical = gateway.checks.iter().flatten().any(|check| *check.status == *CRITICAL.as_bytes());
    if !carries || is_critical {
        return None;
    }
    let (mut host, mut port) = (&service.address, service.port);
    if let Some(tagged) = service.tagged_addresses.as_ref().and_then(|all| all.get(WAN)).filter(|_| wan) {
        host = &tagged.address;
        port = if tagged.port == 0 { port } else { tagged.port };
    }
    if host.is_empty() {
        let tagged = node.tagged_addresses.as_ref().and_then(|all| all.get(WAN)).filter(|_| wan);
        host = tagged.unwrap_or(&node.address);
    }
    Some(join(host, port))
}

fn with_port(address: String) -> String {
    address.parse().map_or(address, |ip: IpAddr| SocketAddr::new(ip, GATEWAY_PORT_DEFAULT).to_string())
}

fn join(host: &GoStr, port: i64) -> String {
    let host = host.to_str_lossy();
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests;
