//! Proxies that show a virtual IP which their destination has lost.
//!
//! In a cluster, Consul's [rules](super::release) free the address of a service without instances although its proxies remain. Their
//! tagged addresses would then attract the traffic of the next service that gets it. All servers must keep those rules, so the leader
//! corrects the result with an ordinary log entry, which Consul's servers understand too: it registers such a proxy again, which gives it
//! a current address. If it does so [before the next service is registered](Tables::virtual_ip_repair), the destination gets its own
//! address back.

use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::service::{NodeService, ServiceKind};
use proconsul_structs::txn::{RecordOp, TxnOp, TxnRequest, TxnServiceOp};

use super::{TAGGED_ADDRESS_VIRTUAL_IP, address};
use crate::Entry;
use crate::peer::Peer;
use crate::tables::keys::of_peer;
use crate::tables::services::destination_of;
use crate::tables::{StoredInstance, Tables};

impl Tables {
    /// Returns the proxies whose virtual IP is not their destination's. Visits every proxy.
    pub fn proxies_with_stale_virtual_ip(&self) -> Vec<Arc<StoredInstance>> {
        self.services.by_destination.below(&[]).filter(|proxy| self.has_stale_virtual_ip(proxy)).cloned().collect()
    }

    /// Returns the entry that stores this proxy again, if it is still registered with a stale virtual IP. The entry does nothing if another
    /// one changes or removes the proxy first.
    pub fn virtual_ip_refresh(&self, proxy: &StoredInstance) -> Option<Entry> {
        let proxy = self.services.get(proxy.peer(), proxy.node_name(), proxy.id())?;
        let step = TxnServiceOp { verb: RecordOp::Cas, node: proxy.node_name().into(), service: proxy.service() };
        let ops = Some(vec![TxnOp { service: Some(Box::new(step)), ..TxnOp::default() }]);
        self.has_stale_virtual_ip(proxy).then(|| Entry::Txn(Box::new(TxnRequest { ops, ..TxnRequest::default() })))
    }

    /// Returns the entry that gives the freed address back to a destination whose proxies still show it, after `removals` have been applied.
    /// Visits every proxy if an address is free.
    pub fn virtual_ip_repair(&self, removals: &[Arc<Entry>]) -> Option<Entry> {
        let mut after = self.clone();
        for (index, removal) in (self.indexes.virtual_ips + 1..).zip(removals) {
            after.advance(index, removal);
        }
        let (freed, _) = after.virtual_ips.freed.first()?;
        let freed = address(u32::from_be_bytes(freed.try_into().ok()?)).to_string();
        let stale = after.proxies_with_stale_virtual_ip();
        after.virtual_ip_refresh(stale.iter().find(|proxy| shown_by(proxy).is_some_and(|it| it == freed.as_str()))?)
    }

    /// Returns the index of the last change of a virtual IP.
    pub fn virtual_ips_index(&self) -> u64 {
        self.indexes.virtual_ips
    }

    /// Returns true if an entry may give a virtual IP to a service that has none. Rare kinds of entries are not looked into.
    pub fn may_take_virtual_ip(&self, entry: &Entry) -> bool {
        let lacks_one = |peer: &GoStr, service: &NodeService| {
            let destination = destination_of(&service.service, service);
            service.kind == ServiceKind::TerminatingGateway
                || destination.is_some_and(|name| self.virtual_ip(Peer::named(peer), name).is_none())
        };
        match entry {
            Entry::Register(request) => request.service.iter().any(|service| lacks_one(&request.peer_name, service)),
            Entry::Txn(request) => {
                let mut steps = request.ops.iter().flatten().filter_map(|op| op.service.as_ref());
                steps.any(|step| lacks_one(&step.service.peer_name, &step.service))
            }
            other => other.may_assign_virtual_ip(),
        }
    }

    fn has_stale_virtual_ip(&self, proxy: &StoredInstance) -> bool {
        let Some(destination) = proxy.destination() else { return false };
        let assigned = self.virtual_ips.assigned.get(&of_peer(proxy.peer(), [destination]));
        // Whatever was stored since the assignment has got that address.
        if assigned.is_some_and(|row| row.raft_index.create_index < proxy.raft_index().modify_index) {
            return false;
        }
        shown_by(proxy)
            .is_some_and(|shown| assigned.is_none_or(|row| shown != address(row.offset).to_string().as_str()))
    }
}

impl Entry {
    /// Returns true if the entry may remove an instance, and so free a virtual IP.
    pub fn may_remove_instance(&self) -> bool {
        let removes = |verb: &RecordOp| matches!(verb, RecordOp::Delete | RecordOp::DeleteCas);
        match self {
            Self::Deregister(request) => !request.service_id.is_empty() || request.check_id.is_empty(),
            Self::Txn(request) => request.ops.iter().flatten().any(|op| {
                op.node.as_ref().is_some_and(|step| removes(&step.verb))
                    || op.service.as_ref().is_some_and(|step| removes(&step.verb))
            }),
            _ => false,
        }
    }
}

/// Returns the virtual IP among a proxy's tagged addresses.
fn shown_by(proxy: &StoredInstance) -> Option<GoStr> {
    Some(proxy.service().tagged_addresses?.remove(TAGGED_ADDRESS_VIRTUAL_IP.as_bytes())?.address)
}
