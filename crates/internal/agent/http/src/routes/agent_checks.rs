//! Routes of the checks of this agent.
use std::collections::BTreeMap;

use proconsul_agent::{checks::Status, host::Access};
use proconsul_msgpack::Wire;
use proconsul_structs::{Shared, check::CheckType};

use super::agent_services::apply_filter;
use crate::prelude::*;

/// The permission to change a check.
const WRITE: &str = "service:write, or node:write for a check of the node";
const NOTE: &[Param] = &[Param::new("note", "Text for the check's output.")];

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/agent/checks", handler!(list))
        .filters("service:read, node:read")
        .summary("Lists the checks that are registered with this agent.")
        .params(&[Param::FILTER]),
    Route::put("/v1/agent/check/register", handler!(register)).needs(WRITE).summary("Registers a check."),
    Route::put("/v1/agent/check/deregister/{id}", handler!(deregister)).needs(WRITE).summary("Deregisters a check."),
    Route::put("/v1/agent/check/pass/{id}", handler!(set_status, Status::Passing))
        .needs(WRITE)
        .summary("Sets a TTL check to passing, and restarts its timer.")
        .params(NOTE),
    Route::put("/v1/agent/check/warn/{id}", handler!(set_status, Status::Warning))
        .needs(WRITE)
        .summary("Sets a TTL check to warning, and restarts its timer.")
        .params(NOTE),
    Route::put("/v1/agent/check/fail/{id}", handler!(set_status, Status::Critical))
        .needs(WRITE)
        .summary("Sets a TTL check to critical, and restarts its timer.")
        .params(NOTE),
    Route::put("/v1/agent/check/update/{id}", handler!(update))
        .needs(WRITE)
        .summary("Sets the status and the output of a TTL check, and restarts its timer."),
];

/// The body of `/v1/agent/check/register`. Its aliases, and the fields of `check` that it lacks, are in `proconsul-go-json`.
#[derive(Wire, Default)]
struct CheckDefinition {
    #[wire("ID")]
    id: GoStr,
    #[wire("ServiceID")]
    service_id: GoStr,
    /// Accepted and ignored: the request's token counts.
    token: GoStr,
    #[wire(embed)]
    check: CheckType,
}

/// The body of `/v1/agent/check/update/`.
#[derive(Wire, Default)]
struct CheckUpdate {
    status: GoStr,
    output: GoStr,
}

async fn list(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let rights = request.rights().await?;
    let mut checks = request.agent().checks();
    let is_filtered = rights.filter(&mut checks, |rights, check| match &check.service_name {
        name if name.is_empty() => rights.allows(Access::NodeRead(request.node_name())),
        name => rights.allows(Access::ServiceRead(name)),
    });
    let checks = apply_filter(request, checks, "").await?;
    request.set_filtered_by_acls(is_filtered && !request.token().is_anonymous());
    let by_id: BTreeMap<_, _> = checks.into_iter().map(|check| (check.check_id.clone(), Shared(check))).collect();
    Ok(Response::json(Document::typed(&by_id).never_nil(&["HealthCheck.ServiceTags"])))
}

async fn register(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let CheckDefinition { id, service_id, check, .. } = request.decode().await?;
    let mut definition = proconsul_agent::CheckDefinition::default();
    (definition.check, definition.service_id) = (CheckType { check_id: id, ..check }, service_id);
    definition.token = request.token();
    Box::pin(request.agent().register_check(definition)).await?;
    Ok(Response::empty())
}

async fn deregister(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    request.agent().deregister_check(request.argument(), &request.token()).await?;
    Ok(Response::empty())
}

async fn set_status(request: &Request, status: Status) -> Result<Response> {
    update_ttl_check(request, status, request.param_or_empty("note")).await
}

async fn update(request: &Request) -> Result<Response> {
    let CheckUpdate { status, output } = request.decode().await?;
    let known = [Status::Passing, Status::Warning, Status::Critical].into_iter().find(|it| status == it.as_str());
    let status = known.ok_or_else(|| Error::bad_request(format!("Invalid check status: '{status}'")))?;
    update_ttl_check(request, status, output).await
}

async fn update_ttl_check(request: &Request, status: Status, output: GoStr) -> Result<Response> {
    request.reject_enterprise()?;
    request.agent().update_ttl_check(request.argument(), status, &output, &request.token()).await?;
    Ok(Response::empty())
}
