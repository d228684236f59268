//! Dependencies of parked queries, and the search for queries that a change affects.
//!
//! A read describes the dependencies of its answer as a few [`Watch`]es, and a write its effects as [`Changes`]. A [`WatchIndex`]
//! matches them without visiting any watch that is not affected.

mod changes;
mod hash;
mod index;
#[cfg(test)]
mod tests;

pub use changes::{Change, Changes};
pub use index::{WatchIndex, WatchKey};

use crate::peer::{Peer, PeeredName};
use proconsul_msgpack::GoStr;
use proconsul_structs::__private::folded;
use std::collections::BTreeSet;

/// Watches of a set that are searched one by one for a duplicate.
const SCANNED_MAX: usize = 16;

/// Dependency of an answer.
///
/// Names of nodes and services match in any letter case, as in Consul. The constructors fold them, so create watches with
/// [`Watch::node`], [`Watch::service`] and their like. Keys are bytes and are taken as they are.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Watch {
    /// One key of the KV store.
    Key(GoStr),
    /// Every key of the KV store with this prefix.
    Prefix(GoStr),
    /// The instances of one service, connect proxies for it included, with fields of their nodes.
    Service(PeeredName),
    /// Like `Service`, with all checks that count for the instances: their service checks and their nodes' checks.
    Health(PeeredName),
    /// The endpoints by which the mesh reaches one name, its proxies and native instances, with all checks that count for them.
    Connect(PeeredName),
    /// The checks that belong to one service name.
    ServiceChecks(PeeredName),
    /// Every service instance of one peer, by the peer's name.
    AllServices(GoStr),
    /// One node's record and the services on it.
    Node(PeeredName),
    /// The checks of one node, including the checks of its services.
    NodeChecks(PeeredName),
    /// Every node's record of one peer, by the peer's name.
    Nodes(GoStr),
    /// Every check of one peer, by the peer's name.
    Checks(GoStr),
    /// The checks in one state.
    ChecksInState(PeeredName),
    /// One session, by its id.
    Session(GoStr),
    /// The sessions of one node.
    NodeSessions(GoStr),
    /// Every session.
    Sessions,
    /// The coordinates of one node.
    NodeCoordinates(GoStr),
    /// Every coordinate.
    Coordinates,
    /// The names of services of one kind, by the kind's name.
    KindNames(GoStr),
    /// The services of one kind with all checks that count for them; by the kind's name.
    ServiceKind(PeeredName),
    /// The services behind one gateway, or the gateways in front of one service, by either's name.
    GatewayServices(GoStr),
    /// The services behind every gateway.
    AllGatewayServices,
    /// One record of a table of records.
    Record(RecordTable, GoStr),
    /// Every record of such a table.
    Records(RecordTable),
    /// Every resource whose key has this prefix: [`ResourceQuery::watch`](crate::ResourceQuery::watch).
    Resources(GoStr),
    /// Usage counts: `Operator.Usage`.
    Usage,
}

/// Table of records, each under one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RecordTable {
    /// Prepared queries by id.
    PreparedQueries,
    /// Config entries by kind and name.
    ConfigEntries,
    /// Tokens by accessor id.
    AclTokens,
    /// Policies by id.
    AclPolicies,
    /// Roles by id.
    AclRoles,
    /// Binding rules by id.
    AclBindingRules,
    /// Auth methods by name.
    AclAuthMethods,
    /// Intentions of the older form by id.
    Intentions,
    /// Roots of the mesh's certificate authority by id.
    CaRoots,
    /// Configuration of the authority, and the state of its providers.
    CaState,
    /// Federation states by datacenter.
    FederationStates,
    /// Metadata that servers keep about themselves, by key.
    SystemMetadata,
    /// Configuration of the autopilot.
    Autopilot,
    /// Peerings by id.
    Peerings,
    /// Trust bundles by peer.
    PeeringTrustBundles,
    /// Secrets shared with peers, by the peering's id.
    PeeringSecrets,
    /// Virtual IPs of services, by service.
    VirtualIps,
}

