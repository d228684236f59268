//! `Txn.Apply`: transactions that may write. This server makes all its checks before it appends the transaction to the log.
use proconsul_budget::{move_to_pool, repeatable};
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, WatchSet};
use proconsul_structs::{
    session::{SessionOp, SessionRequest},
    txn::{TxnError, TxnOp, TxnRequest, TxnResponse, TxnSessionOp},
};
use proconsul_types::WireText;

use super::{
    filter, refused,
    vet::{errors, vet},
};
use crate::{
    Caller, Failure, Rights,
    acl::authorize::{self, Denial},
    call::{Attempt, Response},
};

/// Error of a transaction whose results outgrew their limit between the check and the apply.
const RESULTS_DROPPED: &str =
    "the transaction is committed, but its results are too large to return: read the keys with a request of their own";

/// Error of a step that deletes a session beside other steps.
const SESSION_NOT_ALONE: &str =
    "deleting a session beside other operations would leave its keys locked: delete it in a transaction of its own";

/// Results that are filtered by ACLs in the connection's turn. More are filtered on the pool.
const RESULTS_IN_TURN_MAX: usize = 1024;

/// Checks every step, appends them as one log entry, and filters the results by the caller's permissions.
pub(super) fn apply(caller: Caller<'_>, request: TxnRequest) -> Attempt<Response> {
    match append(caller, request) {
        Err(errors) => Attempt::Ready(Ok(Response::typed(refused(errors)))),
        Ok(Attempt::Ready(outcome)) => Attempt::Ready(outcome.and_then(|outcome| finish(caller.rights, outcome))),
        Ok(Attempt::Pending(outcome)) => {
            let rights = caller.rights.clone();
            Attempt::pending(async move {
                let outcome = outcome.await?;
                if matches!(&outcome, Outcome::Txn(response) if response.results.as_ref().map_or(0, Vec::len) > RESULTS_IN_TURN_MAX)
                {
                    move_to_pool().await;
                }
                finish(&rights, outcome)
            })
        }
    }
}

/// Appends a transaction, or returns the errors of its steps.
fn append(caller: Caller<'_>, mut request: TxnRequest) -> Result<Attempt<Outcome>, Vec<TxnError>> {
    let ops = request.ops.as_deref_mut().unwrap_or_default();
    if let Some(errors) = repeatable(|| vet(caller, ops)) {
        return Err(errors);
    }
    check_session_is_alone(caller, ops)?;
    if let Some(error) = repeatable(|| caller.context.store.snapshot().txn_limit_error(ops)) {
        return Err(vec![error]);
    }
    let entry = match as_session_destroy(caller, &request) {
        Some(destroy) => Entry::Session(Box::new(destroy)),
        None => Entry::Txn(Box::new(request)),
    };
    authorize::try_append(caller, entry).map_err(errors)
}

/// Refuses a step that deletes a session beside other steps. Such a step removes only the session's record, so a key would stay locked
/// for good, even one that an entry in flight locks. A caller who lacks a permission learns only that.
fn check_session_is_alone(caller: Caller<'_>, ops: &[TxnOp]) -> Result<(), Vec<TxnError>> {
    let Some(step) = ops.iter().position(|op| session_step(op).is_some()).filter(|_| ops.len() > 1) else {
        return Ok(());
    };
    let denials = authorize::denied_steps(caller, ops);
    Err(errors(if denials.is_empty() {
        vec![Denial { step, fault: Fault::answer(SESSION_NOT_ALONE) }]
    } else {
        denials
    }))
}

/// Returns the step on a session, if that is the member that the state store would apply.
fn session_step(op: &TxnOp) -> Option<&TxnSessionOp> {
    match op {
        TxnOp { kv: None, node: None, service: None, check: None, session, .. } => session.as_deref(),
        _ => None,
    }
}

/// Converts a transaction that only deletes one session to the entry of `Session.Apply`, which also releases the session's locks.
/// A step leaves them held, and Consul's servers must apply the same entry alike.
fn as_session_destroy(caller: Caller<'_>, request: &TxnRequest) -> Option<SessionRequest> {
    let [op] = request.ops.as_deref()? else { return None };
    let step = session_step(op)?;
    caller.context.store.snapshot().session(&step.session.id, &mut WatchSet::off()).1?;
    let (datacenter, session) = (request.datacenter.clone(), step.session.clone());
    Some(SessionRequest { datacenter, op: SessionOp::Destroy, session, ..SessionRequest::default() })
}

fn finish(rights: &Rights, outcome: Outcome) -> Result<Response, Failure> {
    match outcome {
        Outcome::Txn(response) if response.results.is_none() && response.errors.is_none() => {
            tracing::warn!("{RESULTS_DROPPED}");
            Err(Fault::answer(RESULTS_DROPPED).into())
        }
        Outcome::Txn(mut response) => {
            filter(rights, &mut response.results);
            Ok(Response::typed(*response))
        }
        // See `as_session_destroy`.
        Outcome::Nothing => Ok(Response::typed(TxnResponse { results: Some(Vec::new()), errors: None })),
        Outcome::Error(cause) => Err(WireText::raft_apply_failed(&cause).into()),
        other => Err(Fault::answer(format!("unexpected outcome of a transaction: {other:?}")).into()),
    }
}
