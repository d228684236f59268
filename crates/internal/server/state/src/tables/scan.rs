//! Full scans of the catalog, peer by peer, for snapshots and counts. They watch nothing.

use super::Tables;
use super::virtual_ip::as_saved;
use proconsul_structs::internal::ServiceVirtualIp;
use proconsul_structs::node::Node;
use std::sync::Arc;

impl Tables {
    /// Every node, in order of peers and folded names.
    pub fn all_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.all()
    }

    /// Every service's virtual IPs, as snapshots hold them, in order of peers and folded names.
    pub fn all_virtual_ips(&self) -> impl Iterator<Item = ServiceVirtualIp> {
        self.virtual_ips.all().map(|row| ServiceVirtualIp {
            service: row.service.clone(),
            ip: as_saved(row.offset),
            manual_ips: row.manual.clone(),
            raft_index: row.raft_index,
        })
    }
}
