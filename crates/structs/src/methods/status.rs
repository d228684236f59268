//! Methods of the `Status` RPC service, which reports the Raft leader, the Raft peers and whether a server is alive.

use proconsul_msgpack::GoStr;

use super::methods;
use crate::{
    query::DcSpecificRequest,
    status::{Empty, EmptyReadRequest, RaftStats as Stats},
};

methods! { "Status" {
    /// Responds at once; proves that the server is alive.
    Ping(EmptyReadRequest) -> Empty;
    /// Returns the leader's RPC address, or an empty string if there is no leader.
    Leader(DcSpecificRequest) -> GoStr;
    /// Returns the addresses of the servers in the Raft configuration.
    Peers(DcSpecificRequest) -> Vec<GoStr>;
    /// Reads this server's last Raft log index and term, and its last contact with the leader.
    RaftStats(EmptyReadRequest) -> Stats;
} }
