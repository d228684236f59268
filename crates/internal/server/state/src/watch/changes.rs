//! Changes of one applied entry.

use super::{RecordTable, Watch};
use crate::peer::PeeredName;
use proconsul_msgpack::GoStr;

/// One change that an apply made. Node and service names are folded as in [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Change {
    /// This key was set or deleted. Affects the key and all its prefixes.
    Key(GoStr),
    /// An instance of this service, a proxy for it, or the record of a node that carries one changed.
    Service(PeeredName),
    /// An instance of this service changed, the record of a node that carries one, or a check that counts for one.
    Health(PeeredName),
    /// Like `Health`, for an endpoint by which the mesh reaches this name.
    Connect(PeeredName),
    /// A check that names this service as its own changed.
    ServiceChecks(PeeredName),
    /// Some service instance of this peer was added, changed or removed.
    AllServices(GoStr),
    /// This node's record or the services on it changed.
    Node(PeeredName),
    /// A check of this node changed.
    NodeChecks(PeeredName),
    /// Some node's record of this peer changed.
    Nodes(GoStr),
    /// Some check of this peer changed.
    Checks(GoStr),
    /// Some check that is, or was, in this state changed.
    ChecksInState(PeeredName),
    /// This session was created or ended.
    Session(GoStr),
    /// A session of this node was created or ended.
    NodeSessions(GoStr),
    /// Some session was created or ended.
    Sessions,
    /// A coordinate of this node changed.
    NodeCoordinates(GoStr),
    /// Some coordinate changed.
    Coordinates,
    /// This kind of service got or lost a name.
    KindNames(GoStr),
    /// A service of this kind, or a check that counts for one, changed.
    ServiceKind(PeeredName),
    /// The services behind this gateway, or the gateways in front of this service, changed.
    GatewayServices(GoStr),
    /// The services behind some gateway changed.
    AllGatewayServices,
    /// This record was stored or removed. Affects its table too.
    Record(RecordTable, GoStr),
    /// The resource with this key was written or removed. Affects every prefix of the key.
    Resource(GoStr),
    /// Some usage count changed.
    Usage,
}

/// Changes that one apply made, each once. Empty if the entry changed nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    facts: Vec<Change>,
    tree: bool,
    /// The node and the ID of each removed check. No watch needs them, but the audit log does.
    removed_checks: Vec<(GoStr, GoStr)>,
}

impl Changes {
    /// True if nothing changed.
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    /// Iterates over the changes, in no particular order.
    pub fn iter(&self) -> std::slice::Iter<'_, Change> {
        self.facts.iter()
    }

    /// Adds a change. Duplicates stay until [`settle`](Self::settle).
    pub(crate) fn note(&mut self, change: Change) {
        self.facts.push(change);
    }

    /// Makes room for the changes of a registration or deregistration, so that the list does not grow step by step.
    pub(crate) fn reserve_for_instance(&mut self) {
        const USUAL_CHANGES: usize = 12;
        self.facts.reserve(USUAL_CHANGES);
    }

    /// Records that a whole tree of keys was deleted.
    pub(crate) fn note_tree(&mut self) {
        self.tree = true;
    }

    /// True if a whole tree of keys was deleted. Lists of such keys may then go by the index of an older deletion, or by their
    /// previous index. So their waiters must be woken whatever the index is.
    pub fn took_tree(&self) -> bool {
        self.tree
    }

    /// Records that a check was removed.
    pub(crate) fn note_removed_check(&mut self, node: &[u8], id: &[u8]) {
        self.removed_checks.push((node.into(), id.into()));
    }

    /// Returns the node and the ID of each check that this apply has removed. [`absorb`](Self::absorb) adds none.
    pub fn removed_checks(&self) -> &[(GoStr, GoStr)] {
        &self.removed_checks
    }

    /// Removes duplicates. Comparing each change as it comes would be quadratic for a node with thousands of services.
    pub(crate) fn settle(&mut self) {
        self.facts.sort_unstable();
        self.facts.dedup();
    }

    /// True if the changes affect a watch.
    pub fn touch(&self, watch: &Watch) -> bool {
        self.facts.iter().any(|change| change.concerns(watch))
    }

    /// Adds the changes of a later apply, for a reader that catches up over several.
    pub fn absorb(&mut self, later: Changes) {
        self.facts.extend(later.facts);
        self.tree |= later.tree;
        self.settle();
    }
}

impl<'a> IntoIterator for &'a Changes {
    type Item = &'a Change;
    type IntoIter = std::slice::Iter<'a, Change>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Change {
    /// True if this change affects a watch.
    pub fn concerns(&self, watch: &Watch) -> bool {
        match (self, watch) {
            (Change::Key(key), Watch::Key(watched)) => key == watched,
            (Change::Key(key), Watch::Prefix(prefix)) => key.as_bytes().starts_with(prefix.as_bytes()),
            (Change::Service(name), Watch::Service(watched))
            | (Change::Health(name), Watch::Health(watched))
            | (Change::Connect(name), Watch::Connect(watched))
            | (Change::ServiceChecks(name), Watch::ServiceChecks(watched))
            | (Change::ServiceKind(name), Watch::ServiceKind(watched))
            | (Change::Node(name), Watch::Node(watched))
            | (Change::NodeChecks(name), Watch::NodeChecks(watched))
            | (Change::ChecksInState(name), Watch::ChecksInState(watched)) => name == watched,
            (Change::AllServices(peer), Watch::AllServices(watched))
            | (Change::Nodes(peer), Watch::Nodes(watched))
            | (Change::Checks(peer), Watch::Checks(watched)) => peer == watched,
            (Change::KindNames(kind), Watch::KindNames(watched)) => kind == watched,
            (Change::Session(id), Watch::Session(watched)) => id == watched,
            (Change::NodeSessions(name), Watch::NodeSessions(watched)) => name == watched,
            (Change::NodeCoordinates(name), Watch::NodeCoordinates(watched)) => name == watched,
            (Change::GatewayServices(name), Watch::GatewayServices(watched)) => name == watched,
            (Change::Record(table, key), Watch::Record(of, watched)) => table == of && key == watched,
            (Change::Record(table, _), Watch::Records(of)) => table == of,
            (Change::Resource(key), Watch::Resources(prefix)) => key.as_bytes().starts_with(prefix.as_bytes()),
            (Change::Sessions, Watch::Sessions)
            | (Change::Coordinates, Watch::Coordinates)
            | (Change::AllGatewayServices, Watch::AllGatewayServices)
            | (Change::Usage, Watch::Usage) => true,
            _ => false,
        }
    }
}
