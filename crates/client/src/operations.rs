//! Which methods may be called twice.
use proconsul_router::Persistence;
use proconsul_structs::{
    Method,
    internal::{KeyringOp, KeyringRequest},
    methods::{internal::KeyringOperation, session::Renew},
};
use proconsul_types::{MethodRow, Operation};

/// Operation that a call counts as when a retry is decided: a read only if it cannot have changed anything. A method that the rate
/// limiter counts among the reads but that writes to the log is a write here.
pub fn retried_as(row: &MethodRow) -> Operation {
    match row.operation {
        Operation::Read if row.changes_nothing() => Operation::Read,
        Operation::Exempt => Operation::Exempt,
        _ => Operation::Write,
    }
}

/// Returns [`MethodRow::changes_nothing`].
pub fn changes_nothing(row: &MethodRow) -> bool {
    row.changes_nothing()
}

/// Returns true if this request may run twice, even at the same time, so that it is retried and hedged like a read. A second renewal of
/// a session does no harm. The keyring's method is listed as a read, although only its listing is one.
#[doc(hidden)]
pub fn is_repeatable(row: &MethodRow, body: &[u8]) -> bool {
    let lists = |request: KeyringRequest| request.operation == KeyringOp::List;
    if row.changes_nothing() {
        row.name != KeyringOperation::ROW.name || proconsul_msgpack::from_slice(body).is_ok_and(lists)
    } else {
        row.name == Renew::ROW.name
    }
}

/// Returns the attempts that a call of this method has by default.
///
/// Two methods write to the log although their requests count as reads, so Consul sends them again after a lost connection. They are
/// not hedged: a second ACL bootstrap would be refused while the first one still has the token to deliver. Events and changes of the
/// keyring count as reads too. They wait for a server as long as with Consul, but are sent only once.
#[doc(hidden)]
pub fn persistence_of(row: &MethodRow) -> Persistence {
    match row.forwarded_as {
        Some(Operation::Read) if row.raft.is_empty() => Persistence::HoldAsRead,
        Some(Operation::Read) => Persistence::HoldAndResend,
        _ => Persistence::Hold,
    }
}

#[cfg(test)]
mod tests {
    use proconsul_structs::METHODS;

    use super::*;

    #[test]
    fn of_the_operations_on_the_keyring_only_the_listing_is_repeatable() {
        for operation in [KeyringOp::List, KeyringOp::Install, KeyringOp::Use, KeyringOp::Remove] {
            let is_listing = operation == KeyringOp::List;
            let body = proconsul_msgpack::to_vec(&KeyringRequest { operation, ..KeyringRequest::default() }).unwrap();
            assert_eq!(is_repeatable(KeyringOperation::ROW, &body), is_listing);
        }
        assert!(!is_repeatable(KeyringOperation::ROW, b"\xc1"), "a body that is no request");
    }

    #[test]
    fn no_method_that_writes_is_retried_as_a_read() {
        let row = |name: &str| METHODS.iter().find(|row| row.name == name).expect("a row");
        for row in METHODS.iter().filter(|row| retried_as(row) == Operation::Read) {
            assert!(row.raft.is_empty() && row.operation == Operation::Read, "{}", row.name);
        }
        assert_eq!(retried_as(row("KVS.Get")), Operation::Read);
        assert_eq!(retried_as(row("KVS.Apply")), Operation::Write);
        assert_eq!(retried_as(row("ACL.BootstrapTokens")), Operation::Write, "it has the options of a query");
        assert_eq!(retried_as(row("Status.Ping")), Operation::Exempt);
        for (name, expected) in
            [("KVS.Get", true), ("Status.Leader", true), ("KVS.Apply", false), ("ACL.BootstrapTokens", false)]
        {
            assert_eq!(changes_nothing(row(name)), expected, "{name}");
        }
    }
}
