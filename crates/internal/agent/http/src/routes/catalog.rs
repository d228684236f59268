//! Routes of nodes and services in the catalog.
use proconsul_msgpack::Shaped;
use proconsul_structs::{
    HasCaller,
    catalog::{
        DatacentersRequest, DeregisterRequest, IndexedNodeServiceList, IndexedNodeServices, IndexedNodes,
        IndexedServiceNodes, IndexedServices, NodeSpecificRequest, RegisterRequest, ServiceSpecificRequest,
    },
    gateway::IndexedGatewayServices,
    methods::catalog,
    query::DcSpecificRequest,
};
use serde::de::DeserializeOwned;

use super::{
    read::{Query, Read, serve},
    wan_addresses::translator,
};
use crate::{
    json::{self, Mode},
    prelude::*,
};

/// The parameters of every discovery route.
pub(super) const DISCOVERY: Param = Param::group(&[
    Param::QUERY,
    Param::new("max_stale", "Lets any server respond that has heard from the leader within this duration."),
    Param::new("leader", "Makes the leader respond, whatever `discovery_max_stale` is."),
]);

/// The parameters of the routes that list the instances of a service.
pub(super) const INSTANCES: Param = Param::group(&[
    DISCOVERY,
    Param::CACHED,
    Param::FILTER,
    Param::NEAR,
    Param::NODE_META,
    Param::PEER,
    Param::new("tag", "Tag that an instance must have. May be repeated."),
    MERGE_CENTRAL_CONFIG,
]);

const MERGE_CENTRAL_CONFIG: Param =
    Param::new("merge-central-config", "Merges `proxy-defaults` and `service-defaults` into proxies and gateways.");

pub(super) static ROUTES: &[Route] = &[
    Route::put("/v1/catalog/register", handler!(register))
        .calls("Catalog.Register")
        .needs("node:write, service:write")
        .summary("Registers or updates a node, with a service and checks."),
    Route::put("/v1/catalog/deregister", handler!(deregister))
        .calls("Catalog.Deregister")
        .needs("node:write or service:write")
        .summary("Removes a node, or one of its services or checks."),
    Route::get("/v1/catalog/datacenters", handler!(datacenters))
        .calls("Catalog.ListDatacenters")
        .summary("Lists the known datacenters, the nearest first.")
        .params(&[Param::CACHED]),
    Route::get("/v1/catalog/nodes", handler!(serve, nodes))
        .calls("Catalog.ListNodes")
        .filters("node:read")
        .summary("Lists the nodes.")
        .params(&[DISCOVERY, Param::FILTER, Param::NEAR, Param::NODE_META]),
    Route::get("/v1/catalog/services", handler!(serve, services))
        .calls("Catalog.ListServices")
        .filters("service:read")
        .summary("Lists the names of the services, with their tags.")
        .params(&[DISCOVERY, Param::CACHED, Param::FILTER, Param::NODE_META]),
    Route::get("/v1/catalog/service/{service}", handler!(serve, |request| instances(request, false)))
        .calls("Catalog.ServiceNodes")
        .filters("node:read, service:read")
        .summary("Lists the instances of a service.")
        .params(&[INSTANCES]),
    Route::get("/v1/catalog/connect/{service}", handler!(serve, |request| instances(request, true)))
        .calls("Catalog.ServiceNodes")
        .filters("node:read, service:read")
        .summary("Lists the proxies and native instances through which the mesh reaches a service.")
        .params(&[INSTANCES]),
    Route::get("/v1/catalog/node/{node}", handler!(serve, node))
        .calls("Catalog.NodeServices")
        .filters("node:read, service:read")
        .summary("Returns a node with its services by ID.")
        .params(&[DISCOVERY, Param::FILTER]),
    Route::get("/v1/catalog/node-services/{node}", handler!(serve, node_services))
        .calls("Catalog.NodeServiceList")
        .filters("node:read, service:read")
        .summary("Returns a node with a list of its services.")
        .params(&[DISCOVERY, Param::FILTER, MERGE_CENTRAL_CONFIG]),
    Route::get("/v1/catalog/gateway-services/{gateway}", handler!(serve, gateway_services))
        .calls("Catalog.GatewayServices")
        .needs("service:read")
        .summary("Lists the services behind an ingress or terminating gateway.")
        .params(&[DISCOVERY]),
];

async fn register(request: &Request) -> Result<Response> {
    let args: Box<RegisterRequest> = Box::new(decode_write(request).await?);
    request.call_encoded::<catalog::Register>(&args).await?;
    Ok(Response::boolean(true))
}

async fn deregister(request: &Request) -> Result<Response> {
    let args: DeregisterRequest = decode_write(request).await?;
    request.call_encoded::<catalog::Deregister>(&args).await?;
    Ok(Response::boolean(true))
}