impl Watch {
    /// One service by name.
    pub fn service(peer: Peer<'_>, name: &[u8]) -> Watch {
        Watch::Service(PeeredName::new(peer, name))
    }

    /// One service by name, with the checks that count for it.
    pub fn health(peer: Peer<'_>, name: &[u8]) -> Watch {
        Watch::Health(PeeredName::new(peer, name))
    }

    /// The endpoints by which the mesh reaches one name, with the checks that count for them.
    pub fn connect(peer: Peer<'_>, name: &[u8]) -> Watch {
        Watch::Connect(PeeredName::new(peer, name))
    }

    /// The checks of one service by name.
    pub fn service_checks(peer: Peer<'_>, name: &[u8]) -> Watch {
        Watch::ServiceChecks(PeeredName::new(peer, name))
    }

    /// Every service instance.
    pub fn all_services(peer: Peer<'_>) -> Watch {
        Watch::AllServices(peer.folded())
    }

    /// One node by name.
    pub fn node(peer: Peer<'_>, name: &[u8]) -> Watch {
        Watch::Node(PeeredName::new(peer, name))
    }

    /// The checks of one node by name.
    pub fn node_checks(peer: Peer<'_>, name: &[u8]) -> Watch {
        Watch::NodeChecks(PeeredName::new(peer, name))
    }

    /// Every node.
    pub fn nodes(peer: Peer<'_>) -> Watch {
        Watch::Nodes(peer.folded())
    }

    /// Every check.
    pub fn checks(peer: Peer<'_>) -> Watch {
        Watch::Checks(peer.folded())
    }

    /// The checks in one state.
    pub fn checks_in_state(peer: Peer<'_>, state: &[u8]) -> Watch {
        Watch::ChecksInState(PeeredName::new(peer, state))
    }

    /// The names of services of one kind. The empty kind is a typical service.
    pub fn kind_names(kind: &[u8]) -> Watch {
        Watch::KindNames(folded(kind))
    }

    /// The services of one kind.
    pub fn service_kind(peer: Peer<'_>, kind: &[u8]) -> Watch {
        Watch::ServiceKind(PeeredName::new(peer, kind))
    }

    /// One session by its id.
    pub fn session(id: &[u8]) -> Watch {
        Watch::Session(folded(id))
    }

    /// The sessions of one node by name.
    pub fn node_sessions(name: &[u8]) -> Watch {
        Watch::NodeSessions(folded(name))
    }

    /// The coordinates of one node by name.
    pub fn node_coordinates(name: &[u8]) -> Watch {
        Watch::NodeCoordinates(folded(name))
    }

    /// The services behind one gateway, or the gateways in front of one service.
    pub fn gateway_services(name: &[u8]) -> Watch {
        Watch::GatewayServices(folded(name))
    }
}

/// Collects the dependencies of an answer. [`WatchSet::off`] keeps nothing and costs nothing, for reads that will not wait.
#[derive(Clone, Debug, Default)]
pub struct WatchSet {
    on: bool,
    watches: Vec<Watch>,
    /// Copies of the watches after the first [`SCANNED_MAX`].
    later: BTreeSet<Watch>,
}

impl WatchSet {
    /// Creates a set that collects.
    pub fn new() -> Self {
        WatchSet { on: true, ..WatchSet::default() }
    }

    /// Creates a set that ignores every watch.
    pub fn off() -> Self {
        WatchSet::default()
    }

    /// Adds a watch. It is not even created if the set is off.
    pub fn add(&mut self, watch: impl FnOnce() -> Watch) {
        if self.on {
            let watch = watch();
            let is_early = self.watches.iter().take(SCANNED_MAX).any(|early| *early == watch);
            if !is_early && (self.watches.len() < SCANNED_MAX || self.later.insert(watch.clone())) {
                self.watches.push(watch);
            }
        }
    }

    /// Collected watches.
    pub fn watches(&self) -> &[Watch] {
        &self.watches
    }

    /// True if any of the changes affects this set. A [`WatchIndex`] finds the same for many sets.
    #[cfg(test)]
    pub(crate) fn is_affected(&self, changes: &Changes) -> bool {
        self.watches.iter().any(|watch| changes.touch(watch))
    }
}
