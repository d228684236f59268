//! The trait through which the `Operator` methods read and change Raft's configuration, and read autopilot's state.
use std::{pin::Pin, sync::Arc};

use proconsul_netrpc::Fault;
use proconsul_structs::operator::{AutopilotConfig, AutopilotState, RaftServer};

/// Future of a [`Consensus`].
pub type ConsensusFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Raft's configuration and autopilot's state.
pub trait Consensus: Send + Sync {
    /// Lists the servers of the present configuration, in its order.
    fn servers(&self) -> Vec<RaftServer>;

    /// Returns autopilot's latest state.
    fn state(&self) -> Arc<AutopilotState>;

    /// Ends at the first change of the [ready servers](crate::leader::autopilot::ready_servers) after this call.
    fn ready_changed(&self) -> ConsensusFuture<()>;

    /// Configuration of autopilot that counts as stored while the store has none.
    fn implied_config(&self) -> Option<AutopilotConfig> {
        None
    }

    /// Removes a server of the configuration. Only the leader can.
    fn remove(&self, id: &str) -> ConsensusFuture<Result<(), Fault>>;

    /// Makes another voter the leader; `None`: the voter with the longest log. Only the leader can.
    fn transfer(&self, to: Option<&str>) -> ConsensusFuture<Result<(), Fault>>;
}
