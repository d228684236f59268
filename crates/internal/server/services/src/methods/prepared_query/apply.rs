//! `PreparedQuery.Apply`.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, WatchSet, check_template_limits, query_name, validate_metadata_filter};
use proconsul_structs::{
    GoDuration, Shared,
    prepared_query::{PreparedQuery, PreparedQueryOp, PreparedQueryRequest, ServiceQuery},
};
use proconsul_types::WireText;
use uuid::Uuid;

use super::REDACTED;
use crate::{Access, Caller, Context, Failure, Rights, Services, acl::authorize};

/// Checks a change in Consul's order, appends it, and answers with the query's id.
pub(super) async fn apply(services: Arc<Services>, mut request: PreparedQueryRequest) -> Result<GoStr, Failure> {
    let context = &services.context;
    let Some(Shared(query)) = &mut request.query else { return Err(Fault::answer("Must provide a Query").into()) };
    let is_new = request.op == PreparedQueryOp::Create;
    if is_new {
        if !query.id.is_empty() {
            return Err(Fault::answer("ID must be empty when creating a new prepared query").into());
        }
        Arc::make_mut(query).id = Uuid::new_v4().to_string().into();
    }
    let rights = context.rights(Some(&request.write_request.token)).await?;
    demand_write(&rights, query)?;
    if !is_new {
        demand_write(&rights, &*existing(context, &query.id)?)?;
    }
    match &request.op {
        PreparedQueryOp::Create | PreparedQueryOp::Update => check_aside(Arc::clone(query)).await?,
        PreparedQueryOp::Delete => {}
        unknown => return Err(Fault::answer(format!("Unknown prepared query operation: {unknown}")).into()),
    }
    let id = query.id.clone();
    match authorize::append(Caller { context, rights: &rights }, Entry::PreparedQuery(Box::new(request)))
        .outcome()
        .await?
    {
        Outcome::Error(cause) => Err(WireText::raft_apply_failed(&cause).into()),
        _ => Ok(id),
    }
}

/// Requires the right to a query's name. A query without one belongs to everyone who knows its id.
fn demand_write(rights: &Rights, query: &PreparedQuery) -> Result<(), Fault> {
    query_name(query).map_or(Ok(()), |name| rights.demand(Access::PreparedQueryWrite(name)))
}

fn existing(context: &Context, id: &GoStr) -> Result<Arc<PreparedQuery>, Fault> {
    match context.store.snapshot().prepared_query(id, &mut WatchSet::off()) {
        Ok((_, Some(query))) => Ok(query),
        Ok((_, None)) => Err(Fault::answer(format!("Cannot modify non-existent prepared query: '{id}'"))),
        Err(cause) => Err(Fault::answer(format!("Prepared Query lookup failed: {cause}"))),
    }
}

/// Checks a definition off the runtime's threads, because a regular expression may take long to compile.
async fn check_aside(query: Arc<PreparedQuery>) -> Result<(), Fault> {
    let verdict = proconsul_budget::run_on_pool(move || check(&query)).await;
    verdict.map_err(|cause| Fault::answer(format!("Invalid prepared query: {cause}")))
}

fn check(query: &Arc<PreparedQuery>) -> Result<(), String> {
    if query_name(query).is_none() && query.session.is_empty() {
        return Err("Must be bound to a session".into());
    }
    if query.token.reveal() == REDACTED {
        return Err(format!(
            "Bad Token '{REDACTED}', it looks like a query definition with a redacted token was submitted"
        ));
    }
    check_service(&query.service)?;
    check_ttl(&query.dns.ttl)?;
    check_template_limits(query)
}

fn check_service(
    ServiceQuery { service, failover, node_meta, sameness_group, .. }: &ServiceQuery,
) -> Result<(), String> {
    if service.is_empty() {
        return Err("Must provide a Service name to query".into());
    }
    if failover.nearest_n < 0 {
        return Err(format!("Bad NearestN '{}', must be >= 0", failover.nearest_n));
    }
    let has_datacenters = failover.nearest_n > 0 || failover.datacenters.as_ref().is_some_and(|all| !all.is_empty());
    if has_datacenters && failover.targets.as_ref().is_some_and(|all| !all.is_empty()) {
        return Err("Targets cannot be populated with NearestN or Datacenters".into());
    }
    node_meta.iter().try_for_each(validate_metadata_filter)?;
    if sameness_group.is_empty() { Ok(()) } else { Err("sameness-groups are an enterprise-only feature".into()) }
}

fn check_ttl(text: &GoStr) -> Result<(), String> {
    match GoDuration::parse_as_go(text) {
        Err(cause) if !text.is_empty() => Err(format!("Bad DNS TTL '{text}': {cause}")),
        Ok(GoDuration(nanoseconds @ ..0)) => Err(format!("DNS TTL '{nanoseconds}', must be >=0")),
        _ => Ok(()),
    }
}
