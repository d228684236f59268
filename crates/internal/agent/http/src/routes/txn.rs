//! The route of transactions.
mod operations; // the operations as clients write them

use proconsul_budget::{LARGE_REQUEST_BYTES, run_on_pool};
use proconsul_structs::{
    kvs::KvOp,
    methods::txn,
    query::WriteRequest,
    txn::{RecordOp, TxnOp, TxnReadRequest, TxnReadResponse, TxnRequest, TxnResponse},
};
use proconsul_types::internal::GoQuoted;

use super::kv::{limited_body, validate_key};
use crate::{
    json::{self, Mode},
    prelude::*,
};

pub(super) static ROUTES: &[Route] = &[Route::put("/v1/txn", handler!(run))
    .calls("Txn.Apply, Txn.Read")
    .needs("the permission of each operation")
    .summary("Runs operations on keys, nodes, services and checks atomically. If one fails, none is applied, and the status is 409.")
    .params(&[Param::DC, Param::CONSISTENCY])];

/// Number of operations in one transaction.
const OPERATIONS_MAX: usize = 128;

async fn run(request: &Request) -> Result<Response> {
    let settings = request.settings();
    let (value_bytes_max, local_datacenter) = (settings.kv_max_value_size, request.local_datacenter().clone());
    // Before `txn_max_req_len` existed, `kv_max_value_size` limited transactions too.
    let body = limited_body(request, settings.txn_max_req_len.max(value_bytes_max), "txn_max_req_len").await?;
    let is_large = body.len() >= LARGE_REQUEST_BYTES;
    let decode = move || decode(&body, value_bytes_max, &local_datacenter);
    let ops = if is_large { run_on_pool(decode).await } else { decode() }?;
    for kv in ops.iter().filter_map(|op| op.kv.as_ref()) {
        validate_key(request, &kv.verb, &kv.dir_ent.key)?;
    }
    let (datacenter, has_write) = (request.datacenter(), ops.iter().any(is_write));
    let ops = Some(ops).filter(|ops| !ops.is_empty());
    let (reply, document): (_, fn(_) -> _) = if has_write {
        let args = TxnRequest { datacenter, ops, write_request: WriteRequest { token: request.token() } };
        (request.call_encoded::<txn::Apply>(&args).await?, Document::reply::<TxnResponse>)
    } else {
        let args = TxnReadRequest { datacenter, ops, query_options: request.query_options()? };
        let reply = request.call_encoded::<txn::Read>(&args).await?;
        let meta = json::query_meta(&reply)?;
        request.set_header("x-consul-lastcontact", (meta.last_contact.0.max(0) / 1_000_000).to_string());
        request.set_header("x-consul-knownleader", meta.known_leader.to_string());
        (reply, Document::reply::<TxnReadResponse>)
    };
    let status = if json::has_items(&reply, "Errors")? { StatusCode::CONFLICT } else { StatusCode::OK };
    Ok(Response::json(document(reply)).with_status(status))
}

fn decode(body: &[u8], value_bytes_max: u64, local_datacenter: &GoStr) -> Result<Vec<TxnOp>> {
    let too_large = |text: String| Error::new(StatusCode::PAYLOAD_TOO_LARGE, text);
    let written: Option<Vec<Option<operations::TxnOp>>> = json::decode(body, Mode::Strict).map_err(|error| {
        // In Go, these types are in the package of the client.
        let error =
            error.to_string().replace("type []structs.TxnOp", "type api.TxnOps").replace("type structs.", "type api.");
        Error::bad_request(format!("Failed to parse body: {error}"))
    })?;
    let written = written.unwrap_or_default();
    if written.len() > OPERATIONS_MAX {
        return Err(too_large(format!(
            "Transaction contains too many operations ({} > {OPERATIONS_MAX})",
            written.len()
        )));
    }
    let ops: Vec<_> = written.into_iter().flatten().filter_map(|op| op.convert(local_datacenter)).collect();
    for entry in ops.iter().filter_map(|op| op.kv.as_ref()).map(|kv| &kv.dir_ent) {
        let bytes = entry.value.as_ref().map_or(0, |value| value.len() as u64);
        if bytes > value_bytes_max {
            let key = entry.key.to_str_lossy();
            return Err(too_large(format!(
                "Value for key {} is too large ({bytes} > {value_bytes_max} bytes)",
                GoQuoted(&key)
            )));
        }
    }
    Ok(ops)
}

/// True if an operation needs `Txn.Apply`. As in Consul, an unknown verb counts as a read for keys, and as a write otherwise.
fn is_write(op: &TxnOp) -> bool {
    use KvOp::{Cas, Delete, DeleteCas, DeleteTree, Lock, Set, Unlock};
    let record_verbs = [
        op.node.as_ref().map(|op| &op.verb),
        op.service.as_ref().map(|op| &op.verb),
        op.check.as_ref().map(|op| &op.verb),
    ];
    op.kv.as_ref().is_some_and(|kv| matches!(kv.verb, Set | Delete | DeleteCas | DeleteTree | Cas | Lock | Unlock))
        || record_verbs.into_iter().flatten().any(|verb| *verb != RecordOp::Get)
}
