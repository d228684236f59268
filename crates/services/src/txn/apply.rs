//! `Txn.Apply`: transactions that may write. Every refusal of this server comes before the log.
use std::sync::Arc;

use proconsul_budget::{move_to_pool, repeatable};
use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Reply, probe};
use proconsul_state::{Entry, Outcome, WatchSet};
use proconsul_structs::{
    RpcInfo,
    methods::txn::Apply,
    session::{SessionOp, SessionRequest},
    txn::{TxnError, TxnOp, TxnRequest, TxnResponse},
};
use proconsul_types::WireText;

use super::{
    filter, refused,
    vet::{errors, vet},
};
use crate::{Appended, Caller, Context, Rights, authorize, gate::decode_request};

/// Error of a transaction whose results outgrew their limit between the check and the apply.
const RESULTS_DROPPED: &str =
    "the transaction is committed, but its results are too large to return: read the keys with a request of their own";

/// Results that are filtered by ACLs in the connection's turn. More are filtered on the pool.
const RESULTS_IN_TURN_MAX: usize = 1024;

/// Checks every step, appends them as one log entry, and filters the results by the caller's rights.
pub(super) struct ApplyHandler(pub(super) Arc<Context>);

impl Handler for ApplyHandler {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        self.begin(&call).unwrap_or_else(|fault| HandlerFuture::ready(Err(fault)))
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<TxnRequest>(partial)
    }
}

impl ApplyHandler {
    fn begin(&self, call: &Call<'_>) -> Result<HandlerFuture, Fault> {
        let context = &self.0;
        context.log.guarded().inspect(|log| log.wait_for_turn());
        let request = decode_request::<Apply>(call.body)?;
        context.check_destination(&request)?;
        let rights = context.authorizers.of(request.token())?;
        Ok(match append(Caller { context, rights: &rights }, request) {
            Err(errors) => HandlerFuture::ready(Ok(answer(refused(errors)))),
            Ok(Appended::Done(outcome)) => HandlerFuture::ready(finish(&rights, outcome?)),
            Ok(Appended::Pending(outcome)) => HandlerFuture::pending(async move {
                let outcome = outcome.await?;
                if matches!(&outcome, Outcome::Txn(response) if response.results.as_ref().map_or(0, Vec::len) > RESULTS_IN_TURN_MAX)
                {
                    move_to_pool().await;
                }
                finish(&rights, outcome)
            }),
        })
    }
}

/// Appends a transaction, or returns the errors of its steps.
fn append(caller: Caller<'_>, mut request: TxnRequest) -> Result<Appended, Vec<TxnError>> {
    let ops = request.ops.as_deref_mut().unwrap_or_default();
    if let Some(errors) = repeatable(|| vet(caller, ops)) {
        return Err(errors);
    }
    if let Some(error) = repeatable(|| caller.context.store.snapshot().txn_limit_error(ops)) {
        return Err(vec![error]);
    }
    let entry = match as_session_destroy(caller, &request) {
        Some(destroy) => Entry::Session(Box::new(destroy)),
        None => Entry::Txn(Box::new(request)),
    };
    authorize::try_append(caller, entry).map_err(errors)
}

/// Converts a transaction that only deletes one session to the entry of `Session.Apply`, which also releases the session's locks.
/// A step leaves them held, and Consul's servers must apply the same entry alike.
fn as_session_destroy(caller: Caller<'_>, request: &TxnRequest) -> Option<SessionRequest> {
    let [TxnOp { kv: None, node: None, service: None, check: None, session: Some(step), .. }] =
        request.ops.as_deref()?
    else {
        return None;
    };
    caller.context.store.snapshot().session(&step.session.id, &mut WatchSet::off()).1?;
    let (datacenter, session) = (request.datacenter.clone(), step.session.clone());
    Some(SessionRequest { datacenter, op: SessionOp::Destroy, session, ..SessionRequest::default() })
}

fn finish(rights: &Rights, outcome: Outcome) -> Result<Answer, Fault> {
    match outcome {
        Outcome::Txn(response) if response.results.is_none() && response.errors.is_none() => {
            tracing::warn!("{RESULTS_DROPPED}");
            Err(Fault::answer(RESULTS_DROPPED))
        }
        Outcome::Txn(mut response) => {
            filter(rights, &mut response.results);
            Ok(answer(*response))
        }
        // See `as_session_destroy`.
        Outcome::Nothing => Ok(answer(TxnResponse { results: Some(Vec::new()), errors: None })),
        Outcome::Error(cause) => Err(WireText::raft_apply_failed(&cause).into()),
        other => Err(Fault::answer(format!("unexpected outcome of a transaction: {other:?}"))),
    }
}

fn answer(response: TxnResponse) -> Answer {
    Answer::Now(Reply::value(response))
}
