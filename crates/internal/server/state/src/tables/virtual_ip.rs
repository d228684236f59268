//! Virtual IPs of mesh services.
//!
//! A service that the mesh can reach gets one address out of 240.0.0.0/4. Once that is freed, it goes to the next service. A
//! service with an address may also have manual ones, each of which belongs to one service only. Source: `catalog.go`; golden case
//! `catalog/connect-proxy`.

mod flags; // the system metadata that turns virtual IPs on
mod gateway_claims; // services whose virtual IP a terminating gateway keeps
mod release; // rules for freeing an address
mod stale; // proxies that show a freed address

pub(super) use release::Release;

use super::Tables;
use super::keys::of_peer;
use super::transaction::Transaction;
use crate::peer::Peer;
use crate::radix::Radix;
use crate::watch::{Change, RecordTable};
use bytes::Bytes;
use gateway_claims::GatewayClaims;
use proconsul_msgpack::GoStr;
use proconsul_structs::catalog::ServiceName;
use proconsul_structs::exported::PeeredServiceName;
use proconsul_structs::internal::{AssignServiceManualVipsResponse, FreeVirtualIp, IpBytes, ServiceVirtualIp};
use proconsul_structs::raft::RaftIndex;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Start of the range. The first address that is assigned is the next one.
pub(crate) const VIRTUAL_IP_START: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);
/// Offset from the start at which the range is exhausted.
pub(crate) const VIRTUAL_IP_OFFSET_END: u32 = Ipv4Addr::new(15, 255, 255, 254).to_bits();

/// Tag of the virtual IP among a service's tagged addresses.
pub const TAGGED_ADDRESS_VIRTUAL_IP: &str = "consul-virtual";

/// Virtual IPs of a service.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct VirtualIp {
    pub(super) service: PeeredServiceName,
    /// Offset of the address from the start of the range.
    pub(super) offset: u32,
    /// Manual addresses, in order; nil until any are assigned.
    pub(super) manual: Option<Vec<GoStr>>,
    pub(super) raft_index: RaftIndex,
}

/// Addresses by peer and folded service name, holders of manual addresses, freed offsets, the last offset taken from the
/// range, and the claims of terminating gateways.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct VirtualIps {
    assigned: Radix<Arc<VirtualIp>>,
    /// Keys into `assigned`, by the text of a manual address.
    manual: Radix<Arc<[u8]>>,
    freed: Radix<()>,
    counter: u32,
    claims: GatewayClaims,
}

impl VirtualIps {
    /// Addresses of every service, peer by peer.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<VirtualIp>> {
        self.assigned.values()
    }

    /// Freed addresses, then the last one taken from the range, in the form in which Consul saves them.
    pub(super) fn free(&self) -> impl Iterator<Item = FreeVirtualIp> {
        let mut cursor = self.freed.below(&[]);
        let mut freed = Vec::new();
        while let Some((key, ())) = cursor.advance() {
            let offset = key.try_into().ok().map(u32::from_be_bytes);
            freed.extend(offset.map(|offset| FreeVirtualIp { ip: as_saved(offset), is_counter: false }));
        }
        let counter = (self.counter != 0).then(|| FreeVirtualIp { ip: as_saved(self.counter), is_counter: true });
        freed.into_iter().chain(counter)
    }

    /// Replaces the addresses of a service, and indexes the manual ones.
    fn put(&mut self, key: &[u8], row: VirtualIp) {
        let new: Vec<GoStr> = row.manual.clone().unwrap_or_default();
        let old = self.assigned.insert(key, Arc::new(row));
        for address in old.iter().flat_map(|old| old.manual.iter().flatten()) {
            self.manual.remove(address);
        }
        for address in &new {
            self.manual.insert(address, Arc::from(key));
        }
    }
}

impl Tables {
    /// The virtual IP of a mesh service, if it has one.
    pub fn virtual_ip(&self, peer: Peer<'_>, service: &[u8]) -> Option<Ipv4Addr> {
        self.virtual_ips.assigned.get(&of_peer(peer, [service])).map(|row| address(row.offset))
    }

