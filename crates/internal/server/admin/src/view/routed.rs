//! Servers that calls are forwarded to.
use serde::{Deserialize, Serialize};

/// A server that this one calls, at `/v1/servers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutedServerView {
    /// Its datacenter; empty for a member that cannot be called.
    pub datacenter: String,
    /// Its name in the gossip pool.
    pub name: String,
    /// The gossip pool: `lan` or `wan`.
    pub area: String,
    /// Address of its server port; `None`: it cannot be called.
    pub address: Option<String>,
    /// Position in its datacenter's list, from 0. The first server gets the writes.
    pub position: u64,
    /// Smoothed time of its answers; `None`: it has answered no call lately.
    pub latency_us: Option<u64>,
    /// Calls to it in progress, except blocking queries.
    pub calls: u64,
    /// Calls that failed since its last answer.
    pub failures: u64,
    /// It gets no calls until a trial call succeeds, or never.
    pub is_left_out: bool,
    /// Something that is wrong with it.
    pub remark: Option<String>,
}
