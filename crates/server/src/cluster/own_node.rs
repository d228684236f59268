//! Keeps this server's node up to date in the catalog. The leader registers what it learns from gossip. The server reports its metadata,
//! tagged addresses and coordinate itself, as an agent does.
use std::{sync::Arc, time::Duration};

use proconsul_backend::{Backend, CallError, Origin};
use proconsul_gossip::{Status, internal::PoolInternals};
use proconsul_services::{ServerBackend, Services};
use proconsul_state::{Peer, WatchSet};
use proconsul_structs::{
    catalog::RegisterRequest,
    coordinate::CoordinateUpdateRequest,
    methods::{catalog::Register, coordinate::Update},
    query::WriteRequest,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{Cluster, runtime::until_multiple_of};
use crate::gossip::{COORDINATE_INTERVAL, point};

/// Time between two comparisons of the node with the catalog.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

/// What a server reports of itself.
pub(crate) struct OwnReports {
    pub(crate) node: watch::Receiver<RegisterRequest>,
    /// False with `disable_coordinates`.
    pub(crate) has_coordinate: bool,
}

impl Cluster {
    /// Keeps the node's metadata, tagged addresses and coordinate in the catalog, until the future is dropped.
    pub(super) async fn keep_own_node(&self, reports: &OwnReports, services: &Arc<Services>) {
        let backend = ServerBackend::of(services);
        let mut reported = Instant::now();
        loop {
            sleep(until_multiple_of(COMPARE_INTERVAL)).await;
            let own = reports.node.borrow().clone();
            let servers = self.pools.lan.servers();
            let is_alive = servers.iter().any(|it| *it.name == *self.here.node && it.status == Status::Alive);
            let node = self.store.snapshot().node(Peer::named(b""), &own.node, &mut WatchSet::off()).1;
            let Some(node) = node.filter(|_| is_alive && self.raft().has_caught_up()) else { continue };
            // Without an agent token Consul's server is refused its own node. This one has the servers' token then.
            let token = Some(services.acl.tokens().for_agent().clone()).filter(|token| !token.is_anonymous());
            let write_request = WriteRequest { token: token.unwrap_or_else(|| services.acl.server_token()) };
            if node.id == own.id && (&node.meta, &node.tagged_addresses) != (&own.node_meta, &own.tagged_addresses) {
                let request = RegisterRequest { write_request: write_request.clone(), ..own.clone() };
                note(backend.call::<Register>(Origin::local(), request).await.map(drop));
            }
            if reports.has_coordinate && reported.elapsed() >= COORDINATE_INTERVAL {
                reported = Instant::now();
                let coord = self.pools.lan.coordinate(&self.here.node).map(point);
                let (datacenter, node) = (own.datacenter.clone(), own.node.clone());
                let request = CoordinateUpdateRequest { datacenter, node, coord, write_request, ..Default::default() };
                note(backend.call::<Update>(Origin::local(), request).await.map(drop));
            }
        }
    }
}

fn note(reported: Result<(), CallError>) {
    if let Err(fault) = reported {
        tracing::debug!(%fault, "the leader did not take this node's report; it is sent again");
    }
}
