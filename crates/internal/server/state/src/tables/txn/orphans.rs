//! Finds the steps that would delete a session without ending what depends on it.
//!
//! Such a step removes only the session's record, as in Consul. Its keys would stay locked for good, since no session is left that could
//! expire. A committed transaction must have that outcome on every server, so a leader asks before it appends the transaction.

use std::collections::HashSet;

use super::{Results, error};
use crate::tables::Tables;
use crate::tables::transaction::Transaction;
use proconsul_structs::txn::{TxnError, TxnOp};
use proconsul_types::WireText;

impl Tables {
    /// Returns the error of the first step that deletes a session whose locks, prepared queries or session checks would remain after
    /// the transaction. Only steps on keys are run, on a copy.
    pub fn txn_orphan_error(&self, ops: &[TxnOp]) -> Option<TxnError> {
        let deleted = ops.iter().enumerate().filter_map(|(place, op)| match op {
            TxnOp { kv: None, node: None, service: None, check: None, session: Some(step), .. } => {
                Some((place, self.sessions.get(&step.session.id)?))
            }
            _ => None,
        });
        let mut deleted = deleted.peekable();
        deleted.peek()?;
        let (mut after, mut results) = (self.clone(), Results::counted());
        let mut transaction = Transaction::new(0, &mut after);
        for kv in ops.iter().filter_map(|op| op.kv.as_ref()) {
            // The error of a step is reported when the transaction is applied.
            drop(transaction.key_step(&kv.verb, &kv.dir_ent, &mut results));
        }
        drop(transaction);
        let mut seen = HashSet::new();
        deleted.filter(|(_, session)| seen.insert(&session.id)).find_map(|(place, session)| {
            let remnant = if !after.kv.held_by(&session.id).is_empty() {
                "its keys locked: unlock them in this transaction, or"
            } else if self.has_queries_of_session(&session.id) {
                "its prepared queries behind:"
            } else if !self.session_checks(session).is_empty() {
                "its session checks unchanged:"
            } else {
                return None;
            };
            let text = format!("deleting the session would leave {remnant} delete it in a transaction of its own");
            Some(error(place, &WireText::other(text)))
        })
    }
}
