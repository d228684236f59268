//! PreparedQuery: stored searches for healthy instances, with failover.
//!
//! Source: `prepared_query_endpoint.go`; golden group `query`.
mod apply; // creates, changes and deletes queries
pub(crate) mod execute; // runs a query
mod failover; // datacenters and peers that are asked next
mod read; // shows definitions
mod select; // instances that a query asks for

use std::sync::Arc;

use proconsul_netrpc::Fault;
use proconsul_structs::{
    methods::prepared_query::{Apply, Execute, ExecuteRemote, Explain, Get, List},
    prepared_query::{PreparedQuery, PreparedQueryExecuteRequest},
};
use proconsul_types::internal::metric;

use crate::{
    Context,
    blocking::query,
    call::{Methods, future},
    methods::forms::FormCache,
};

/// Error for an unknown prepared query. Agents match on it.
pub(crate) const QUERY_NOT_FOUND: &str = "Query not found";

/// Text in place of a captured token that the caller may not see.
const REDACTED: &str = "<hidden>";

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Get>(query(context, read::One(Arc::clone(&context.store))));
    methods.add::<List>(query(context, read::All));
    // These four resolve a token after they have checked the query. An execution uses the query's token, if it has one.
    let apply = future(|services, _, request| apply::apply(services, request));
    methods.add::<Apply>(apply.without_token().timed(&metric::PREPARED_QUERY_APPLY));
    let explain = future(|services, _, request| read::explain(services, request));
    methods.add::<Explain>(explain.without_token().timed(&metric::PREPARED_QUERY_EXPLAIN));
    let forms = Arc::new(FormCache::new());
    let remote_forms = Arc::clone(&forms);
    let execute = future(move |services, _, request| execute::stored(services, Arc::clone(&forms), request));
    methods.add::<Execute>(execute.without_token().timed(&metric::PREPARED_QUERY_EXECUTE));
    let remote = future(move |services, _, request| execute::sent(services, Arc::clone(&remote_forms), request));
    methods.add::<ExecuteRemote>(remote.without_token().timed(&metric::PREPARED_QUERY_EXECUTE_REMOTE));
}

/// Finds the query that a request names. A template is filled in.
fn resolve(context: &Context, request: &PreparedQueryExecuteRequest) -> Result<Arc<PreparedQuery>, Fault> {
    let found = context.store.snapshot().resolve_query(&request.query_id_or_name, &request.agent.segment)?;
    found.ok_or_else(|| Fault::answer(QUERY_NOT_FOUND))
}
