//! Gossip members for tests.
use std::{net::IpAddr, sync::Arc, time::Instant};

use proconsul_gossip::{
    Member, Status, Versions,
    consul::{ServerTags, wan_name},
};
use proconsul_router::Area;

/// Member `NODE` of a datacenter's pool, or `NODE.DC` between datacenters, with a server port at this address.
pub(crate) fn member(area: Area, datacenter: &str, node: &str, address: [u8; 4], port: u16) -> Member {
    let name = match area {
        Area::Lan => node.to_owned(),
        Area::Wan => wan_name(node, datacenter),
    };
    let tags = ServerTags {
        datacenter: datacenter.to_owned(),
        node_id: format!("id of {node} in {datacenter}"),
        build: "1.21.4".to_owned(),
        port,
        ..ServerTags::default()
    };
    Member {
        name: name.into(),
        address: IpAddr::from(address),
        port: 8301,
        tags: Arc::new(tags.tags()),
        status: Status::Alive,
        versions: Versions::default(),
        since: Instant::now(),
    }
}
