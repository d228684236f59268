//! The other servers of this datacenter, and waiting for their leader.
use std::{sync::Arc, time::Duration};

use proconsul_services::{Consensus, Context};
use proconsul_types::{GrpcListener, WireText, backoff::last_retry_after};
use tokio::time::{Instant, sleep};
use tonic::{Status, codegen::BoxFuture};

use crate::Handler;

/// Pause between two looks of a call that waits for a leader or for data.
const HOLD_PAUSE: Duration = Duration::from_millis(50);

/// Connections to the leader's server port.
pub trait LeaderChannel: Send + Sync + 'static {
    /// Connects to a surface of the leader, unless it is connected. The handler answers as the leader does.
    ///
    /// # Errors
    /// No other server is known to lead, or it cannot be reached.
    fn connect(&self, surface: GrpcListener) -> BoxFuture<Box<dyn Handler>, Status>;
}

/// Dependencies of the services on the other servers of the datacenter.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) consensus: Arc<dyn Consensus>,
    channel: Arc<dyn LeaderChannel>,
    hold: Duration,
}

impl Cluster {
    /// Creates the dependencies. A call waits for this server's data for `hold` (`rpc_hold_timeout`), and for a leader 1.5 to 3 times
    /// as long.
    pub fn new(consensus: Arc<dyn Consensus>, channel: Arc<dyn LeaderChannel>, hold: Duration) -> Self {
        Self { consensus, channel, hold }
    }

    /// Waits for a leader, and connects to it. `None`: this server leads.
    pub(crate) async fn leader(
        &self,
        context: &Context,
        surface: GrpcListener,
    ) -> Result<Option<Box<dyn Handler>>, Status> {
        let (began, last_retry) = (Instant::now(), last_retry_after(self.hold, fastrand::u64(..)));
        while !context.leadership.leads() {
            match self.channel.connect(surface).await {
                Err(_) if began.elapsed() < last_retry => sleep(HOLD_PAUSE).await,
                connected => return connected.map(Some),
            }
        }
        Ok(None)
    }

    /// Waits until this server has its data, up to the `index` that a caller has seen elsewhere. An index that does not
    /// come in time is assumed to belong to another cluster.
    ///
    /// # Errors
    /// The server has not caught up since its start. The status sends clients to another server.
    pub(crate) async fn caught_up(&self, context: &Context, index: u64) -> Result<(), Status> {
        let has_data = || context.leadership.last_contact().is_some();
        let began = Instant::now();
        while (!has_data() || context.store.snapshot().index < index) && began.elapsed() < self.hold {
            sleep(HOLD_PAUSE).await;
        }
        if has_data() { Ok(()) } else { Err(Status::unavailable(WireText::NO_LEADER.to_string())) }
    }
}
