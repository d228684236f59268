//! Content of events, and who may read it.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Map, Shared, check::HealthCheck, config_entry::ConfigEntry, connect_ca::CaRoot, health::CheckServiceNode,
    kvs::DirEntry, node::Node, session::Session,
};

use crate::{Access, Rights, acl::visible};

/// Kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Op {
    /// The record was added or changed. Events of a snapshot have this kind, too.
    Set,
    /// The record was removed, or left the subject.
    Removed,
}

/// Content of one event. It shares the records of the store.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// Instance of a service. A removed one has only the name and peer of its node, and no checks.
    Health(Op, CheckServiceNode),
    /// Config entry. A removed one is as it was.
    ConfigEntry(Op, Arc<ConfigEntry>),
    /// Name of a service.
    ServiceName(Op, GoStr),
    /// All roots of the mesh's certificate authority.
    CaRoots(Vec<Arc<CaRoot>>),
    /// All servers that answer.
    ReadyServers(Vec<ReadyServer>),
    /// Entry of the key-value store. A removed one is as it was, here and below.
    Key(Op, Arc<DirEntry>),
    /// Node.
    Node(Op, Shared<Node>),
    /// Health check.
    Check(Op, Shared<HealthCheck>),
    /// Session.
    Session(Op, Shared<Session>),
}

/// Server that answers.
#[derive(Clone, Debug, PartialEq)]
pub struct ReadyServer {
    /// Id of its node.
    pub id: GoStr,
    /// Address of its node.
    pub address: GoStr,
    /// Further addresses of its node, by name.
    pub tagged_addresses: Map<GoStr>,
    /// Version of Consul that it speaks for.
    pub version: GoStr,
    /// Port of its external gRPC interface, with TLS if it has both; zero without one.
    pub grpc_port: u16,
}

/// Bytes that an event of one record is taken to hold: its encoding, and its share of the batch.
const RECORD_BYTES: usize = 512;

impl Payload {
    /// True if a caller with these permissions may read the event. Demands what Consul demands for it.
    pub(crate) fn is_visible_to(&self, rights: &Rights) -> bool {
        if rights.allows_all() {
            return true;
        }
        match self {
            Self::Health(_, one) => visible::check_service_node(rights, one),
            Self::ConfigEntry(_, entry) => crate::methods::config_entry::may_read(rights, entry),
            Self::ServiceName(_, name) => rights.allows(Access::ServiceRead(name)),
            Self::CaRoots(_) | Self::ReadyServers(_) => rights.allows(Access::ServiceWriteAny),
            Self::Key(_, entry) => rights.allows(Access::KeyRead(&entry.key)),
            Self::Node(_, node) => visible::node(rights, &node.peer_name, &node.node),
            Self::Check(_, check) => visible::health_check(rights, check),
            Self::Session(_, session) => rights.allows(Access::SessionRead(&session.node)),
        }
    }

    /// Estimate of the bytes that the event holds besides the records of the store.
    pub(super) fn weight(&self) -> usize {
        let records = match self {
            Self::Health(_, one) => return health_weight(one.checks.as_ref().map_or(0, Vec::len)),
            Self::CaRoots(roots) => 4 * roots.len(),
            Self::ReadyServers(servers) => servers.len(),
            Self::Key(Op::Set, entry) => return RECORD_BYTES + entry.value.as_ref().map_or(0, bytes::Bytes::len),
            Self::ConfigEntry(..) => 4,
            Self::ServiceName(..) | Self::Key(..) | Self::Node(..) | Self::Check(..) | Self::Session(..) => 1,
        };
        size_of::<Self>() + records * RECORD_BYTES
    }
}

/// [Weight](Payload::weight) of an instance with its node and this many checks.
pub(super) fn health_weight(checks: usize) -> usize {
    size_of::<Payload>() + (2 + checks) * RECORD_BYTES
}
