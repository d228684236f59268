//! The other servers of this datacenter, and calls for their leader.
use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use proconsul_services::{Consensus, Context};
use proconsul_types::GrpcListener;
use tokio::time::{Instant, sleep};
use tonic::{Status, body::Body};

use crate::options;

/// Pause between two looks of a call that waits for data.
const HOLD_PAUSE: Duration = Duration::from_millis(50);

/// Forwards unary calls to the leader's server port.
pub trait LeaderForwarding: Send + Sync + 'static {
    /// Sends a call to a surface of the leader. It waits for a leader, and retries and hedges as `kind` allows.
    fn forward(&self, surface: GrpcListener, kind: CallKind, request: Request<Body>) -> BoxFuture<'_, Forwarded>;
}

/// What a forwarded call does, which decides whether it may run twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallKind {
    /// It may change something, so it is not sent again once a leader may have applied it.
    Write,
    /// It changes nothing.
    Read,
    /// It changes nothing, and waits for a change.
    BlockingQuery,
}

/// Result of [`LeaderForwarding::forward`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Forwarded {
    /// The leader's response, or the status of a call that has got none.
    Response(Response<Body>),
    /// This server has become the leader, and must handle the request itself.
    HandleHere(Request<Body>),
}

/// Dependencies of the services on the other servers of the datacenter.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) leader: Arc<dyn LeaderForwarding>,
    hold: Duration,
}

impl Cluster {
    /// Creates the dependencies. A call waits for this server's data for `hold` (`rpc_hold_timeout`).
    pub fn with_forwarding(consensus: Arc<dyn Consensus>, leader: Arc<dyn LeaderForwarding>, hold: Duration) -> Self {
        Self { consensus, leader, hold }
    }

    /// Waits until this server has its data, up to the `index` that a caller has seen elsewhere. An index that does not
    /// come in time is assumed to belong to another cluster.
    ///
    /// # Errors
    /// The server has not caught up since its start, or is behind its leader. The status sends clients to another server.
    pub(crate) async fn caught_up(&self, context: &Context, index: u64) -> Result<(), Status> {
        let has_data = || context.leadership.serves_stale_reads();
        let began = Instant::now();
        while (!has_data() || context.store.snapshot().index < index) && began.elapsed() < self.hold {
            sleep(HOLD_PAUSE).await;
        }
        if has_data() { Ok(()) } else { Err(options::no_leader()) }
    }
}
