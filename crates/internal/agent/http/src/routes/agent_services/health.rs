//! The aggregated health of local services, for load balancers that look at the HTTP status.
use std::{collections::HashMap, sync::Arc};

use proconsul_agent::{NODE_MAINTENANCE_ID, SERVICE_MAINTENANCE_PREFIX, host::Access};
use proconsul_structs::{
    check::{CRITICAL, HealthCheck, MAINTENANCE, PASSING, WARNING},
    service::NodeService,
};

use super::{
    content::{
        Content::{self, Nil, Struct},
        always,
    },
    view,
};
use crate::prelude::*;

/// Size of the node's checks that one response may repeat for the second and further instances of a service.
const REPEATED_CHECK_BYTES_MAX: usize = 16 << 20;

/// Size of a check in a response, without its texts.
const CHECK_BYTES: usize = 512;

/// A local service with its checks and the node's checks.
struct Instance {
    service: Arc<NodeService>,
    checks: Vec<Arc<HealthCheck>>,
}

pub(super) async fn by_id(request: &Request) -> Result<Response> {
    let id = required(request, "Missing serviceID")?;
    request.reject_enterprise()?;
    let rights = request.rights().await?;
    let Some(service) = request.agent().service(id) else {
        let reason = format!("ServiceId {id} not found");
        return Ok(respond(request, StatusCode::NOT_FOUND, &reason, &summary(CRITICAL, Nil, Nil)));
    };
    rights.demand(Access::ServiceRead(&service.service)).map_err(|denied| Error::forbidden(denied.text))?;
    let instance = Instance::of(request, service);
    let status = instance.status();
    Ok(respond(request, status_code(status), status, &instance.content(request)))
}

pub(super) async fn by_name(request: &Request) -> Result<Response> {
    let name = required(request, "Missing service Name")?;
    request.reject_enterprise()?;
    request.rights().await?.demand(Access::ServiceRead(name)).map_err(|denied| Error::forbidden(denied.text))?;
    let services = request.agent().services().into_iter().filter(|service| service.service == *name);
    let services: Vec<_> = services.collect();
    let mut checks: HashMap<GoStr, Vec<_>> = HashMap::new();
    for check in request.agent().checks() {
        checks.entry(check.service_id.clone()).or_default().push(check);
    }
    let of_node = checks.remove(&GoStr::EMPTY).unwrap_or_default();
    // The text format has only a status, for which the node's worst check is enough.
    let of_node = if wants_text(request) {
        of_node.into_iter().max_by_key(|it| severity(it)).into_iter().collect()
    } else {
        limit_repetition(&of_node, services.len())?;
        of_node
    };
    let instance = |service: Arc<NodeService>| {
        let mut checks = checks.remove(&service.id).unwrap_or_default();
        checks.extend(of_node.iter().cloned());
        checks.sort_by(|one, other| one.check_id.cmp(&other.check_id));
        Instance { service, checks }
    };
    let instances: Vec<_> = services.into_iter().map(instance).collect();
    let content = if wants_text(request) {
        Nil
    } else {
        Content::List(instances.iter().map(|instance| instance.content(request)).collect())
    };
    // Of several that are equally bad, the first counts.
    Ok(match instances.iter().rev().map(Instance::status).max_by_key(|status| status_code(status)) {
        Some(worst) => respond(request, status_code(worst), worst, &content),
        None => respond(request, StatusCode::NOT_FOUND, &format!("ServiceName {name} Not Found"), &content),
    })
}

fn limit_repetition(of_node: &[Arc<HealthCheck>], instances: usize) -> Result<()> {
    let sizes =
        of_node.iter().map(|it| CHECK_BYTES + it.check_id.len() + it.name.len() + it.notes.len() + it.output.len());
    let repeated = sizes.sum::<usize>().saturating_mul(instances.saturating_sub(1));
    if repeated > REPEATED_CHECK_BYTES_MAX {
        return Err(Error::bad_request(format!(
            "Repeating the node's checks for {instances} instances takes {repeated} bytes, and the limit is \
             {REPEATED_CHECK_BYTES_MAX}; use ?format=text, or ask by service ID"
        )));
    }
    Ok(())
}

