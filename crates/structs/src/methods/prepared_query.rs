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
    /// Stores a query, or removes it. The reply is its id.
    Apply(PreparedQueryRequest) -> GoStr;
    /// Reads one query, by its id.
    Get(PreparedQuerySpecificRequest) -> IndexedPreparedQueries;
    /// Lists all queries.
    List(DcSpecificRequest) -> IndexedPreparedQueries;
    /// Executes a prepared query, with failover until there is an instance.
    Execute(PreparedQueryExecuteRequest) -> PreparedQueryExecuteResponse;
    /// Executes a prepared query that another datacenter has forwarded.
    ExecuteRemote(PreparedQueryExecuteRemoteRequest) -> PreparedQueryExecuteResponse;
    /// Renders a prepared query without executing it.
    Explain(PreparedQueryExecuteRequest) -> PreparedQueryExplainResponse;
} }
