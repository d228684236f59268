//! `PreparedQuery.Get`, `List` and `Explain`.
use std::sync::Arc;

use proconsul_netrpc::Fault;
use proconsul_state::{Store, WatchSet, query_name};
use proconsul_structs::{
    Shared, Token,
    methods::prepared_query::{Get, List},
    prepared_query::{
        IndexedPreparedQueries, PreparedQuery, PreparedQueryExecuteRequest, PreparedQueryExplainResponse,
        PreparedQuerySpecificRequest,
    },
    query::DcSpecificRequest,
};
use proconsul_types::WireText;

use super::{QUERY_NOT_FOUND, REDACTED, resolve};
use crate::{
    Access, Failure, Rights, Services, View,
    blocking::{Found, Query, complete},
    methods::catalog::filtered,
};

/// Shows one query by its id. The id alone gives access to a query without a name.
pub(super) struct One(pub(super) Arc<Store>);

impl Query for One {
    type Method = Get;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &PreparedQuerySpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedPreparedQueries>, Fault> {
        let (index, query) = at.prepared_query(&request.query_id, watches)?;
        let query = query.ok_or_else(|| Fault::answer(QUERY_NOT_FOUND))?;
        if query_name(&query).is_some() && !is_listed(rights, &query) {
            return Err(WireText::PERMISSION_DENIED.into());
        }
        let queries = Some(vec![redacted(rights, query)]);
        let reply = IndexedPreparedQueries { queries, query_meta: filtered(index, false) };
        Ok(Found { reply, something: true, also: None })
    }

    /// Consul reports a missing query before an unknown token.
    fn needs_rights(&self, request: &PreparedQuerySpecificRequest) -> bool {
        matches!(self.0.snapshot().prepared_query(&request.query_id, &mut WatchSet::off()), Ok((_, Some(_))))
    }
}

/// Lists the queries.
pub(super) struct All;

impl Query for All {
    type Method = List;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        _: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedPreparedQueries>, Fault> {
        let (index, all) = at.records::<PreparedQuery>(watches);
        let is_nil = all.is_empty() && rights.allows(Access::AclWrite);
        let (shown, hidden): (Vec<_>, Vec<_>) = all.into_iter().partition(|query| is_listed(rights, query));
        let queries = (!is_nil).then(|| shown.into_iter().map(|query| redacted(rights, query)).collect());
        let query_meta = filtered(index, hidden.iter().any(|query| query_name(query).is_some()));
        Ok(Found { reply: IndexedPreparedQueries { queries, query_meta }, something: true, also: None })
    }
}

/// Shows the query that a name would run.
pub(super) async fn explain(
    services: Arc<Services>,
    request: PreparedQueryExecuteRequest,
) -> Result<PreparedQueryExplainResponse, Failure> {
    let (context, token) = (&services.context, &request.query_options.token);
    let query = resolve(context, &request)?;
    let rights = context.rights_or_forward(Some(token)).await?;
    if !is_listed(&rights, &query) {
        return Err(WireText::PERMISSION_DENIED.into());
    }
    let mut query_meta = filtered(0, false);
    complete(&mut query_meta, &*context.leadership, Some(token));
    Ok(PreparedQueryExplainResponse { query: Arc::unwrap_or_clone(redacted(&rights, query).0), query_meta })
}

/// True if the caller manages ACLs, or may read the query's name.
fn is_listed(rights: &Rights, query: &PreparedQuery) -> bool {
    rights.allows(Access::AclWrite)
        || query_name(query).is_some_and(|name| rights.allows(Access::PreparedQueryRead(name)))
}

/// Hides the captured token from a caller that does not manage ACLs.
fn redacted(rights: &Rights, mut query: Arc<PreparedQuery>) -> Shared<PreparedQuery> {
    if !query.token.is_anonymous() && !rights.allows(Access::AclWrite) {
        Arc::make_mut(&mut query).token = Token::new(REDACTED);
    }
    Shared(query)
}
