//! PreparedQuery: stored searches for healthy instances, with failover.
//!
//! Source: `prepared_query_endpoint.go`; golden group `query`.
mod apply; // creates, changes and deletes queries
mod execute; // runs a query
mod failover; // datacenters and peers that are asked next
mod read; // shows definitions
mod select; // instances that a query asks for

use std::sync::Arc;

use proconsul_netrpc::{Fault, Registry};
use proconsul_structs::{
    Method,
    methods::prepared_query::{Apply, Execute, ExecuteRemote, Explain, Get, List},
    prepared_query::{PreparedQuery, PreparedQueryExecuteRequest, PreparedQueryExecuteResponse},
};
use proconsul_types::metric;

use crate::{Context, Services, awaiting::awaiting, blocking::query, timed::Timed};

/// Error for an unknown prepared query. Agents match on it.
pub const QUERY_NOT_FOUND: &str = "Query not found";

/// Text in place of a captured token that the caller may not see.
const REDACTED: &str = "<hidden>";

pub(crate) fn register(registry: &mut Registry, services: &Arc<Services>) {
    let context = &services.context;
    registry.insert(Get::INDEX, query(context, read::One(Arc::clone(&context.store))));
    registry.insert(List::INDEX, query(context, read::All));
    let apply = awaiting::<Apply, _>(services, apply::apply);
    registry.insert(Apply::INDEX, Timed::new(&metric::PREPARED_QUERY_APPLY, apply));
    let explain = awaiting::<Explain, _>(services, read::explain);
    registry.insert(Explain::INDEX, Timed::new(&metric::PREPARED_QUERY_EXPLAIN, explain));
    let execute = awaiting::<Execute, _>(services, execute::stored);
    registry.insert(Execute::INDEX, Timed::new(&metric::PREPARED_QUERY_EXECUTE, execute));
    let remote = awaiting::<ExecuteRemote, _>(services, execute::sent);
    registry.insert(ExecuteRemote::INDEX, Timed::new(&metric::PREPARED_QUERY_EXECUTE_REMOTE, remote));
}

/// Finds the query that a request names. A template is filled in.
fn resolve(context: &Context, request: &PreparedQueryExecuteRequest) -> Result<Arc<PreparedQuery>, Fault> {
    let found = context.store.snapshot().resolve_query(&request.query_id_or_name, &request.agent.segment)?;
    found.ok_or_else(|| Fault::answer(QUERY_NOT_FOUND))
}

impl Services {
    /// Answers as `PreparedQuery.Execute` does: here if this server may, else through the one that may.
    ///
    /// # Errors
    /// Those of the method.
    pub async fn execute_query(
        self: &Arc<Self>,
        request: PreparedQueryExecuteRequest,
    ) -> Result<PreparedQueryExecuteResponse, Fault> {
        if request.query_options.require_consistent || self.context.check_destination(&request).is_err() {
            return self.calls.call::<Execute>(&request).await;
        }
        execute::stored(Arc::clone(self), request).await
    }
}