/// Consul responds to a missing argument with status 500 on these two routes.
fn required<'a>(request: &'a Request, missing: &'static str) -> Result<&'a GoStr> {
    Some(request.argument()).filter(|argument| !argument.is_empty()).ok_or_else(|| Error::other(missing))
}

fn respond(request: &Request, code: StatusCode, reason: &str, content: &Content<'_>) -> Response {
    request.set_header("x-consul-reason", reason);
    let response =
        if wants_text(request) { Response::bytes("text/plain", reason.to_owned()) } else { Response::plain(content) };
    response.with_status(code)
}

fn wants_text(request: &Request) -> bool {
    request.header("accept").is_some_and(|accept| accept.starts_with(b"text/plain"))
        || request.param("format").is_some_and(|format| *format == "text")
}

/// Returns the rank and the name of a check's status.
fn severity(check: &HealthCheck) -> (u8, &'static str) {
    let id = &check.check_id;
    match check.status.to_str() {
        _ if *id == NODE_MAINTENANCE_ID || id.starts_with(SERVICE_MAINTENANCE_PREFIX.as_bytes()) => (3, MAINTENANCE),
        Some(PASSING) => (0, PASSING),
        Some(WARNING) => (1, WARNING),
        _ => (2, CRITICAL),
    }
}

fn status_code(status: &str) -> StatusCode {
    match status {
        PASSING => StatusCode::OK,
        WARNING => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl Instance {
    fn of(request: &Request, service: Arc<NodeService>) -> Self {
        Self { checks: request.agent().checks_affecting(&service.id), service }
    }

    /// The worst status of the checks. A service without checks passes.
    fn status(&self) -> &'static str {
        self.checks.iter().map(|it| severity(it)).max().map_or(PASSING, |(_, status)| status)
    }

    fn content<'a>(&'a self, request: &'a Request) -> Content<'a> {
        let checks = Content::List(self.checks.iter().map(|it| check(it)).collect());
        summary(self.status(), view::service(&self.service, request.local_datacenter()), checks)
    }
}

fn summary<'a>(status: &'static str, service: Content<'a>, checks: Content<'a>) -> Content<'a> {
    let fields = vec![always("AggregatedStatus", status), always("Service", service), always("Checks", checks)];
    Struct("AgentServiceChecksInfo", fields)
}

/// `HealthCheck` of Go's API package. Consul fills in only the first nine fields.
fn check(check: &HealthCheck) -> Content<'_> {
    let tags = check.service_tags.is_some().then(|| Content::list(&check.service_tags, Content::from));
    let fields = vec![
        always("Node", &check.node),
        always("CheckID", &check.check_id),
        always("Name", &check.name),
        always("Status", &check.status),
        always("Notes", &check.notes),
        always("Output", &check.output),
        always("ServiceID", &check.service_id),
        always("ServiceName", &check.service_name),
        always("ServiceTags", tags),
        always("Type", ""),
        always("ExposedPort", 0),
        always("Definition", empty_definition()),
        always("CreateIndex", 0),
        always("ModifyIndex", 0),
    ];
    Struct("HealthCheck", fields)
}

fn empty_definition() -> Content<'static> {
    let fields = vec![
        always("Interval", "0s"),
        always("Timeout", "0s"),
        always("DeregisterCriticalServiceAfter", "0s"),
        always("HTTP", ""),
        always("Header", Nil),
        always("Method", ""),
        always("Body", ""),
        always("TLSServerName", ""),
        always("TLSSkipVerify", false),
        always("TCP", ""),
        always("TCPUseTLS", false),
        always("UDP", ""),
        always("GRPC", ""),
        always("OSService", ""),
        always("GRPCUseTLS", false),
    ];
    Struct("HealthCheckDefinition", fields)
}
