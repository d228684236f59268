//! Routes of intentions.
mod names; // sources and destinations in query parameters

use std::collections::BTreeMap;

use proconsul_backend::ErrorKind;
use proconsul_structs::{
    intention::{
        IndexedIntentions, Intention, IntentionListRequest, IntentionMatchEntry, IntentionMatchType, IntentionOp,
        IntentionQueryCheck, IntentionQueryExact, IntentionQueryMatch, IntentionQueryRequest, IntentionRequest,
        IntentionSourceType,
    },
    methods::intention,
};
use serde_json::json;

use self::names::{Peers, QualifiedName};
use super::read::{Query, Read, serve};
use crate::{
    json::{self, Mode},
    prelude::*,
};

const READ: &str = "intentions:read";
const WRITE: &str = "intentions:write";
const ENDS: Param = Param::group(&[
    Param::new("source", "Name of the service that connects."),
    Param::new("destination", "Name of the service that is connected to."),
]);

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/connect/intentions", handler!(serve, list))
        .calls("Intention.List")
        .filters(READ)
        .summary("Lists the intentions in order of precedence.")
        .params(&[Param::QUERY, Param::FILTER]),
    Route::post("/v1/connect/intentions", handler!(create))
        .calls("Intention.Apply")
        .needs(WRITE)
        .summary("Creates an intention with an ID, which is the legacy form.")
        .params(&[Param::DC]),
    Route::get("/v1/connect/intentions/match", handler!(list_matching))
        .calls("Intention.Match")
        .needs(READ)
        .summary("Lists the intentions that apply to a source or a destination, in order of precedence.")
        .params(&[
            Param::new("by", "Whether the name is a `source` or a `destination`."),
            Param::new("name", "Name of the service."),
            Param::QUERY,
            Param::CACHED,
        ]),
    Route::get("/v1/connect/intentions/check", handler!(check))
        .calls("Intention.Check")
        .needs("service:read")
        .summary("Decides whether the intentions allow a connection.")
        .params(&[ENDS, Param::new("source-type", "Type of the source; `consul` is the only one."), Param::DC]),
    Route::get("/v1/connect/intentions/exact", handler!(read_by_names))
        .calls("Intention.Get")
        .needs(READ)
        .summary("Reads the intention of a source and a destination. The source may be `peer:PEER/NAME`.")
        .params(&[ENDS, Param::QUERY]),
    Route::put("/v1/connect/intentions/exact", handler!(upsert_by_names))
        .calls("Intention.Apply")
        .needs(WRITE)
        .summary("Creates or replaces the intention of a source and a destination.")
        .params(&[ENDS, Param::DC]),
    Route::delete("/v1/connect/intentions/exact", handler!(delete_by_names))
        .calls("Intention.Apply")
        .needs(WRITE)
        .summary("Deletes the intention of a source and a destination.")
        .params(&[ENDS, Param::DC]),
    Route::get("/v1/connect/intentions/{id}", handler!(read_by_id))
        .calls("Intention.Get")
        .needs(READ)
        .summary("Reads a legacy intention.")
        .params(&[Param::QUERY]),
    Route::put("/v1/connect/intentions/{id}", handler!(update_by_id))
        .calls("Intention.Apply")
        .needs(WRITE)
        .summary("Updates a legacy intention.")
        .params(&[Param::DC]),
    Route::delete("/v1/connect/intentions/{id}", handler!(delete_by_id))
        .calls("Intention.Apply")
        .needs(WRITE)
        .summary("Deletes a legacy intention.")
        .params(&[Param::DC]),
];

fn list(request: &Request) -> Result<Read> {
    let mut args = IntentionListRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let query = Query::plain::<intention::List>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<IndexedIntentions>(reply).field("Intentions").or_empty()))
}

async fn list_matching(request: &Request) -> Result<Response> {
    let mut args = IntentionQueryRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let match_type = IntentionMatchType::from(single_param(request, "by")?.clone());
    if let IntentionMatchType::Unknown(_) = match_type {
        return Err(Error::other("'by' parameter must be one of 'source' or 'destination'"));
    }
    if !request.has("name") {
        return Err(missing_param("name"));
    }
    let entries = request.params("name").map(|text| {
        let QualifiedName { partition, namespace, name, .. } =
            QualifiedName::from_param("name", text, Peers::Rejected)?;
        Ok(IntentionMatchEntry { partition, namespace, name })
    });
    let entries = Some(entries.collect::<Result<_>>()?);
    args.matching = Some(IntentionQueryMatch { match_type, entries, with_sameness_groups: false });
    let matches = request.discover::<intention::Match>(args).await?.matches.unwrap_or_default();
    if matches.len() != request.params("name").count() {
        return Err(Error::other("internal error: match response count didn't match input count"));
    }
    Ok(Response::typed(&request.params("name").cloned().zip(matches).collect::<BTreeMap<_, _>>()))
}

async fn check(request: &Request) -> Result<Response> {
    let mut args = IntentionQueryRequest::default();
    request.parse_query(&mut args)?;
    // As in Consul, this route ignores `?cached`.
    args.query_options.use_cache = false;
    request.reject_enterprise()?;
    let source_type = request.params("source-type").next().cloned().map_or(IntentionSourceType::Consul, Into::into);
    let (source, destination) = (single_param(request, "source")?, single_param(request, "destination")?);
    let source = match source_type {
        IntentionSourceType::Consul => QualifiedName::from_param("source", source, Peers::Rejected)?,
        _ => QualifiedName { name: source.clone(), ..Default::default() },
    };
    let destination = QualifiedName::from_param("destination", destination, Peers::Rejected)?;
    args.check = Some(IntentionQueryCheck {
        source_partition: source.partition,
        source_ns: source.namespace,
        source_name: source.name,
        destination_partition: destination.partition,
        destination_ns: destination.namespace,
        destination_name: destination.name,
        source_type,
    });
    Ok(Response::typed(&request.call::<intention::Check>(args).await?))
}

