//! The compact form in which a batch stores an event, for subscribers that resume.
use std::borrow::Cow;

use proconsul_state::StoredHealth;
use proconsul_structs::{Shared, health::CheckServiceNode, node::Node};

use super::{Op, Payload, payload::health_weight};
use crate::{Rights, acl::visible};

/// One event. Batches are kept for a minute or two, for subscribers that resume, and most events are about instances. The form of an
/// instance takes several kilobytes, so such an event only refers to the rows of the state store, and is built when it is encoded.
#[derive(Debug)]
pub(super) enum Event {
    Instance(Op, StoredHealth),
    Other(Payload),
}

impl From<Payload> for Event {
    fn from(payload: Payload) -> Self {
        Self::Other(payload)
    }
}

impl Event {
    pub(super) fn payload(&self) -> Cow<'_, Payload> {
        match self {
            Self::Instance(Op::Set, stored) => Cow::Owned(Payload::Health(Op::Set, stored.build())),
            Self::Instance(Op::Removed, stored) => Cow::Owned(Payload::Health(Op::Removed, removed(stored))),
            Self::Other(payload) => Cow::Borrowed(payload),
        }
    }

    /// As [`Payload::is_visible_to`].
    pub(super) fn is_visible_to(&self, rights: &Rights) -> bool {
        match self {
            Self::Instance(_, stored) => {
                let (instance, peer) = (stored.instance(), stored.instance().peer_name());
                visible::node(rights, peer, &instance.node().node) && visible::service(rights, peer, instance.name())
            }
            Self::Other(payload) => payload.is_visible_to(rights),
        }
    }

    /// Estimate of the bytes that the event and its encoding hold.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Instance(Op::Set, stored) => health_weight(stored.check_count()),
            Self::Instance(Op::Removed, _) => health_weight(0),
            Self::Other(payload) => payload.weight(),
        }
    }
}

/// Announcement of a removed instance: the name and peer of its node, and its service as it was.
fn removed(stored: &StoredHealth) -> CheckServiceNode {
    let (instance, node) = (stored.instance(), stored.instance().node());
    let node = Node { node: node.node.clone(), peer_name: node.peer_name.clone(), ..Node::default() };
    CheckServiceNode { node: Some(Shared::from(node)), service: Some(instance.service().into()), checks: None }
}
