//! This server's node in the catalog. The leader registers what gossip tells; the rest is the server's own to report, as an agent's.
use std::time::Duration;

use proconsul_gossip::Status;
use proconsul_services::Leadership;
use proconsul_state::{Peer, WatchSet};
use proconsul_structs::{
    Method,
    catalog::RegisterRequest,
    coordinate::CoordinateUpdateRequest,
    methods::{catalog::Register, coordinate::Update},
};
use serde::{Serialize, de::IgnoredAny};
use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::gossip::{COORDINATE_INTERVAL, point};

/// Time between two comparisons of the node with the catalog.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Keeps the node's metadata, tagged addresses and coordinate in the catalog, until the future is dropped.
    pub(super) async fn keep_own_node(&self, own: &RegisterRequest) {
        let mut reported = Instant::now();
        loop {
            sleep(COMPARE_INTERVAL).await;
            let is_alive = self.pools.lan.member(&self.here.node).is_some_and(|member| member.status == Status::Alive);
            let node = self.store.snapshot().node(Peer::named(b""), &own.node, &mut WatchSet::off()).1;
            let Some(node) = node.filter(|_| is_alive && self.raft().has_caught_up()) else { continue };
            if node.id == own.id && (&node.meta, &node.tagged_addresses) != (&own.node_meta, &own.tagged_addresses) {
                self.tell_leader(Register::ROW.name, own).await;
            }
            if reported.elapsed() >= COORDINATE_INTERVAL {
                reported = Instant::now();
                let coord = self.pools.lan.coordinate(&self.here.node).map(point);
                let (datacenter, node) = (own.datacenter.clone(), own.node.clone());
                self.tell_leader(
                    Update::ROW.name,
                    &CoordinateUpdateRequest { datacenter, node, coord, ..Default::default() },
                )
                .await;
            }
        }
    }

    async fn tell_leader(&self, method: &'static str, request: &impl Serialize) {
        let Ok(leader) = self.replicated.log.facts().leader.to_str_lossy().parse() else { return };
        if let Err(fault) = self.call::<IgnoredAny>(leader, method, request).await {
            tracing::debug!(method, %fault, "the leader did not take this node's report; it is sent again");
        }
    }
}
