//! The attempts that each of Consul's methods has.
use proconsul_router::Persistence;
use proconsul_types::{MethodRow, Operation};

/// Returns the attempts that a call of this method has by default.
///
/// Two methods write to the log although their requests count as reads, so Consul sends them again after a lost connection. They are
/// not hedged: a second ACL bootstrap would be refused while the first one still has the token to deliver. Events and changes of the
/// keyring count as reads too. They wait for a server as long as with Consul, but are sent only once.
pub fn persistence_of(row: &MethodRow) -> Persistence {
    match row.forwarded_as {
        Some(Operation::Read) if row.raft.is_empty() => Persistence::HoldAsRead,
        Some(Operation::Read) => Persistence::HoldAndResend,
        _ => Persistence::Hold,
    }
}
