//! Background tasks of a client agent: it sends its network coordinate at intervals, and requests a full anti-entropy sync when a server
//! joins or a leader is elected.
use std::time::Duration;

use crate::remote::Remote;
use proconsul_agent::{Agent, host::TokenKind};
use proconsul_backend::{Backend, Origin};
use proconsul_structs::{coordinate::CoordinateUpdateRequest, methods::coordinate::Update, query::WriteRequest};
use tokio::{sync::watch, time::sleep};

/// Shortest time between two updates of the coordinate, as in Consul.
const COORDINATE_INTERVAL_MIN: Duration = Duration::from_secs(15);

/// Updates of coordinates that all agents of a datacenter together send in a second, as in Consul.
const COORDINATES_PER_SECOND: u64 = 64;

/// Time between two counts of the pool's members.
const COUNT_INTERVAL: Duration = Duration::from_secs(60);

/// Requests a full sync whenever a server joins or a leader is elected: the servers may have lost this node's entries, or have
/// removed them while the node was cut off. The agent delays each sync by a random time that grows with the cluster.
pub(super) async fn sync_with_new_servers(agent: Agent, remote: Remote, mut arrivals: watch::Receiver<()>) {
    loop {
        tokio::select! {
            Ok(()) = arrivals.changed() => agent.request_full_sync(),
            () = sleep(COUNT_INTERVAL) => {}
        }
        remote.set_cluster_size(agent.host().cluster_size());
    }
}

/// Sends the node's coordinate at intervals. It returns at once with `disable_coordinates`.
pub(super) async fn send_coordinates(agent: Agent) {
    let host = agent.host();
    while host.coordinate().is_some() {
        let interval = Duration::from_secs(host.cluster_size() as u64 / COORDINATES_PER_SECOND);
        sleep(interval.max(COORDINATE_INTERVAL_MIN).mul_f64(1.0 + fastrand::f64())).await;
        if !host.knows_server() {
            continue;
        }
        let node = host.node();
        let request = CoordinateUpdateRequest {
            datacenter: node.datacenter.clone(),
            node: node.name.clone(),
            coord: host.coordinate(),
            write_request: WriteRequest { token: host.token(TokenKind::Agent) },
            ..CoordinateUpdateRequest::default()
        };
        match agent.backend().call::<Update>(Origin::local(), request).await {
            Ok(_) => {}
            Err(error) if error.kind().is_acl_error() => {
                tracing::warn!(error = ?error.to_string(), "ACLs blocked the update of this node's coordinate (acl.tokens.agent)");
            }
            Err(error) => tracing::warn!(error = ?error.to_string(), "failed to update this node's coordinate"),
        }
    }
}