    /// True if a service with this name in this spelling has a virtual IP, in this cluster or imported from any peer.
    pub fn has_virtual_ip_in_any_peer(&self, service: &GoStr) -> bool {
        let assigned = &self.virtual_ips.assigned;
        let first_of_next_peer = |row: &&Arc<VirtualIp>| {
            // The two zeros that end the peer's name become the smallest end that sorts behind all of its rows.
            let mut behind = of_peer(Peer::named(&row.service.peer), []);
            *behind.last_mut()? = 1;
            assigned.values_behind(&behind).next()
        };
        std::iter::successors(assigned.values().next(), first_of_next_peer)
            .filter_map(|first| assigned.get(&of_peer(Peer::named(&first.service.peer), [service])))
            .any(|row| row.service.service_name.name == *service)
    }

    /// The manual addresses of a mesh service.
    pub fn virtual_ips_by_hand(&self, peer: Peer<'_>, service: &[u8]) -> Vec<GoStr> {
        let row = self.virtual_ips.assigned.get(&of_peer(peer, [service]));
        row.and_then(|row| row.manual.clone()).unwrap_or_default()
    }
}

/// Access for restores: the table is as the file has it.
impl Tables {
    pub(crate) fn restore_virtual_ip(&mut self, record: ServiceVirtualIp) -> Result<(), &'static str> {
        let offset = offset(&record.ip).ok_or(NO_ADDRESS)?;
        let ServiceVirtualIp { service, manual_ips, raft_index, .. } = record;
        let peer = Peer::named(&service.peer);
        let key = of_peer(peer, [&service.service_name.name]);
        self.indexes.virtual_ips = self.indexes.virtual_ips.max(raft_index.modify_index);
        if !peer.is_local() {
            let imported = &mut self.indexes.imported_virtual_ips;
            *imported = raft_index.modify_index.max(*imported);
        }
        self.virtual_ips.put(&key, VirtualIp { service, offset, manual: manual_ips, raft_index });
        Ok(())
    }

    /// Restores a freed address, or the last one taken from the range.
    pub(crate) fn restore_free_virtual_ip(&mut self, record: &FreeVirtualIp) -> Result<(), &'static str> {
        let offset = offset(&record.ip).ok_or(NO_ADDRESS)?;
        if record.is_counter {
            self.virtual_ips.counter = offset;
        } else {
            self.virtual_ips.freed.insert(&offset.to_be_bytes(), ());
        }
        Ok(())
    }
}

const NO_ADDRESS: &str = "it contains an invalid virtual IP";

