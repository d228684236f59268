//! Methods of the `Session` RPC service, which manages the sessions that hold locks on keys in the KV store.

use proconsul_msgpack::GoStr;

use super::methods;
use crate::{
    catalog::NodeSpecificRequest,
    session::{IndexedSessions, SessionRequest, SessionSpecificRequest},
};

methods! { "Session" {
    /// Creates or destroys a session. The reply is its id.
    Apply(SessionRequest) -> GoStr;
    /// Reads one session.
    Get(SessionSpecificRequest) -> IndexedSessions;
    /// Lists all sessions.
    List(SessionSpecificRequest) -> IndexedSessions;
    /// Lists the sessions of one node.
    NodeSessions(NodeSpecificRequest) -> IndexedSessions;
    /// Renews a session, which restarts its TTL.
    Renew(SessionSpecificRequest) -> IndexedSessions;
} }
