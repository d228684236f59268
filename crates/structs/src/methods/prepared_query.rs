//! Prepared queries: stored searches for the instances of a service.

use proconsul_msgpack::GoStr;

use super::methods;
use crate::{
    prepared_query::{
        IndexedPreparedQueries, PreparedQueryExecuteRemoteRequest, PreparedQueryExecuteRequest,
        PreparedQueryExecuteResponse, PreparedQueryExplainResponse, PreparedQueryRequest, PreparedQuerySpecificRequest,
    },
    query::DcSpecificRequest,
};

methods! { "PreparedQuery" {
    /// Creates, updates or deletes a prepared query. The reply is its ID.
    Apply(PreparedQueryRequest) -> GoStr;
    /// Reads one prepared query, by its ID.
    Get(PreparedQuerySpecificRequest) -> IndexedPreparedQueries;
    /// Lists all prepared queries.
    List(DcSpecificRequest) -> IndexedPreparedQueries;
    /// Executes a prepared query, failing over to other clusters if it finds no healthy instance.
    Execute(PreparedQueryExecuteRequest) -> PreparedQueryExecuteResponse;
    /// Executes a prepared query that another datacenter has forwarded.
    ExecuteRemote(PreparedQueryExecuteRemoteRequest) -> PreparedQueryExecuteResponse;
    /// Renders a prepared query without executing it.
    Explain(PreparedQueryExecuteRequest) -> PreparedQueryExplainResponse;
} }
