//! Routes of the services of this agent, and maintenance modes.
mod content; // builds a value's JSON and `ContentHash` as Go does
mod health; // the aggregated health of local services
mod view; // a service as these routes show it

use std::{collections::BTreeMap, sync::Arc};

use proconsul_agent::{DEFINITION_BYTES_MAX, RegistrationError, host::Access};
use proconsul_bexpr::{CREATE_PREFIX, Filter, FilterError, Selectable, go_bool};
use proconsul_structs::{filter::Consul, service::ServiceDefinition};
use proconsul_types::internal::GoQuoted;

use crate::{
    json::{self, Mode},
    prelude::*,
};

/// Size that even an empty check or upstream exceeds in a registration.
const PART_BYTES_MIN: usize = 128;

const MAINTENANCE: &[Param] = &[
    Param::new("enable", "`true` enables the maintenance mode, and `false` disables it. Required."),
    Param::new("reason", "Text for the notes of the maintenance check."),
];
const FORMAT: &[Param] = &[Param::new("format", "`text` returns the status alone, as `Accept: text/plain` does.")];

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/agent/services", handler!(list))
        .filters("service:read")
        .summary("Lists the services that are registered with this agent.")
        .params(&[Param::FILTER]),
    Route::get("/v1/agent/service/{id}", handler!(read))
        .needs("service:read")
        .summary("Reads a service of this agent, with its central settings merged in.")
        .params(&[Param::HASH]),
    Route::put("/v1/agent/service/register", handler!(register))
        .needs("service:write")
        .summary("Registers a service with its checks and its sidecar proxy.")
        .params(&[Param::new(
            "replace-existing-checks",
            "Removes the service's checks that the request does not define.",
        )]),
    Route::put("/v1/agent/service/deregister/{id}", handler!(deregister))
        .needs("service:write")
        .summary("Deregisters a service with its checks and its sidecar proxy."),
    Route::put("/v1/agent/service/maintenance/{id}", handler!(service_maintenance))
        .needs("service:write")
        .summary("Enables or disables the maintenance mode of a service.")
        .params(MAINTENANCE),
    Route::put("/v1/agent/maintenance", handler!(node_maintenance))
        .needs("node:write")
        .summary("Enables or disables the maintenance mode of the node.")
        .params(MAINTENANCE),
    Route::get("/v1/agent/health/service/id/{id}", handler!(health::by_id))
        .needs("service:read")
        .summary("Reports the health of a local service: status 200 if it passes, 429 if it warns, and otherwise 503.")
        .params(FORMAT),
    Route::get("/v1/agent/health/service/name/{name}", handler!(health::by_name))
        .needs("service:read")
        .summary("Reports the worst health among the local services of this name.")
        .params(FORMAT),
];

impl From<RegistrationError> for Error {
    fn from(error: RegistrationError) -> Self {
        match error {
            RegistrationError::Invalid(text) => Self::bad_request(text),
            RegistrationError::NotFound(text) => Self::not_found(text),
            RegistrationError::Rejected(text) => Self::other(text),
            error => Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        }
    }
}

async fn list(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let rights = request.rights().await?;
    let mut services = request.agent().services();
    let is_filtered = rights.filter(&mut services, |rights, it| rights.allows(Access::ServiceRead(&it.service)));
    let services = apply_filter(request, services, CREATE_PREFIX).await?;
    request.set_filtered_by_acls(is_filtered && !request.token().is_anonymous());
    let views = services.iter().map(|it| (it.id.to_str_lossy(), view::service(it, request.local_datacenter())));
    Ok(Response::plain(&views.collect::<BTreeMap<_, _>>()))
}

/// Keeps the rows that match `?filter`. An error in a selector or a value starts with `prefix`; a syntax error always has Go's prefix.
pub(super) async fn apply_filter<T>(
    request: &Request,
    mut rows: Vec<Arc<T>>,
    prefix: &'static str,
) -> Result<Vec<Arc<T>>>
where
    T: Selectable<Consul> + Send + Sync + 'static,
{
    let Some(expression) = request.param("filter").cloned() else { return Ok(rows) };
    let failure = |text: String| Error::new(StatusCode::INTERNAL_SERVER_ERROR, text);
    let evaluate = move || {
        let filter = Filter::<T, Consul>::compile(&expression).map_err(|error| match error {
            FilterError::Syntax { .. } => failure(format!("{CREATE_PREFIX}{error}")),
            _ => failure(format!("{prefix}{error}")),
        })?;
        filter.retain(&mut rows).map_err(|error| failure(error.to_string()))?;
        Ok(rows)
    };
    proconsul_budget::run_on_pool(evaluate).await
}

