//! Notes in a call's record what kind of call it is, and whether it was denied. The audit log, token usage and token limits all take
//! these two facts from here.
use std::any::Any;

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_backend::audit::{CallRecord, is_keyring_change, may_change, transaction_denial};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Method, RpcInfo,
    methods::internal::KeyringOperation,
    txn::{TxnReadResponse, TxnResponse},
};
use proconsul_types::{MethodRow, Operation};

use super::{Failure, Response, Servable};

/// The row by which a change of the keyring is counted and limited.
static KEYRING_CHANGE: MethodRow = MethodRow { operation: Operation::Write, ..*KeyringOperation::ROW };

/// Notes the request that the handler is going to get, and returns the row that it counts by. A read compiles to nothing here.
#[inline]
pub(super) fn note_request<M: Servable>(request: &M::Request) -> &'static MethodRow {
    if const { may_change(M::ROW, M::INDEX) }
        && let Some(record) = CallRecord::current()
    {
        record.note_request(M::INDEX, request, request.datacenter(), request.token());
    }
    if M::INDEX == KeyringOperation::INDEX && is_keyring_change(request) { &KEYRING_CHANGE } else { M::ROW }
}

/// Writes the first audit event of a write. Returns the rest of that work if the token's name must come from another server. That
/// lookup is a read within the same record, so a read must not call this.
#[inline]
pub(super) fn start() -> Option<BoxFuture<'static, ()>> {
    let record = CallRecord::current().filter(CallRecord::is_new)?;
    let mut starting = async move { record.start().await }.boxed();
    (&mut starting).now_or_never().is_none().then_some(starting)
}

/// Returns the text of a call's error. The denial of a transaction is within its reply.
#[inline]
pub(super) fn error_of(result: &Result<Response, Failure>) -> Option<&GoStr> {
    match result {
        Err(Failure::Refused(fault)) => Some(&fault.text),
        Ok(Response::Typed(reply)) => {
            let reply: &dyn Any = &**reply;
            let of_read = || reply.downcast_ref::<TxnReadResponse>().map(|read| &read.response);
            transaction_denial(&reply.downcast_ref::<TxnResponse>().or_else(of_read)?.errors)
        }
        _ => None,
    }
}
