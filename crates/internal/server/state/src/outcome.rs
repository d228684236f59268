//! Results of applying an entry.

use crate::watch::Changes;
use proconsul_msgpack::GoStr;
use proconsul_proto_public::pbresource::Resource;
use proconsul_structs::internal::AssignServiceManualVipsResponse;
use proconsul_structs::txn::TxnResponse;
use proconsul_types::WireText;
use std::sync::Arc;
use std::time::Duration;

/// Reply to the caller that proposed an entry. All servers compute the same reply from the same log.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// Success without a result.
    Nothing,
    /// Result of a conditional change: true if it took place.
    Bool(bool),
    /// Success, with the id of the new record.
    Id(GoStr),
    /// Result of a manual assignment: whether the service has a virtual IP, and which services lost a manual virtual IP.
    VirtualIps(Box<AssignServiceManualVipsResponse>),
    /// Success, with the number that was issued.
    Number(u64),
    /// Success, with the resource as it is stored now.
    Resource(Arc<Resource>),
    /// Results of a transaction's steps, or the reasons why it did not take place.
    Txn(Box<TxnResponse>),
    /// Refusal: nothing changed, but for CA roots that came with a refused configuration.
    /// The text is Consul's, without the prefix that an endpoint adds.
    Error(WireText),
}

/// Key that cannot be locked for a while, since the session that held it ended without releasing it. Only the leader keeps time,
/// so the delay is reported here and not kept in the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockDelay {
    /// The key.
    pub key: GoStr,
    /// Length of the delay from now.
    pub delay: Duration,
}

/// Change of one resource, for subscribers to a list of resources.
#[derive(Clone, Debug, PartialEq)]
pub struct ResourceEvent {
    /// Index of the log entry that made the change.
    pub index: u64,
    /// Kind of change.
    pub what: ResourceChange,
    /// Resource as it was written, or as it was before its removal.
    pub resource: Arc<Resource>,
}

/// Kind of change of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceChange {
    /// The resource is new, or has new contents.
    Written,
    /// The resource was removed.
    Removed,
}

/// Results of one apply, besides the new tables.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// Reply to the caller that proposed the entry.
    pub outcome: Outcome,
    /// Changes, for parked queries. Empty if nothing changed.
    pub changes: Changes,
    /// Keys that were taken from ended sessions. The leader keeps them from being locked for a while.
    pub lock_delays: Vec<LockDelay>,
    /// Change of a resource, if there is one: an entry changes one resource at most.
    pub resource: Option<ResourceEvent>,
}
