//! Bound on the size of the catalog that is imported from one peer.
use proconsul_state::{Entry, Peer, Tables, WatchSet};
use serde::Serialize;

/// [Weight](weight) of one peer's nodes, instances and checks.
const CATALOG_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Weight of a virtual IP, without its names.
const ADDRESS_BYTES: usize = 256;

/// Account of one peer. It counts every registration as growth, and weighs the catalog only when that estimate reaches the bound.
#[derive(Debug)]
pub(crate) struct Quota {
    pub(crate) bytes_max: usize,
    /// Bytes that are certain to be free.
    free: usize,
}

impl Default for Quota {
    fn default() -> Self {
        Self { bytes_max: CATALOG_BYTES_MAX, free: 0 }
    }
}

impl Quota {
    /// Takes room for the registrations among `entries`.
    pub(super) fn admit(&mut self, tables: &Tables, peer: Peer<'_>, entries: &[Entry]) -> Result<(), String> {
        let needed = entries.iter().map(|entry| if let Entry::Register(it) = entry { weight(it) } else { 0 }).sum();
        if needed > self.free {
            self.free = self.bytes_max.saturating_sub(used(tables, peer));
        }
        let full = || format!("the catalog of this peer would exceed {} bytes", self.bytes_max);
        self.free = self.free.checked_sub(needed).ok_or_else(full)?;
        Ok(())
    }
}

/// Weight of a peer's catalog. Virtual IPs count too, as Consul's rules let them outlive their services.
fn used(tables: &Tables, peer: Peer<'_>) -> usize {
    let (_, nodes) = tables.nodes_with_all(peer, &mut WatchSet::off());
    let (_, addressed) = tables.imported_upstreams(&mut WatchSet::off());
    let addresses = addressed.iter().filter(|it| Peer::named(&it.peer).is(peer)).map(|it| weight(it) + ADDRESS_BYTES);
    nodes.iter().map(|it| weight(&(&it.node, &it.services, &it.checks))).chain(addresses).sum()
}

/// Size of records in the log, where empty fields take room as they do in memory. Records without an encoding fit nowhere.
pub(super) fn weight(records: &impl Serialize) -> usize {
    proconsul_msgpack::to_vec(records).map_or(CATALOG_BYTES_MAX, |encoded| encoded.len())
}
