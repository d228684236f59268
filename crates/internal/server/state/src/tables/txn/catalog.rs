//! Steps on nodes, services and checks.

use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::transaction::Transaction;
use crate::watch::WatchSet;
use proconsul_msgpack::GoStr;
use proconsul_structs::Shared;
use proconsul_structs::check::HealthCheck;
use proconsul_structs::node::Node;
use proconsul_structs::service::NodeService;
use proconsul_structs::txn::{RecordOp, TxnServiceOp};
use proconsul_types::{WireText, internal::GoQuoted};

/// Record that a step has read or stored, if any.
type StepResult<T> = Result<Option<Shared<T>>, WireText>;

/// Text for a check without a node or an id.
const NO_VALUE: &str = "index error: object is missing a value for this index";

/// True if a record may be stored: it has the given modify index. Zero stands for a missing record.
fn is_current(given: u64, stored: Option<u64>) -> bool {
    given == stored.unwrap_or(0)
}

/// Result of storing a node or check. Consul drops the error of a `cas` whose index is current, and commits the other steps.
fn reported(verb: &RecordOp, stored: Result<(), String>) -> Result<(), WireText> {
    if *verb == RecordOp::Cas { Ok(()) } else { stored.map_err(WireText::other) }
}

impl Transaction<'_> {
    pub(super) fn node_step(&mut self, verb: &RecordOp, node: &Node) -> StepResult<Node> {
        let text = node.node.to_str_lossy();
        let name = GoQuoted(&text);
        let given = node.raft_index.modify_index;
        let peer = Peer::named(&node.peer_name);
        let stored = || {
            let (_, stored) = self.tables.node(peer, &node.node, &mut WatchSet::off());
            stored.map(|stored| stored.raft_index.modify_index)
        };
        match verb {
            RecordOp::Get => self.tables.named_node(node)?.ok_or_else(|| WireText::txn_node_missing(name)).map(Some),
            RecordOp::Cas if !is_current(given, stored()) => Err(WireText::txn_stale_node("set", name)),
            RecordOp::Set | RecordOp::Cas => {
                reported(verb, self.ensure_node(node.clone()))?;
                self.tables.named_node(node)
            }
            RecordOp::DeleteCas if stored() != Some(given) => Err(WireText::txn_stale_node("delete", name)),
            RecordOp::Delete | RecordOp::DeleteCas => {
                self.delete_node(peer, &node.node);
                Ok(None)
            }
            unknown => Err(WireText::txn_unknown_verb("Node", GoQuoted(&unknown.to_string()))),
        }
    }

    pub(super) fn service_step(&mut self, step: &TxnServiceOp) -> StepResult<NodeService> {
        let TxnServiceOp { verb, node, service } = step;
        let (id_text, node_text) = (service.id.to_str_lossy(), node.to_str_lossy());
        let (id, on) = (GoQuoted(&id_text), GoQuoted(&node_text));
        let given = service.raft_index.modify_index;
        let stored = || self.tables.instance(node, service).map(|stored| stored.raft_index.modify_index);
        match verb {
            RecordOp::Get => {
                let found = self.tables.instance(node, service);
                found.ok_or_else(|| WireText::txn_service_missing(id, on)).map(Some)
            }
            RecordOp::Cas if !is_current(given, stored()) => Err(WireText::txn_stale_service("set", id, on)),
            RecordOp::Set | RecordOp::Cas => {
                self.ensure_service(node, service).map_err(WireText::other)?;
                Ok(self.tables.instance(node, service))
            }
            RecordOp::DeleteCas if stored() != Some(given) => Err(WireText::txn_stale_service("delete", id, on)),
            RecordOp::Delete | RecordOp::DeleteCas => {
                self.delete_service(Peer::named(&service.peer_name), node, &service.id);
                Ok(None)
            }
            unknown => Err(WireText::txn_unknown_verb("Service", GoQuoted(&unknown.to_string()))),
        }
    }

    pub(super) fn check_step(&mut self, verb: &RecordOp, check: &HealthCheck) -> StepResult<HealthCheck> {
        let (id_text, node_text) = (check.check_id.to_str_lossy(), check.node.to_str_lossy());
        let (id, on) = (GoQuoted(&id_text), GoQuoted(&node_text));
        if check.node.is_empty() || check.check_id.is_empty() {
            return Err(missing_id_error(verb));
        }
        let given = check.raft_index.modify_index;
        let stored = || self.tables.check_on(check).map(|stored| stored.raft_index.modify_index);
        match verb {
            RecordOp::Get => self.tables.check_on(check).ok_or_else(|| WireText::txn_check_missing(id, on)).map(Some),
            RecordOp::Cas if !is_current(given, stored()) => Err(WireText::txn_stale_check("set", id, on)),
            RecordOp::Set | RecordOp::Cas => {
                reported(verb, self.ensure_check(check.clone()))?;
                Ok(self.tables.check_on(check))
            }
            RecordOp::DeleteCas if stored() != Some(given) => Err(WireText::txn_stale_check("delete", id, on)),
            RecordOp::Delete | RecordOp::DeleteCas => {
                self.delete_check(Peer::named(&check.peer_name), &check.node, &check.check_id);
                Ok(None)
            }
            unknown => Err(WireText::txn_unknown_verb("check", GoQuoted(&unknown.to_string()))),
        }
    }
}

impl Tables {
    /// Finds the node of a step: by its id if it has one, else by name. A step that only reads may give a prefix of the id.
    fn named_node(&self, node: &Node) -> Result<Option<Shared<Node>>, WireText> {
        let peer = Peer::named(&node.peer_name);
        if node.id.is_empty() {
            return Ok(self.node(peer, &node.node, &mut WatchSet::off()).1);
        }
        self.first_node_by_id(peer, &node.id)
            .map_err(|cause| WireText::other(format!("node lookup by ID failed: index error: {cause}")))
    }

    fn instance(&self, node: &GoStr, service: &NodeService) -> Option<Shared<NodeService>> {
        self.node_service(Peer::named(&service.peer_name), node, &service.id, &mut WatchSet::off()).1
    }

    fn check_on(&self, check: &HealthCheck) -> Option<Shared<HealthCheck>> {
        self.node_check(Peer::named(&check.peer_name), &check.node, &check.check_id, &mut WatchSet::off()).1
    }
}

/// Error of each verb for a check without a node or an id.
fn missing_id_error(verb: &RecordOp) -> WireText {
    WireText::other(match verb {
        RecordOp::Get => format!("failed check lookup: {NO_VALUE}"),
        RecordOp::Set => format!("failed health check lookup: {NO_VALUE}"),
        RecordOp::Cas => format!("failed health check lookup: failed check lookup: {NO_VALUE}"),
        RecordOp::Delete => format!("check lookup failed: {NO_VALUE}"),
        RecordOp::DeleteCas => format!("check lookup failed: failed check lookup: {NO_VALUE}"),
        unknown => return WireText::txn_unknown_verb("check", GoQuoted(&unknown.to_string())),
    })
}
