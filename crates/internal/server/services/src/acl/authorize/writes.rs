//! Reduces a log entry to the records that it would change.
use proconsul_msgpack::{Carrier, GoStr, UnknownFields};
use proconsul_state::Entry;
use proconsul_structs::{
    Map,
    catalog::{DeregisterRequest, RegisterRequest},
    check::HealthCheck,
    config_entry::ConfigEntryKind,
    node::{Locality, Node},
    prepared_query::PreparedQuery,
    service::NodeService,
    session::SessionOp,
    txn::{RecordOp, TxnOp, TxnServiceOp},
};

use super::registration;
use crate::Access;

/// Change of one record, by the names under which the state store looks it up.
pub(super) enum Write<'a> {
    /// Access to a name in the request, whatever the state store holds.
    Named(Access<'a>),
    /// Any change of a record that was imported from a peer.
    Imported,
    PutNode(NodeWrite<'a>),
    RemoveNode(&'a GoStr),
    PutService {
        node: &'a GoStr,
        service: &'a NodeService,
    },
    RemoveService {
        node: &'a GoStr,
        id: &'a GoStr,
        by: Removal,
    },
    PutCheck(&'a HealthCheck),
    RemoveCheck {
        node: &'a GoStr,
        id: &'a GoStr,
        by: Removal,
    },
    CreateSession {
        node: &'a GoStr,
    },
    RemoveSession {
        id: &'a GoStr,
        by: Removal,
    },
    /// Any change of a config entry, also of one of its intentions.
    ConfigEntry {
        kind: ConfigEntryKind,
        name: &'a GoStr,
    },
    /// Any change of a prepared query.
    Query(&'a PreparedQuery),
}

/// Kind of entry that removes an instance, a check or a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    /// A write outside a transaction. For a deregistration, write access to the node is enough: an agent no longer has the token of a
    /// service that it deregisters.
    Alone,
    Transaction,
}

/// Node as a registration or a step would store it.
pub(super) struct NodeWrite<'a> {
    pub(super) name: &'a GoStr,
    pub(super) id: &'a GoStr,
    /// `None`: a node that exists stays as it is (`SkipNodeUpdate`).
    update: Option<NodeFields<'a>>,
    /// Unknown fields of the update. They do not count for `==`.
    unknown: &'a UnknownFields,
}

/// Fields of a node, but for its name.
type NodeFields<'a> = ([&'a GoStr; 3], [&'a Map<GoStr>; 2], &'a Option<Locality>);

fn fields(node: &Node) -> NodeFields<'_> {
    ([&node.id, &node.address, &node.datacenter], [&node.tagged_addresses, &node.meta], &node.locality)
}

impl NodeWrite<'_> {
    /// True if the write only creates a missing node.
    pub(super) fn skips_update(&self) -> bool {
        self.update.is_none()
    }

    /// True if the write leaves this stored node as it is.
    pub(super) fn keeps(&self, stored: &Node) -> bool {
        self.update.is_none_or(|update| {
            update == fields(stored) && self.unknown.without_zeros() == stored.unknown_fields().without_zeros()
        })
    }
}

/// Lists the writes of an entry, each with the position of its step. Keys are left out: their names are exact, so the request says
/// which it changes. So are records that one permission covers as a whole, such as tokens.
pub(super) fn of_entry(entry: &Entry) -> Vec<(usize, Write<'_>)> {
    let writes = match entry {
        Entry::Txn(request) => return of_steps(request.ops.as_deref().unwrap_or_default()),
        Entry::Register(request) => of_registration(request),
        Entry::Deregister(request) => vec![of_deregistration(request)],
        Entry::Session(request) if request.op == SessionOp::Create => {
            vec![Write::CreateSession { node: &request.session.node }]
        }
        Entry::Session(request) => vec![Write::RemoveSession { id: &request.session.id, by: Removal::Alone }],
        Entry::ConfigEntry(request) => {
            vec![Write::ConfigEntry { kind: request.entry.kind(), name: request.entry.name() }]
        }
        Entry::Intention(request) => {
            let destinations = request.mutation.iter().map(|mutation| &mutation.destination.name);
            destinations.map(|name| Write::ConfigEntry { kind: ConfigEntryKind::ServiceIntentions, name }).collect()
        }
        Entry::PreparedQuery(request) => request.query.iter().map(|query| Write::Query(query)).collect(),
        _ => Vec::new(),
    };
    writes.into_iter().map(|write| (0, write)).collect()
}

