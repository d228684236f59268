//! Rules for freeing a virtual IP.
//!
//! Each server computes the addresses from the log by itself, so all servers of a cluster must free an address at the same entry. A
//! cluster therefore follows Consul's rules, which may free an address that [a proxy still shows](super::stale), and never free some
//! others. A store that no cluster's leader has marked as replicated frees an address exactly when nothing uses it.

use proconsul_msgpack::GoStr;

use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::transaction::Transaction;

/// Event after which a name may no longer need its address.
#[derive(Clone, Copy)]
pub(in crate::tables) enum Release {
    /// Its last instance, or one of its config entries, was removed.
    Removed,
    /// Its last instance took another name.
    Renamed,
    /// The mesh lost its last proxy or native instance for it.
    Unreachable,
    /// A terminating gateway's entry no longer names it.
    Unlisted,
}

impl Tables {
    fn keeps_virtual_ip(&self, peer: Peer<'_>, name: &[u8], event: Release) -> bool {
        if self.services.has_instance_of(peer, name) {
            return true;
        }
        let (proxied, configured) = (self.services.has_way_to(peer, name), self.has_virtual_ip_by_config(name));
        if !self.shares_virtual_ips() {
            let mut gateways = self.terminating_rows(name);
            return proxied || (peer.is_local() && (configured || gateways.any(|row| !row.from_wildcard)));
        }
        match event {
            Release::Renamed | Release::Unreachable => true,
            Release::Unlisted if proxied => true,
            Release::Unlisted | Release::Removed => {
                configured || (self.virtual_ips.claims.has(name) && self.assigns_gateway_virtual_ips())
            }
        }
    }
}

impl Transaction<'_> {
    /// Frees a name's virtual IP, unless the rules let it keep the address.
    pub(in crate::tables) fn release_virtual_ip(&mut self, peer: Peer<'_>, name: &GoStr, event: Release) {
        if self.tables.virtual_ip(peer, name).is_some() && !self.tables.keeps_virtual_ip(peer, name, event) {
            self.free_virtual_ip(peer, name);
        }
    }
}