impl Transaction<'_> {
    /// Returns the service's address. Assigns one if there is none yet. The caller has checked that virtual IPs are turned on.
    pub(super) fn assign_virtual_ip(&mut self, peer: Peer<'_>, service: &GoStr) -> Result<Ipv4Addr, String> {
        let key = of_peer(peer, [service]);
        let table = &mut self.tables.virtual_ips;
        if let Some(row) = table.assigned.get(&key) {
            return Ok(address(row.offset));
        }
        let freed = table.freed.first().and_then(|(offset, _)| offset.try_into().ok()).map(u32::from_be_bytes);
        let offset = match freed {
            Some(offset) => {
                table.freed.remove(&offset.to_be_bytes());
                offset
            }
            None if table.counter + 1 >= VIRTUAL_IP_OFFSET_END => {
                return Err("cannot allocate any more unique service virtual IPs".into());
            }
            None => {
                table.counter += 1;
                table.counter
            }
        };
        let service_name = ServiceName { name: service.clone() };
        let row = VirtualIp {
            service: PeeredServiceName { service_name, peer: GoStr::from(peer.name()) },
            offset,
            manual: None,
            raft_index: RaftIndex { create_index: self.index, modify_index: self.index },
        };
        table.put(&key, row);
        self.virtual_ip_changed(peer, &key);
        self.note_changed_destination(service);
        Ok(address(offset))
    }

    /// Frees a service's address, if it has one.
    fn free_virtual_ip(&mut self, peer: Peer<'_>, service: &[u8]) {
        let is_shared = self.tables.shares_virtual_ips();
        let key = of_peer(peer, [service]);
        let table = &mut self.tables.virtual_ips;
        let Some(row) = table.assigned.remove(&key) else { return };
        for address in row.manual.iter().flatten() {
            table.manual.remove(address);
        }
        if is_shared {
            // Consul remembers only the address that was freed last.
            table.freed = Radix::new();
        }
        table.freed.insert(&row.offset.to_be_bytes(), ());
        self.virtual_ip_changed(peer, &key);
        self.note_changed_destination(service);
    }

    /// Assigns these manual addresses to a service, and takes them from other services. Does nothing if the service has no
    /// virtual IP.
    pub(super) fn assign_manual_ips(&mut self, request: &ServiceVirtualIp) -> AssignServiceManualVipsResponse {
        let peer = Peer::named(&request.service.peer);
        let key = of_peer(peer, [&request.service.service_name.name]);
        let table = &self.tables.virtual_ips;
        let Some(own) = table.assigned.get(&key).cloned() else { return AssignServiceManualVipsResponse::default() };
        let wanted: BTreeSet<&GoStr> = request.manual_ips.iter().flatten().collect();
        let holders = wanted.iter().filter_map(|address| table.manual.get(address));
        let others: BTreeSet<Arc<[u8]>> = holders.filter(|holder| ***holder != *key).cloned().collect();
        let unassigned_from =
            others.iter().filter_map(|holder| self.unassign_manual_ips(holder, &wanted)).collect::<Vec<_>>();
        let now: BTreeSet<&GoStr> = own.manual.iter().flatten().collect();
        if now != wanted {
            let mut manual = request.manual_ips.clone();
            manual.as_deref_mut().unwrap_or_default().sort();
            let raft_index = RaftIndex { modify_index: self.index, ..own.raft_index };
            let row = VirtualIp { manual, raft_index, ..VirtualIp::clone(&own) };
            self.tables.virtual_ips.put(&key, row);
            self.virtual_ip_changed(peer, &key);
        }
        let unassigned_from = (!unassigned_from.is_empty()).then_some(unassigned_from);
        AssignServiceManualVipsResponse { found: true, unassigned_from }
    }

    /// Takes these manual addresses from a service that has some of them.
    fn unassign_manual_ips(&mut self, holder: &[u8], wanted: &BTreeSet<&GoStr>) -> Option<PeeredServiceName> {
        let row = self.tables.virtual_ips.assigned.get(holder)?.clone();
        let left: Vec<_> = row.manual.iter().flatten().filter(|address| !wanted.contains(address)).cloned().collect();
        let raft_index = RaftIndex { modify_index: self.index, ..row.raft_index };
        let service = row.service.clone();
        let less = VirtualIp { manual: (!left.is_empty()).then_some(left), raft_index, ..VirtualIp::clone(&row) };
        self.tables.virtual_ips.put(holder, less);
        self.virtual_ip_changed(Peer::named(&service.peer), holder);
        Some(service)
    }

    fn virtual_ip_changed(&mut self, peer: Peer<'_>, key: &[u8]) {
        self.tables.indexes.virtual_ips = self.index;
        if !peer.is_local() {
            self.tables.indexes.imported_virtual_ips = self.index;
        }
        self.changes.note(Change::Record(RecordTable::VirtualIps, GoStr::from(key)));
    }
}

/// Offset as Consul saves it: as an IPv4 address mapped to IPv6.
pub(super) fn as_saved(offset: u32) -> IpBytes {
    IpBytes(Some(Bytes::copy_from_slice(&Ipv4Addr::from_bits(offset).to_ipv6_mapped().octets())))
}

/// Decodes an offset that Consul saved.
fn offset(saved: &IpBytes) -> Option<u32> {
    match saved.addr()? {
        IpAddr::V4(address) => Some(address.to_bits()).filter(|offset| *offset < VIRTUAL_IP_OFFSET_END),
        // A dual-stack server of a later version may save it as an IPv6 address.
        IpAddr::V6(address) => u32::try_from(address.to_bits()).ok().filter(|offset| *offset < VIRTUAL_IP_OFFSET_END),
    }
}

fn address(offset: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(VIRTUAL_IP_START.to_bits() + offset)
}