/// Decodes a write whose datacenter is in its body. `?dc` has no effect on it.
async fn decode_write<T>(request: &Request) -> Result<T>
where
    T: Shaped + DeserializeOwned + HasCaller + Send + 'static,
{
    request.reject_enterprise()?;
    let decoded = request.parse_body(|body| json::decode(body, Mode::Strict)).await?;
    let mut args: T = decoded
        .map_err(|error| Error::bad_request(format!("Request decode failed: {}", error.naming_enterprise_fields())))?;
    if args.datacenter_mut().is_empty() {
        *args.datacenter_mut() = request.local_datacenter().clone();
    }
    *args.token_mut() = request.token();
    Ok(args)
}

async fn datacenters(request: &Request) -> Result<Response> {
    let mut args = DatacentersRequest::default();
    request.parse_consistency(&mut args.query_options)?;
    request.use_cache(&mut args.query_options);
    let reply = request.call_encoded::<catalog::ListDatacenters>(&args).await?;
    Ok(Response::json(Document::reply::<Vec<GoStr>>(reply)))
}

fn nodes(request: &Request) -> Result<Read> {
    request.reject_partition()?;
    let mut args =
        DcSpecificRequest { source: request.source(), node_meta_filters: request.node_meta(), ..Default::default() };
    request.parse_query(&mut args)?;
    let translate = translator::<IndexedNodes>(request, &args.datacenter);
    let query = Query::discovery::<catalog::ListNodes>(request, args)?;
    Ok(query.rewrite_and_select(translate, |reply| Document::reply::<IndexedNodes>(reply).field("Nodes").or_empty()))
}

fn services(request: &Request) -> Result<Read> {
    request.reject_enterprise()?;
    let mut args = DcSpecificRequest { node_meta_filters: request.node_meta(), ..Default::default() };
    request.parse_query(&mut args)?;
    let query = Query::cacheable::<catalog::ListServices>(request, args)?;
    Ok(query.select(|reply| Document::reply::<IndexedServices>(reply).field("Services").or_empty()))
}

/// Reads the parameters in [`INSTANCES`]. The name of the service is left to the caller.
pub(super) fn parse_instances(request: &Request) -> Result<ServiceSpecificRequest> {
    request.reject_enterprise()?;
    let mut args = ServiceSpecificRequest {
        source: request.source(),
        node_meta_filters: request.node_meta(),
        peer_name: request.peer_name(),
        tag_filter: request.has("tag"),
        service_tags: request.has("tag").then(|| request.params("tag").cloned().collect()),
        merge_central_config: request.has("merge-central-config"),
        ..Default::default()
    };
    request.parse_query(&mut args)?;
    Ok(args)
}

fn instances(request: &Request, connect: bool) -> Result<Read> {
    let mut args = ServiceSpecificRequest { connect, ..parse_instances(request)? };
    args.service_name = request.required_argument("Missing service name")?;
    let translate = translator::<IndexedServiceNodes>(request, &args.datacenter);
    Ok(Query::cacheable::<catalog::ServiceNodes>(request, args)?.rewrite_and_select(translate, |reply| {
        let instances = Document::reply::<IndexedServiceNodes>(reply).field("ServiceNodes");
        instances.or_empty().never_nil(&["ServiceNode.ServiceTags"])
    }))
}

/// Reads the parameters of a query about the node in the path.
pub(super) fn parse_node(request: &Request) -> Result<NodeSpecificRequest> {
    request.reject_enterprise()?;
    let mut args = NodeSpecificRequest::default();
    request.parse_query(&mut args)?;
    args.node = request.required_argument("Missing node name")?;
    Ok(args)
}

fn node(request: &Request) -> Result<Read> {
    let args = parse_node(request)?;
    let translate = translator::<IndexedNodeServices>(request, &args.datacenter);
    Ok(Query::discovery::<catalog::NodeServices>(request, args)?.rewrite_and_select(translate, |reply| {
        Document::reply::<IndexedNodeServices>(reply).field("NodeServices").never_nil(&["NodeService.Tags"])
    }))
}

fn node_services(request: &Request) -> Result<Read> {
    let args =
        NodeSpecificRequest { merge_central_config: request.has("merge-central-config"), ..parse_node(request)? };
    let translate = translator::<IndexedNodeServiceList>(request, &args.datacenter);
    Ok(Query::discovery::<catalog::NodeServiceList>(request, args)?.rewrite_and_select(translate, |reply| {
        Document::reply::<IndexedNodeServiceList>(reply).field("NodeServices").never_nil(&["NodeService.Tags"])
    }))
}

/// Reads the parameters of a query about the gateway in the path.
pub(super) fn parse_gateway(request: &Request) -> Result<ServiceSpecificRequest> {
    request.reject_enterprise()?;
    let mut args = ServiceSpecificRequest::default();
    request.parse_query(&mut args)?;
    args.service_name = request.required_argument("Missing gateway name")?;
    Ok(args)
}

fn gateway_services(request: &Request) -> Result<Read> {
    let query = Query::discovery::<catalog::GatewayServices>(request, parse_gateway(request)?)?;
    Ok(query.select(|reply| Document::reply::<IndexedGatewayServices>(reply).field("Services")))
}