async fn read(request: &Request) -> Result<Response> {
    request.parse_wait(&mut Default::default())?;
    request.reject_enterprise()?;
    let id = request.argument();
    // The permissions are resolved for each evaluation, so a revoked token does not get the next version.
    let evaluate = || async {
        let rights = request.rights().await?;
        let service =
            request.agent().service(id).ok_or_else(|| Error::not_found(format!("unknown service ID: {id}")))?;
        rights.demand(Access::ServiceRead(&service.service)).map_err(|denied| Error::forbidden(denied.text))?;
        let hash = view::content_hash(&service);
        Ok((hash.clone(), (service, hash)))
    };
    let (service, hash) = request.block_on_hash(request.agent().changes(), evaluate).await?;
    Ok(Response::plain(&view::service_with_hash(&service, request.local_datacenter(), &hash.into())))
}

/// Rejects a definition that is far beyond the size of a registration, before validation copies its checks and upstreams.
fn limit_parts(definition: &ServiceDefinition) -> Result<()> {
    let services = std::iter::successors(Some(definition), |it| it.connect.as_ref()?.sidecar_service.as_deref());
    let count = |it: &ServiceDefinition| {
        let upstreams = it.proxy.as_ref().and_then(|proxy| proxy.upstreams.as_ref());
        it.checks.as_ref().map_or(0, Vec::len) + upstreams.map_or(0, Vec::len)
    };
    let parts: usize = services.map(count).sum();
    if parts > DEFINITION_BYTES_MAX / PART_BYTES_MIN {
        return Err(Error::bad_request(format!(
            "The registration's {parts} checks and upstreams exceed the limit of {DEFINITION_BYTES_MAX} bytes; use fewer"
        )));
    }
    Ok(())
}

async fn register(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let is_large = request.content_length().is_none_or(|bytes| bytes >= proconsul_budget::LARGE_REQUEST_BYTES as u64);
    let definition =
        request.parse_body(|body| json::decode::<ServiceDefinition>(body, Mode::Strict).map(Box::new)).await?;
    let mut definition = definition.map_err(|error| Error::bad_request(format!("Request decode failed: {error}")))?;
    // A definition is validated before it is authorised, on this thread. Only a caller with the permission may order much of that work.
    if is_large && !definition.name.is_empty() {
        let rights = request.rights().await?;
        rights.demand(Access::ServiceWrite(&definition.name)).map_err(|denied| Error::other(denied.text))?;
    }
    limit_parts(&definition)?;
    definition.token = request.token();
    let replaces_checks =
        request.params("replace-existing-checks").next().is_some_and(|it| it.is_empty() || *it == "true");
    Box::pin(request.agent().register_service(&definition, replaces_checks)).await?;
    Ok(Response::empty())
}

async fn deregister(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    request.agent().deregister_service(request.argument(), &request.token()).await?;
    Ok(Response::empty())
}

async fn service_maintenance(request: &Request) -> Result<Response> {
    let id = request.required_argument("Missing service ID")?;
    let reason = maintenance_reason(request)?;
    request.reject_enterprise()?;
    request.agent().set_service_maintenance(&id, reason.as_ref(), &request.token()).await?;
    Ok(Response::empty())
}

async fn node_maintenance(request: &Request) -> Result<Response> {
    request.agent().set_node_maintenance(maintenance_reason(request)?.as_ref(), &request.token()).await?;
    Ok(Response::empty())
}

/// Returns `?reason` if `?enable` is true, and `None` if it is false.
fn maintenance_reason(request: &Request) -> Result<Option<GoStr>> {
    let text =
        request.params("enable").next().ok_or_else(|| Error::bad_request("Missing value for enable"))?.to_str_lossy();
    let enable = go_bool(text.as_bytes())
        .map_err(|_| Error::bad_request(format!("Invalid value for enable: {}", GoQuoted(&text))))?;
    Ok(enable.then(|| request.param_or_empty("reason")))
}
