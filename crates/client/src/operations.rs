//! Decides for each of Consul's RPC methods how the client retries a failed call.
use proconsul_router::Persistence;
use proconsul_types::{MethodRow, Operation};

/// Returns the default retry policy for calls of this method.
///
/// Two methods write to the Raft log although Consul classifies their requests as reads, so Consul resends them after a
/// lost connection. They are resent here too, but not hedged: a second ACL bootstrap would be refused while the first
/// one is still delivering its token.
///
/// User events and keyring changes are classified as reads as well. They wait for a server as long as they would with
/// Consul, but are sent only once.
pub fn persistence_of(row: &MethodRow) -> Persistence {
    match row.forwarded_as {
        Some(Operation::Read) if row.raft.is_empty() => Persistence::HoldAsRead,
        Some(Operation::Read) => Persistence::HoldAndResend,
        _ => Persistence::Hold,
    }
}
