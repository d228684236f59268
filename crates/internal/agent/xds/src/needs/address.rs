//! The address at which a proxy dials an instance.
use std::{net::IpAddr, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::health::CheckServiceNode;

use super::Instances;

const WAN: &[u8] = b"wan";

/// Address of an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BestAddress {
    /// An IP address or a host name.
    pub(crate) host: GoStr,
    pub(crate) port: i64,
    /// `ModifyIndex` of the service or the node that the host is taken from.
    pub(crate) index: u64,
}

/// Returns the service's address, or else the node's. With `wan`, the address tagged `wan` comes first in both.
pub(crate) fn best_address(instance: &CheckServiceNode, wan: bool) -> BestAddress {
    let mut best = BestAddress::default();
    if let Some(service) = &instance.service {
        let tagged = service.tagged_addresses.as_ref().filter(|_| wan).and_then(|tagged| tagged.get(WAN));
        best.host = tagged.map_or(&service.address, |tagged| &tagged.address).clone();
        best.port = tagged.map(|tagged| tagged.port).filter(|port| *port != 0).unwrap_or(service.port);
        best.index = service.raft_index.modify_index;
    }
    if let Some(node) = instance.node.as_ref().filter(|_| best.host.is_empty()) {
        let tagged = node.tagged_addresses.as_ref().filter(|_| wan).and_then(|tagged| tagged.get(WAN));
        best.host = tagged.unwrap_or(&node.address).clone();
        best.index = node.raft_index.modify_index;
    }
    best
}

/// Returns the instances that a proxy in `datacenter` dials by host name. EDS carries only IP addresses, so a cluster with any such
/// instance resolves them by DNS, and leaves the other instances out. With an empty `datacenter`, every instance counts as remote.
pub(crate) fn with_hostnames(instances: &[CheckServiceNode], datacenter: &[u8]) -> Instances {
    let has_hostname = |instance: &&CheckServiceNode| {
        let is_remote = instance.node.as_ref().is_none_or(|node| *node.datacenter != *datacenter);
        best_address(instance, is_remote).host.to_str().is_none_or(|host| host.parse::<IpAddr>().is_err())
    };
    Arc::new(instances.iter().filter(has_hostname).cloned().collect())
}
