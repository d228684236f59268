//! Authorizes a log entry by every record that it would change, and appends it.
//!
//! A request names a record by an id, or by a name in any letter case, and the state store decides which record that is. So the
//! names in a request are not enough: the caller also needs write access to the owner of each record that the entry replaces or
//! removes. `Catalog.Register`, `Catalog.Deregister` and the steps of a transaction are all reduced to the same [`Write`]s.
//!
//! The check must run before the entry is appended, but other entries may be applied between the check and the entry. [`GuardedLog`]
//! closes that gap by tracking the entries in flight: the caller needs access to each record's current owner, and to every owner that
//! those entries may give it. Earlier steps of the same transaction need no tracking, because they can only give a record an owner that
//! the caller may write.
//!
//! See [docs/security/write-authorization.md](../../../../../../docs/security/write-authorization.md).
mod in_flight; // entries that are appended and not yet applied
mod owners; // permissions that each write needs
mod writes; // records that an entry would change

use proconsul_netrpc::Fault;
use proconsul_rights::registration;
use proconsul_state::{Entry, Outcome};
use proconsul_structs::txn::TxnOp;

pub use self::in_flight::GuardedLog;
pub(crate) use self::owners::config_entry_owner;
use self::{in_flight::InFlight, owners::Authorization, writes::Write};
use crate::{Caller, Failure, call::Attempt};

/// Refusal of one step of a transaction. Any other entry is a single step.
pub(crate) struct Denial {
    pub(crate) step: usize,
    pub(crate) fault: Fault,
}

/// Appends an entry if the caller may change all that it would change.
///
/// # Errors
/// The first refusal of each refused step. Nothing is appended.
pub(crate) fn try_append(
    Caller { context, rights }: Caller<'_>,
    entry: Entry,
) -> Result<Attempt<Outcome>, Vec<Denial>> {
    let check = |writes: &[(usize, Write<'_>)], in_flight: &InFlight| {
        let denials = Authorization::new(rights, &context.store.snapshot(), in_flight).denials(writes);
        if denials.is_empty() { Ok(()) } else { Err(denials) }
    };
    match context.log.guarded() {
        Some(log) => log.append_if(entry, check),
        None => check(&writes::of_entry(&entry), &InFlight::default()).map(|()| context.log.propose(entry)),
    }
}

/// Like [`try_append`], with a refusal as the outcome.
pub(crate) fn append(caller: Caller<'_>, entry: Entry) -> Attempt<Outcome> {
    try_append(caller, entry).unwrap_or_else(|mut denials| Attempt::failed(denials.swap_remove(0).fault))
}

/// Like [`append`], and waits until the entry is applied.
///
/// # Errors
/// The caller lacks a permission, the log did not take the entry, or the state store refused it.
pub(crate) async fn apply(caller: Caller<'_>, entry: Entry) -> Result<Outcome, Failure> {
    match append(caller, entry).outcome().await? {
        Outcome::Error(text) => Err(text.into()),
        outcome => Ok(outcome),
    }
}

/// Returns the refusals of the steps of a transaction that is not going to be appended.
pub(crate) fn denied_steps(Caller { context, rights }: Caller<'_>, ops: &[TxnOp]) -> Vec<Denial> {
    Authorization::new(rights, &context.store.snapshot(), &InFlight::default()).denials(&writes::of_steps(ops))
}
