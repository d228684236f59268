//! Read-only transactions, and the size of a transaction's results.

use super::{Results, error};
use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::transaction::Transaction;
use proconsul_structs::intention::IntentionOp;
use proconsul_structs::kvs::KvOp;
use proconsul_structs::node::Node;
use proconsul_structs::txn::{OPS_MAX, RecordOp, TxnError, TxnOp, TxnResponse, TxnResult};
use proconsul_types::WireText;

/// Steps of a read-only transaction that may fail as writes. Each is tried on a new copy of the tables, so their cost adds up.
const REFUSED_WRITES_MAX: usize = 32;

impl Tables {
    /// Runs a read-only transaction. A step that would change something fails. One that happens to change nothing succeeds, as in
    /// Consul: setting a key to its present value, or deleting a missing one.
    ///
    /// Takes no watches, since a transaction is answered at once.
    pub fn txn_read(&self, ops: &[TxnOp]) -> TxnResponse {
        let (mut results, mut errors) = (Results::collected(), Vec::new());
        if ops.len() > OPS_MAX {
            errors.push(error(OPS_MAX, &WireText::txn_too_many_operations(OPS_MAX)));
        }
        let mut refused_writes = 0;
        for (place, op) in ops.iter().enumerate().take(OPS_MAX) {
            if let Err(text) = self.read_step(op, &mut results) {
                errors.push(error(place, &text));
                refused_writes += usize::from(!is_read(op));
            }
            if refused_writes == REFUSED_WRITES_MAX {
                break;
            }
            if let Some(text) = results.limit_error() {
                errors.push(error(place, &text));
                break;
            }
        }
        results.into_response(errors)
    }

    /// Returns the error of the step at which the results of a transaction on these tables would exceed
    /// [`TXN_RESULTS_MAX`](super::TXN_RESULTS_MAX) or [`TXN_RESULT_BYTES_MAX`](super::TXN_RESULT_BYTES_MAX). A leader asks before it
    /// appends the transaction. Only steps on keys are run, on a copy; any other step counts as one result.
    pub fn txn_limit_error(&self, ops: &[TxnOp]) -> Option<TxnError> {
        if !ops.iter().any(is_read) {
            return None;
        }
        let (mut copy, mut results) = (self.clone(), Results::counted());
        let mut transaction = Transaction::new(0, &mut copy);
        ops.iter().enumerate().find_map(|(place, op)| {
            match &op.kv {
                // A failed step has no result. Its error is reported when the transaction is applied.
                Some(kv) => drop(transaction.key_step(&kv.verb, &kv.dir_ent, &mut results)),
                None if is_read(op) => drop(transaction.step(op, &mut results)),
                None => results.push(TxnResult::default()),
            }
            results.limit_error().map(|text| error(place, &text))
        })
    }

    /// Runs a step on a temporary copy. Fails if the step changed the copy.
    fn read_step(&self, op: &TxnOp, results: &mut Results) -> Result<(), WireText> {
        if op.kv.as_ref().is_some_and(|kv| kv.verb == KvOp::DeleteTree) {
            return Err(self.read_only(op));
        }
        let mut copy = self.clone();
        let mut transaction = Transaction::new(0, &mut copy);
        let done = transaction.step(op, results);
        if transaction.changes.is_empty() {
            return done;
        }
        Err(self.read_only(op))
    }

    /// Consul's error for a step that would change something. It names the first write that is refused.
    fn read_only(&self, op: &TxnOp) -> WireText {
        const INSERT: &str = "cannot insert in read-only transaction";
        const DELETE: &str = "cannot delete in read-only transaction";
        let deletes = |verb: &RecordOp| matches!(verb, RecordOp::Delete | RecordOp::DeleteCas);
        if let Some(kv) = &op.kv {
            return match kv.verb {
                KvOp::Delete | KvOp::DeleteCas => WireText::txn_failed_burying(INSERT),
                KvOp::DeleteTree => WireText::txn_failed_deleting_tree(DELETE),
                _ => WireText::txn_failed_inserting_key(INSERT),
            };
        }
        if let Some(node) = &op.node {
            return if deletes(&node.verb) {
                self.first_removed_with(&node.node).map_or_else(
                    || WireText::txn_failed_deleting("deleting node", DELETE),
                    |first| WireText::txn_failed_deleting(first, DELETE),
                )
            } else {
                WireText::failed_inserting_node(INSERT)
            };
        }
        if let Some(step) = &op.service {
            let peer = Peer::named(&step.service.peer_name);
            let has_checks = !self.checks.ids_of(peer, &step.node, &step.service.id).is_empty();
            return match (deletes(&step.verb), has_checks) {
                (false, _) => WireText::failed_inserting_service(INSERT),
                (true, true) => WireText::txn_failed_deleting(CHECK, DELETE),
                (true, false) => WireText::txn_failed_deleting(SERVICE, DELETE),
            };
        }
        match (&op.check, &op.session, &op.intention) {
            (Some(check), ..) if deletes(&check.verb) => WireText::txn_failed_deleting(CHECK, DELETE),
            (Some(_), ..) => WireText::txn_failed_inserting_check(INSERT),
            (_, Some(_), _) => WireText::txn_failed_deleting_session(DELETE),
            (.., Some(step)) if step.op == IntentionOp::Delete => {
                WireText::txn_failed_deleting("intention delete", DELETE)
            }
            _ => WireText::other(INSERT),
        }
    }

    /// First record that is removed with a node: services in order, each after its checks; then checks, then coordinates.
    fn first_removed_with(&self, node: &Node) -> Option<&'static str> {
        let (peer, name) = (Peer::named(&node.peer_name), &node.node);
        if let Some(service) = self.services.ids_on(peer, name).first() {
            return Some(if self.checks.ids_of(peer, name, service).is_empty() { SERVICE } else { CHECK });
        }
        if !self.checks.ids_on(peer, name).is_empty() {
            return Some(CHECK);
        }
        let has_coordinates = peer.is_local() && self.whereabouts(name).next().is_some();
        has_coordinates.then_some("deleting coordinate: failed deleting coordinate")
    }
}

const SERVICE: &str = "deleting service";
const CHECK: &str = "removing check";

/// True if a step's verb cannot change anything.
fn is_read(op: &TxnOp) -> bool {
    use KvOp::{CheckIndex, CheckNotExists, CheckSession, Get, GetOrEmpty, GetTree};
    match (&op.kv, &op.node, &op.service, &op.check) {
        (Some(kv), ..) => matches!(kv.verb, Get | GetOrEmpty | GetTree | CheckIndex | CheckNotExists | CheckSession),
        (_, Some(node), ..) => node.verb == RecordOp::Get,
        (.., Some(service), _) => service.verb == RecordOp::Get,
        (.., check) => check.as_ref().is_some_and(|check| check.verb == RecordOp::Get),
    }
}
