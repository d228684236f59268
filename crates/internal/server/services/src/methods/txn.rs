//! Txn: transactions.
//!
//! Source: `txn_endpoint.go`; golden group `txn`; [docs/discovery/transactions.md](../../../../../../docs/discovery/transactions.md).
mod apply; // transactions that may write
mod vet; // checks all steps before the first is done

use proconsul_netrpc::Fault;
use proconsul_structs::{
    List,
    methods::txn::{Apply, Read},
    query::QueryMeta,
    txn::{TxnError, TxnReadRequest, TxnReadResponse, TxnResponse, TxnResult},
};
use proconsul_types::internal::metric;

use crate::{
    Access, Caller, Rights,
    acl::{authorize, visible},
    blocking::complete,
    call::{Methods, immediate, write_with},
};

pub(crate) fn register(methods: &mut Methods) {
    methods.add::<Apply>(write_with(apply::apply).timed(&metric::TXN_APPLY));
    methods.add::<Read>(immediate(read).timed(&metric::TXN_READ));
}

/// Reads without the log.
fn read(caller: Caller<'_>, mut request: TxnReadRequest) -> Result<TxnReadResponse, Fault> {
    let ops = request.ops.as_deref_mut().unwrap_or_default();
    let errors = vet::vet(caller, ops).unwrap_or_else(|| vet::errors(authorize::denied_steps(caller, ops)));
    if !errors.is_empty() {
        // Nothing was read, so the query metadata is empty.
        return Ok(TxnReadResponse { response: refused(errors), query_meta: QueryMeta::default() });
    }
    let mut response = caller.context.store.snapshot().txn_read(ops);
    let filtered = filter(caller.rights, &mut response.results);
    let mut query_meta = QueryMeta { results_filtered_by_acls: filtered, ..QueryMeta::default() };
    complete(&mut query_meta, &*caller.context.leadership, Some(&request.query_options.token));
    Ok(TxnReadResponse { response, query_meta })
}

fn refused(errors: Vec<TxnError>) -> TxnResponse {
    TxnResponse { results: None, errors: Some(errors) }
}

/// Removes results that the caller may not see. True if any were removed.
fn filter(rights: &Rights, results: &mut List<TxnResult>) -> bool {
    results.as_mut().is_some_and(|results| rights.filter(results, may_see))
}

fn may_see(rights: &Rights, result: &TxnResult) -> bool {
    if let Some(kv) = &result.kv {
        rights.allows(Access::KeyRead(&kv.key))
    } else if let Some(node) = &result.node {
        visible::node(rights, &node.peer_name, &node.node)
    } else if let Some(service) = &result.service {
        visible::service(rights, &service.peer_name, &service.service)
    } else if let Some(check) = &result.check {
        if check.service_name.is_empty() {
            visible::node(rights, &check.peer_name, &check.node)
        } else {
            visible::service(rights, &check.peer_name, &check.service_name)
        }
    } else {
        true
    }
}

#[cfg(test)]
mod tests;
