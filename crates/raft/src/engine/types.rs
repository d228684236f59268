//! openraft's types for hashicorp/raft's log. That log begins at index 1; openraft's entry 0 counts as purged from the start.
use std::{fmt, sync::Arc};

use openraft::{
    EmptyNode, Membership,
    alias::{CommittedLeaderIdOf, EntryOf, LogIdOf, VoteOf},
    entry::RaftPayload,
    impls,
    vote::leader_id_std,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::{Configuration, Entry, Output, Position};

/// Id of a server.
pub(crate) type Id = Arc<str>;
pub(crate) type EngineVote = VoteOf<Types>;

/// The type configuration with which this crate instantiates openraft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

impl openraft::RaftTypeConfig for Types {
    type D = Payload;
    /// The state machine's output for an entry. It is in a mutex because openraft requires the type to be `Sync`.
    type R = Mutex<Output>;
    type NodeId = Id;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, Id>;
    type Vote = impls::Vote<Self::LeaderId>;
    type Membership = Membership<Id, EmptyNode>;
    type MembershipEdit = impls::ChangeMembers<Id, EmptyNode>;
    type Payload = Payload;
    type Entry = openraft::Entry<leader_id_std::CommittedLeaderId<u64>, Payload>;
    type AsyncRuntime = super::runtime::Runtime;
    type Responder<T: Send + 'static> = Responder<T>;
    type Batch<T: Send + 'static> = impls::InlineBatch<T>;
    type ErrorSource = impls::BoxedErrorSource;
}

/// An entry as openraft's payload. Its own term and index are ignored, because openraft stores the log id separately. A
/// configuration stays in its original bytes, because Consul's log verifier computes a checksum over them.
#[derive(Clone, Debug)]
pub(crate) struct Payload(pub(crate) Entry);

impl Payload {
    pub(crate) fn wrap(entry: Entry) -> EntryOf<Types> {
        EntryOf::<Types> { log_id: log_id(entry.position()), payload: Self(entry) }
    }

    pub(crate) fn entry(entry: EntryOf<Types>) -> Entry {
        let Position { term, index } = position(entry.log_id);
        Entry { term, index, ..entry.payload.0 }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kind {}", self.0.kind)
    }
}

impl RaftPayload for Payload {
    type D = Self;
    type Membership = Membership<Id, EmptyNode>;

    fn blank() -> Self {
        Self(Entry::proposed(Entry::NOOP))
    }

    fn with_normal(self, data: Self) -> Self {
        data
    }

    fn normal(data: Self) -> Self {
        data
    }

    /// Leaves the payload unchanged. This crate has already encoded the new membership into the entry that it passed to openraft.
    fn with_membership(self, _: Membership<Id, EmptyNode>) -> Self {
        self
    }

    fn get_membership(&self) -> Option<Membership<Id, EmptyNode>> {
        self.0.configuration().as_ref().map(membership)
    }
}

/// The channel on which a proposer gets its result.
pub(crate) struct Responder<T> {
    pub(crate) to: oneshot::Sender<T>,
    /// The proposal's share of the leader's byte budget for pending proposals. It is held until the entry is applied, even if the
    /// proposer has stopped waiting.
    pub(crate) _share: OwnedSemaphorePermit,
}

impl<T: Send + 'static> openraft::raft::responder::Responder<Types, T> for Responder<T> {
    fn on_complete(self, result: T) {
        let _ = self.to.send(result);
    }
}

pub(crate) fn log_id(position: Position) -> LogIdOf<Types> {
    LogIdOf::<Types>::new(CommittedLeaderIdOf::<Types>::new(position.term), position.index)
}

pub(crate) fn position(id: LogIdOf<Types>) -> Position {
    Position { term: id.leader_id.term, index: id.index }
}

/// Converts a configuration. There is one set of voters: Go's log cannot express a joint one.
pub(crate) fn membership(configuration: &Configuration) -> Membership<Id, EmptyNode> {
    if configuration.servers.is_empty() {
        return Membership::default();
    }
    let id = |server: &crate::Server| Id::from(server.id.as_str());
    Membership::new_with_defaults(vec![configuration.voters().map(id).collect()], configuration.servers.iter().map(id))
}
