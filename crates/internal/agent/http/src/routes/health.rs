//! Routes of health checks in the catalog, and of service instances with their checks.
use bytes::Bytes;
use proconsul_structs::{
    catalog::{HealthFilterType, ServiceSpecificRequest},
    health::{ChecksInStateRequest, IndexedCheckServiceNodes, IndexedHealthChecks},
    methods::health,
};

use super::{
    catalog::{DISCOVERY, INSTANCES, parse_instances, parse_node},
    read::{Headers, Query, Read, serve},
    wan_addresses::translator,
};
use crate::prelude::*;

const INSTANCE_PARAMS: &[Param] = &[
    INSTANCES,
    Param::new("passing", "Lists only the instances whose checks all pass."),
    Param::new(
        "sameness-group",
        "Sameness group to read from, which is a feature of Consul Enterprise. `sg` is the same.",
    ),
];

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/health/node/{node}", handler!(serve, node_checks))
        .calls("Health.NodeChecks")
        .filters("node:read, service:read")
        .summary("Lists the checks of a node and its services.")
        .params(&[DISCOVERY, Param::FILTER]),
    Route::get("/v1/health/checks/{service}", handler!(serve, service_checks))
        .calls("Health.ServiceChecks")
        .filters("node:read, service:read")
        .summary("Lists the checks of a service.")
        .params(&[DISCOVERY, Param::FILTER, Param::NEAR, Param::NODE_META]),
    Route::get("/v1/health/state/{state}", handler!(serve, checks_in_state))
        .calls("Health.ChecksInState")
        .filters("node:read, service:read")
        .summary("Lists the checks that are `passing`, `warning` or `critical`, or all for `any`.")
        .params(&[DISCOVERY, Param::FILTER, Param::NEAR, Param::NODE_META]),
    Route::get("/v1/health/service/{service}", handler!(serve, |request| instances(request, Instances::Own)))
        .calls("Health.ServiceNodes")
        .filters("node:read, service:read")
        .summary("Lists the instances of a service, each with its node and checks.")
        .params(INSTANCE_PARAMS),
    Route::get("/v1/health/connect/{service}", handler!(serve, |request| instances(request, Instances::Mesh)))
        .calls("Health.ServiceNodes")
        .filters("node:read, service:read")
        .summary("Lists the proxies and native instances through which the mesh reaches a service, with their checks.")
        .params(INSTANCE_PARAMS),
    Route::get("/v1/health/ingress/{service}", handler!(serve, |request| instances(request, Instances::Ingress)))
        .calls("Health.ServiceNodes")
        .filters("node:read, service:read")
        .summary("Lists the ingress gateways of a service, with their checks.")
        .params(INSTANCE_PARAMS),
];

/// The instances that a query about a service lists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Instances {
    Own,
    Mesh,
    Ingress,
}

fn node_checks(request: &Request) -> Result<Read> {
    Ok(Query::discovery::<health::NodeChecks>(request, parse_node(request)?)?.select(checks))
}

fn service_checks(request: &Request) -> Result<Read> {
    request.reject_enterprise()?;
    let mut args = ServiceSpecificRequest {
        source: request.source(),
        node_meta_filters: request.node_meta(),
        ..Default::default()
    };
    request.parse_query(&mut args)?;
    args.service_name = request.required_argument("Missing service name")?;
    Ok(Query::discovery::<health::ServiceChecks>(request, args)?.select(checks))
}

fn checks_in_state(request: &Request) -> Result<Read> {
    request.reject_enterprise()?;
    let mut args =
        ChecksInStateRequest { source: request.source(), node_meta_filters: request.node_meta(), ..Default::default() };
    request.parse_query(&mut args)?;
    args.state = request.required_argument("Missing check state")?;
    Ok(Query::discovery::<health::ChecksInState>(request, args)?.select(checks))
}

fn checks(reply: Bytes) -> Document {
    Document::reply::<IndexedHealthChecks>(reply)
        .field("HealthChecks")
        .or_empty()
        .never_nil(&["HealthCheck.ServiceTags"])
}

fn instances(request: &Request, instances: Instances) -> Result<Read> {
    let mut args = parse_instances(request)?;
    args.sameness_group = request.sameness_group();
    if !args.sameness_group.is_empty() && !args.peer_name.is_empty() {
        return Err(Error::bad_request("peer-name and sameness-group are mutually exclusive"));
    }
    (args.connect, args.ingress) = (instances == Instances::Mesh, instances == Instances::Ingress);
    args.service_name = request.required_argument("Missing service name")?;
    let only_passing =
        request.param("passing").map_or(Ok(request.has("passing")), |text| proconsul_bexpr::go_bool(text));
    if only_passing.map_err(|_| Error::bad_request("Invalid value for ?passing"))? {
        args.health_filter_type = HealthFilterType::INCLUDE_ONLY_PASSING;
    }
    let is_streamed = request.settings().use_streaming_backend && is_streamable(&args);
    let translate = translator::<IndexedCheckServiceNodes>(request, &args.datacenter);
    let query = match is_streamed {
        true => Query::streamed::<health::ServiceNodes>(request, args)?,
        false => Query::cacheable::<health::ServiceNodes>(request, args)?.with_headers(Headers::OnSuccess),
    };
    Ok(query.rewrite_and_select(translate, |reply| {
        let instances = Document::reply::<IndexedCheckServiceNodes>(reply).field("Nodes").or_empty();
        instances.never_nil(&["HealthCheck.ServiceTags", "NodeService.Tags", "CheckServiceNode.Checks"])
    }))
}

/// Returns true if Consul answers this query from a subscription. A server has no need for one, as it shares the reply among identical
/// blocking queries, but it reads its own state store too, and sends the same headers.
fn is_streamable(args: &ServiceSpecificRequest) -> bool {
    let is_followed = args.query_options.use_cache || args.query_options.min_query_index > 0;
    is_followed
        && !args.ingress
        && !args.merge_central_config
        && args.source.node.is_empty()
        && args.sameness_group.is_empty()
}
