//! Leader, peers and liveness of the servers.

use proconsul_msgpack::GoStr;

use super::methods;
use crate::{
    query::DcSpecificRequest,
    status::{Empty, EmptyReadRequest, RaftStats as Stats},
};

methods! { "Status" {
    /// Responds at once; proves that the server is alive.
    Ping(EmptyReadRequest) -> Empty;
    /// Address of the leader's server port, empty when there is none.
    Leader(DcSpecificRequest) -> GoStr;
    /// Addresses of all servers that take part in consensus.
    Peers(DcSpecificRequest) -> Vec<GoStr>;
    /// Reads the progress of this server's log.
    RaftStats(EmptyReadRequest) -> Stats;
} }