async fn read_by_names(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let mut args = IntentionQueryRequest::default();
    request.parse_query(&mut args)?;
    let (source, destination) = (single_param(request, "source")?, single_param(request, "destination")?);
    let source = QualifiedName::from_param("source", source, Peers::Allowed)?;
    let destination = QualifiedName::from_param("destination", destination, Peers::Rejected)?;
    args.exact = Some(IntentionQueryExact {
        source_peer: source.peer,
        source_partition: source.partition,
        source_ns: source.namespace,
        source_name: source.name,
        destination_partition: destination.partition,
        destination_ns: destination.namespace,
        destination_name: destination.name,
        source_sameness_group: GoStr::EMPTY,
    });
    read(request, args).await
}

async fn read_by_id(request: &Request) -> Result<Response> {
    let mut args = IntentionQueryRequest { intention_id: request.argument().clone(), ..Default::default() };
    request.parse_query(&mut args)?;
    read(request, args).await
}

/// Responds with one intention. Like Consul, it sets no headers of a query.
async fn read(request: &Request, args: IntentionQueryRequest) -> Result<Response> {
    let reply = request.call::<intention::Get>(args).await.map_err(|error| match error.kind() {
        ErrorKind::NotFound => Error::not_found(error.text),
        ErrorKind::MalformedId => Error::bad_request(error.text),
        _ => error,
    })?;
    let found = reply.intentions.iter().flatten().next();
    Ok(found.map_or_else(|| Response::status(StatusCode::NOT_FOUND), Response::typed))
}

async fn upsert_by_names(request: &Request) -> Result<Response> {
    let (source, destination) = names_to_write(request)?;
    let intention = Intention {
        id: GoStr::EMPTY,
        source_partition: GoStr::EMPTY,
        source_ns: source.namespace,
        source_name: source.name,
        destination_partition: GoStr::EMPTY,
        destination_ns: destination.namespace,
        destination_name: destination.name,
        ..request.decode().await?
    };
    apply(request, IntentionOp::Upsert, intention).await?;
    Ok(Response::boolean(true))
}

async fn delete_by_names(request: &Request) -> Result<Response> {
    let (source, destination) = names_to_write(request)?;
    let intention = Intention {
        source_partition: source.partition,
        source_ns: source.namespace,
        source_name: source.name,
        destination_partition: destination.partition,
        destination_ns: destination.namespace,
        destination_name: destination.name,
        ..Default::default()
    };
    apply(request, IntentionOp::Delete, intention).await?;
    Ok(Response::boolean(true))
}

async fn create(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let intention = request
        .parse_body(|body| json::decode(body, Mode::Strict))
        .await?
        .map_err(|error| Error::other(format!("Failed to decode request body: {error}")))?;
    let intention = without_partitions(intention)?;
    for (field, namespace) in [("SourceNS", &intention.source_ns), ("DestinationNS", &intention.destination_ns)] {
        if !namespace.is_empty() && !namespace.eq_ignore_ascii_case(b"default") {
            let text = format!("Invalid {field}({namespace}): Namespaces is a Consul Enterprise feature");
            return Err(Error::bad_request(text));
        }
    }
    let id = apply(request, IntentionOp::Create, intention).await?;
    Ok(Response::plain(&json!({ "ID": id })))
}

async fn update_by_id(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let mut intention = without_partitions(request.decode().await?)?;
    intention.id = request.argument().clone();
    let id = apply(request, IntentionOp::Update, intention).await?;
    Ok(Response::plain(&json!({ "ID": id })))
}

async fn delete_by_id(request: &Request) -> Result<Response> {
    apply(request, IntentionOp::Delete, Intention { id: request.argument().clone(), ..Default::default() }).await?;
    Ok(Response::boolean(true))
}

/// Writes or deletes an intention. The reply is the ID of a legacy intention.
fn apply(request: &Request, op: IntentionOp, intention: Intention) -> impl Future<Output = Result<GoStr>> + Send {
    let mut args = IntentionRequest { op, intention: Some(intention), ..Default::default() };
    request.parse_caller(&mut args);
    request.call::<intention::Apply>(args)
}

/// Clears the partitions of a legacy intention, which may only be the default partition.
fn without_partitions(intention: Intention) -> Result<Intention> {
    for (end, partition) in [("destination", &intention.destination_partition), ("source", &intention.source_partition)]
    {
        if !partition.is_empty() && *partition != "default" {
            return Err(Error::bad_request(format!("Cannot specify a {end} partition with this endpoint")));
        }
    }
    Ok(Intention { source_partition: GoStr::EMPTY, destination_partition: GoStr::EMPTY, ..intention })
}

/// The source and the destination of a write by names.
fn names_to_write(request: &Request) -> Result<(QualifiedName, QualifiedName)> {
    request.reject_enterprise()?;
    let required =
        |name| single_param(request, name).ok().filter(|text| !text.is_empty()).ok_or_else(|| missing_param(name));
    let (source, destination) = (required("source")?, required("destination")?);
    let source = QualifiedName::from_param("source", source, Peers::Rejected)?;
    Ok((source, QualifiedName::from_param("destination", destination, Peers::Rejected)?))
}

/// The value of a parameter that must occur exactly once.
fn single_param<'a>(request: &'a Request, name: &str) -> Result<&'a GoStr> {
    let mut values = request.params(name);
    values.next().filter(|_| values.next().is_none()).ok_or_else(|| missing_param(name))
}

fn missing_param(name: &str) -> Error {
    Error::other(format!("required query parameter '{name}' not set"))
}
