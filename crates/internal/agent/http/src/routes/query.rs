//! Routes of prepared queries.
use std::{collections::BTreeMap, num::IntErrorKind};

use proconsul_structs::{
    methods::prepared_query,
    prepared_query::{
        IndexedPreparedQueries, PreparedQuery, PreparedQueryExecuteRequest, PreparedQueryExecuteResponse,
        PreparedQueryExplainResponse, PreparedQueryOp, PreparedQueryRequest, PreparedQuerySpecificRequest,
    },
    query::{DcSpecificRequest, QuerySource},
};
use proconsul_types::internal::GoQuoted;

use super::{
    read::{Query, Read, serve},
    wan_addresses::Translate,
};
use crate::{prelude::*, request::decode_reply};

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/query", handler!(serve, list))
        .calls("PreparedQuery.List")
        .filters("query:read")
        .summary("Lists the prepared queries.")
        .params(&[Param::QUERY]),
    Route::post("/v1/query", handler!(create))
        .calls("PreparedQuery.Apply")
        .needs("query:write")
        .summary("Creates a prepared query, and returns its ID. One without a name needs no permission.")
        .params(&[Param::DC]),
    Route::get("/v1/query/{id}", handler!(serve, get))
        .calls("PreparedQuery.Get")
        .needs("query:read")
        .summary("Returns a prepared query, in a list.")
        .params(&[Param::QUERY]),
    Route::put("/v1/query/{id}", handler!(update))
        .calls("PreparedQuery.Apply")
        .needs("query:write")
        .summary("Replaces a prepared query.")
        .params(&[Param::DC]),
    Route::delete("/v1/query/{id}", handler!(delete))
        .calls("PreparedQuery.Apply")
        .needs("query:write")
        .summary("Deletes a prepared query.")
        .params(&[Param::DC]),
    Route::get("/v1/query/{id}/execute", handler!(serve, execute))
        .calls("PreparedQuery.Execute")
        .filters("node:read, service:read")
        .summary("Executes a prepared query, given by ID or name, and lists the healthy instances.")
        .params(&[
            Param::DC,
            Param::CONSISTENCY,
            Param::CACHED,
            Param::NEAR,
            Param::new("limit", "Largest number of instances."),
            Param::new("connect", "If `true`, lists the instances through which the mesh reaches the service."),
        ]),
    Route::get("/v1/query/{id}/explain", handler!(serve, explain))
        .calls("PreparedQuery.Explain")
        .needs("query:read")
        .summary("Returns the prepared query that an ID or name resolves to, with its template filled in.")
        .params(&[Param::DC, Param::CONSISTENCY]),
];

fn list(request: &Request) -> Result<Read> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    let query = Query::discovery::<prepared_query::List>(request, args)?;
    Ok(query.select(|reply| Document::reply::<IndexedPreparedQueries>(reply).field("Queries").or_empty()))
}

fn get(request: &Request) -> Result<Read> {
    let mut args = PreparedQuerySpecificRequest { query_id: request.argument().clone(), ..Default::default() };
    request.parse_query(&mut args)?;
    let query = Query::discovery::<prepared_query::Get>(request, args)?.or_not_found();
    Ok(query.select(|reply| Document::reply::<IndexedPreparedQueries>(reply).field("Queries")))
}

async fn create(request: &Request) -> Result<Response> {
    let id = apply(request, PreparedQueryOp::Create, request.decode().await?).await?;
    Ok(Response::typed(&BTreeMap::from([(GoStr::from_static("ID"), id)])))
}

async fn update(request: &Request) -> Result<Response> {
    let mut query =
        if request.content_length() == Some(0) { PreparedQuery::default() } else { request.decode().await? };
    query.id = request.argument().clone();
    apply(request, PreparedQueryOp::Update, query).await?;
    Ok(Response::empty())
}

async fn delete(request: &Request) -> Result<Response> {
    apply(request, PreparedQueryOp::Delete, PreparedQuery { id: request.argument().clone(), ..Default::default() })
        .await?;
    Ok(Response::empty())
}

fn apply(request: &Request, op: PreparedQueryOp, query: PreparedQuery) -> impl Future<Output = Result<GoStr>> + Send {
    let mut args = PreparedQueryRequest { op, query: Some(query.into()), ..Default::default() };
    request.parse_caller(&mut args);
    request.call::<prepared_query::Apply>(args)
}

fn execute(request: &Request) -> Result<Read> {
    let mut args = parse_execution(request)?;
    if let Some(text) = request.param("connect") {
        let connect = proconsul_bexpr::go_bool(text);
        args.connect = connect.map_err(|cause| Error::other(format!("Error parsing 'connect' value: {cause}")))?;
    }
    // Consul's cache passes the error on with status 500.
    let is_cached = args.query_options.use_cache;
    let query = Query::cacheable::<prepared_query::Execute>(request, args)?;
    let query = if is_cached { query } else { query.or_not_found() };
    // A failover decides which datacenter responds, so only the reply tells whether its addresses are translated.
    let local = request.settings().translate_wan_addrs.then(|| request.local_datacenter().clone());
    Ok(query.compute(move |reply, query_meta| {
        let mut reply = PreparedQueryExecuteResponse { query_meta, ..decode_reply(&reply)? };
        let instances = reply.nodes.get_or_insert_default();
        if local.is_some_and(|local| local != reply.datacenter) {
            instances.iter_mut().for_each(Translate::translate);
        }
        Ok(Response::typed(&reply))
    }))
}

fn explain(request: &Request) -> Result<Read> {
    let query = Query::discovery::<prepared_query::Explain>(request, parse_execution(request)?)?;
    Ok(query.or_not_found().compute(|reply, query_meta| {
        Ok(Response::typed(&PreparedQueryExplainResponse { query_meta, ..decode_reply(&reply)? }))
    }))
}

fn parse_execution(request: &Request) -> Result<PreparedQueryExecuteRequest> {
    let (node, datacenter) = (request.node_name().clone(), request.local_datacenter().clone());
    let mut args = PreparedQueryExecuteRequest {
        query_id_or_name: request.argument().clone(),
        agent: QuerySource { node, datacenter, ..Default::default() },
        source: request.source(),
        ..Default::default()
    };
    request.parse_query(&mut args)?;
    if let Some(text) = request.param("limit").map(GoStr::to_str_lossy) {
        args.limit = text.parse::<i64>().map_err(|error| {
            let is_range = matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow);
            let cause = if is_range { "value out of range" } else { "invalid syntax" };
            Error::other(format!("Bad limit: strconv.Atoi: parsing {}: {cause}", GoQuoted(&text)))
        })?;
    }
    Ok(args)
}
