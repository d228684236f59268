//! Proxies that show a virtual IP which their destination has lost.
//!
//! In a cluster, Consul's [rules](super::release) free the address of a service without instances although its proxies remain. Their
//! tagged addresses would then attract the traffic of the next service that gets it. All servers must keep those rules, so the leader
//! corrects the result with an entry that all of them know: it stores such a proxy again, which gives it a current address.

use std::sync::Arc;

use proconsul_structs::txn::{RecordOp, TxnOp, TxnRequest, TxnServiceOp};

use super::{TAGGED_ADDRESS_VIRTUAL_IP, address};
use crate::Entry;
use crate::tables::keys::of_peer;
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

    fn has_stale_virtual_ip(&self, proxy: &StoredInstance) -> bool {
        let Some(destination) = proxy.destination() else { return false };
        let assigned = self.virtual_ips.assigned.get(&of_peer(proxy.peer(), [destination]));
        // Whatever was stored since the assignment has got that address.
        if assigned.is_some_and(|row| row.raft_index.create_index < proxy.raft_index().modify_index) {
            return false;
        }
        let shown =
            proxy.service().tagged_addresses.and_then(|mut all| all.remove(TAGGED_ADDRESS_VIRTUAL_IP.as_bytes()));
        shown.is_some_and(|shown| assigned.is_none_or(|row| shown.address != address(row.offset).to_string().as_str()))
    }
}