/// Lists the writes of a transaction's steps.
pub(super) fn of_steps(ops: &[TxnOp]) -> Vec<(usize, Write<'_>)> {
    ops.iter().enumerate().flat_map(|(step, op)| of_step(op).into_iter().map(move |write| (step, write))).collect()
}

fn of_registration(request: &RegisterRequest) -> Vec<Write<'_>> {
    if !request.peer_name.is_empty() {
        return vec![Write::Imported];
    }
    let RegisterRequest { node, id, address, datacenter, tagged_addresses, node_meta, locality, service, .. } = request;
    let update = ([id, address, datacenter], [tagged_addresses, node_meta], locality);
    let mut writes: Vec<_> = service.iter().flat_map(service_names).collect();
    writes.push(Write::PutNode(NodeWrite {
        name: node,
        id,
        update: (!request.skip_node_update).then_some(update),
        unknown: request.unknown_fields(),
    }));
    writes.extend(service.iter().map(|service| Write::PutService { node, service }));
    writes.extend(request.check.iter().chain(request.checks.iter().flatten()).map(Write::PutCheck));
    writes
}

fn of_deregistration(DeregisterRequest { node, service_id, check_id, peer_name, .. }: &DeregisterRequest) -> Write<'_> {
    if !peer_name.is_empty() {
        Write::Imported
    } else if !service_id.is_empty() {
        Write::RemoveService { node, id: service_id, by: Removal::Alone }
    } else if !check_id.is_empty() {
        Write::RemoveCheck { node, id: check_id, by: Removal::Alone }
    } else {
        Write::RemoveNode(node)
    }
}

/// Writes of one step. Of several members the first counts, in the order of the state store.
fn of_step(op: &TxnOp) -> Vec<Write<'_>> {
    let by = Removal::Transaction;
    if op.kv.is_some() {
        Vec::new()
    } else if let Some(step) = &op.node {
        let Node { node: name, id, peer_name, .. } = &step.node;
        let put = Write::PutNode(NodeWrite {
            name,
            id,
            update: Some(fields(&step.node)),
            unknown: step.node.unknown_fields(),
        });
        by_verb(&step.verb, peer_name, [Write::Named(Access::NodeWrite(name))], put, Write::RemoveNode(name))
    } else if let Some(TxnServiceOp { verb, node, service }) = op.service.as_deref() {
        let (put, remove) = (Write::PutService { node, service }, Write::RemoveService { node, id: &service.id, by });
        by_verb(verb, &service.peer_name, service_names(service), put, remove)
    } else if let Some(step) = &op.check {
        let HealthCheck { node, check_id: id, service_id, service_name, peer_name, .. } = &step.check;
        let named = if service_id.is_empty() { Access::NodeWrite(node) } else { Access::ServiceWrite(service_name) };
        let (put, remove) = (Write::PutCheck(&step.check), Write::RemoveCheck { node, id, by });
        by_verb(&step.verb, peer_name, [Write::Named(named)], put, remove)
    } else {
        op.session.iter().map(|step| Write::RemoveSession { id: &step.session.id, by }).collect()
    }
}

/// Writes of a step on the catalog: the names in it, then the change of its record.
fn by_verb<'a>(
    verb: &RecordOp,
    peer: &GoStr,
    names: impl IntoIterator<Item = Write<'a>>,
    put: Write<'a>,
    remove: Write<'a>,
) -> Vec<Write<'a>> {
    let write = match verb {
        RecordOp::Get | RecordOp::Unknown(_) => return Vec::new(),
        _ if !peer.is_empty() => return vec![Write::Imported],
        RecordOp::Set | RecordOp::Cas => put,
        RecordOp::Delete | RecordOp::DeleteCas => remove,
    };
    names.into_iter().chain([write]).collect()
}

/// Services that an instance stands for: its service, and a proxy's destination.
fn service_names(service: &NodeService) -> impl Iterator<Item = Write<'_>> {
    registration::names(service).map(|name| Write::Named(Access::ServiceWrite(name)))
}
