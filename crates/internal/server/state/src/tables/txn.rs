//! Transactions: several steps that take effect together or not at all.
//!
//! Every step is run, also after a failed one, so that all errors are reported at once. If any step failed, the tables are reset
//! to their former state ([`Tables::advance`](super::Tables::advance)). A committed transaction has the outcome that it has in Consul:
//! no limit of this server fails it. Read-only transactions are run here as well, on a private copy of the tables.
//! Source: `txn.go`; golden group `txn`.

mod catalog; // steps on nodes, services and checks
mod keys; // steps on keys
mod read; // read-only transactions, and the size of a transaction's results

use super::transaction::Transaction;
use crate::Outcome;
use proconsul_structs::intention::IntentionOp;
use proconsul_structs::txn::{
    RecordOp, TxnError, TxnIntentionOp, TxnOp, TxnRequest, TxnResponse, TxnResult, TxnSessionOp,
};
use proconsul_types::{WireText, internal::GoQuoted};

/// Number of results that one transaction may have. One step can list all keys, and a transaction has room for thousands of
/// steps. A committed transaction with more takes effect, and its response has neither results nor errors.
pub const TXN_RESULTS_MAX: usize = 1 << 20;
/// Total length of the keys, values and encoded catalog records in the results of one transaction in bytes, at most, for the same reason.
pub const TXN_RESULT_BYTES_MAX: usize = 256 << 20;

/// Results of the steps so far.
struct Results {
    /// `None`: the results are only counted, because nobody wants them or because they exceed a limit.
    list: Option<Vec<TxnResult>>,
    count: usize,
    bytes: usize,
}

impl Results {
    fn collected() -> Self {
        Self { list: Some(Vec::new()), ..Self::counted() }
    }

    fn counted() -> Self {
        Self { list: None, count: 0, bytes: 0 }
    }

    fn push(&mut self, result: TxnResult) {
        self.count += 1;
        if !self.is_over_limit() {
            self.bytes += match &result.kv {
                Some(kv) => kv.key.len() + kv.value.as_ref().map_or(0, |value| value.len()),
                None => proconsul_msgpack::to_vec(&result).map_or(0, |encoded| encoded.len()),
            };
        }
        if self.is_over_limit() {
            self.list = None;
        } else if let Some(list) = &mut self.list {
            list.push(result);
        }
    }

    fn is_over_limit(&self) -> bool {
        self.count > TXN_RESULTS_MAX || self.bytes > TXN_RESULT_BYTES_MAX
    }

    /// Error that names the exceeded limit, if there is one.
    fn limit_error(&self) -> Option<WireText> {
        self.is_over_limit().then(|| match self.count > TXN_RESULTS_MAX {
            true => WireText::txn_too_many_results(TXN_RESULTS_MAX),
            false => WireText::txn_results_too_large(TXN_RESULT_BYTES_MAX),
        })
    }

    fn into_response(self, errors: Vec<TxnError>) -> TxnResponse {
        if errors.is_empty() {
            TxnResponse { results: self.list, errors: None }
        } else {
            TxnResponse { results: None, errors: Some(errors) }
        }
    }
}

fn error(place: usize, what: &WireText) -> TxnError {
    TxnError { op_index: i64::try_from(place).unwrap_or(i64::MAX), what: what.to_string().into() }
}

impl Transaction<'_> {
    pub(super) fn apply_txn(&mut self, request: &TxnRequest) -> Result<Outcome, WireText> {
        let mut results = Results::collected();
        let steps = request.ops.iter().flatten().enumerate();
        let errors = self.batched(|this| {
            steps.filter_map(|(place, op)| Some(error(place, &this.step(op, &mut results).err()?))).collect()
        });
        Ok(Outcome::Txn(Box::new(results.into_response(errors))))
    }

    /// Runs one step. The first member that is set counts, in Consul's order.
    fn step(&mut self, op: &TxnOp, results: &mut Results) -> Result<(), WireText> {
        if let Some(kv) = &op.kv {
            return self.key_step(&kv.verb, &kv.dir_ent, results);
        }
        let result = if let Some(node) = &op.node {
            self.node_step(&node.verb, &node.node)?.map(|node| TxnResult { node: Some(node), ..TxnResult::default() })
        } else if let Some(service) = &op.service {
            self.service_step(service)?.map(|service| TxnResult { service: Some(service), ..TxnResult::default() })
        } else if let Some(check) = &op.check {
            let check = self.check_step(&check.verb, &check.check)?;
            check.map(|check| TxnResult { check: Some(check), ..TxnResult::default() })
        } else if let Some(session) = &op.session {
            return self.session_step(session);
        } else if let Some(intention) = &op.intention {
            return self.intention_step(intention);
        } else {
            return Err(WireText::UNKNOWN_OPERATION_TYPE);
        };
        if let Some(result) = result {
            results.push(result);
        }
        Ok(())
    }

    /// Removes the record of a session, which must exist. As in Consul, its locks, prepared queries and session checks stay as they
    /// are.
    fn session_step(&mut self, TxnSessionOp { verb, session }: &TxnSessionOp) -> Result<(), WireText> {
        if *verb != RecordOp::Delete {
            return Err(WireText::txn_unknown_verb("session", GoQuoted(&verb.to_string())));
        }
        if session.id.is_empty() {
            return Err(WireText::txn_failed_deleting_session("object missing primary index"));
        }
        self.remove_session(&session.id).map(drop).ok_or_else(|| WireText::txn_failed_deleting_session("not found"))
    }

    /// Changes the table of legacy intentions. Unlike an entry of their own, a step does so after the migration to config entries too.
    fn intention_step(&mut self, TxnIntentionOp { op, intention, .. }: &TxnIntentionOp) -> Result<(), WireText> {
        // Consul panics on a step without its intention.
        let intention = || intention.as_ref().ok_or_else(|| WireText::other("missing intention"));
        match op {
            IntentionOp::Create | IntentionOp::Update => self.store_legacy_intention(intention()?.clone()),
            IntentionOp::Delete => self.remove_legacy_intention(&intention()?.id),
            other => Err(WireText::txn_intention_not_supported(GoQuoted(&other.to_string()))),
        }
    }
}
