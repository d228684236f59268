//! Routes of the summaries that the UI reads.
mod summary; // condenses the instances of services

use std::{collections::HashMap, sync::Arc};

use proconsul_agent::{Host, host::GossipPool};
use proconsul_structs::{
    Shared,
    catalog::{IndexedServiceList, NodeSpecificRequest, ServiceSpecificRequest},
    intention::{
        IndexedIntentions, IntentionMatchEntry, IntentionMatchType, IntentionQueryMatch, IntentionQueryRequest,
    },
    internal::{CatalogSummary, IndexedNodeDump, NodeInfo, ServiceDumpRequest},
    methods::internal,
    query::DcSpecificRequest,
    service::ServiceKind,
};
use proconsul_types::internal::GoQuoted;

use super::{
    catalog::parse_gateway,
    read::{Query, Read, serve},
};
use crate::{prelude::*, request::decode_reply};

/// Key of a node's metadata for the version of its agent.
const VERSION_META: &str = "consul-version";

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/internal/ui/nodes", handler!(serve, nodes))
        .calls("Internal.NodeDump")
        .filters("node:read, service:read")
        .summary("Lists all nodes, imported ones included, with their services and checks.")
        .params(&[Param::QUERY, Param::FILTER]),
    Route::get("/v1/internal/ui/node/{node}", handler!(serve, node))
        .calls("Internal.NodeInfo")
        .filters("node:read, service:read")
        .summary("Returns a node with its services and checks.")
        .params(&[Param::QUERY, Param::PEER]),
    Route::get("/v1/internal/ui/services", handler!(serve, services))
        .calls("Internal.ServiceDump")
        .filters("node:read, service:read")
        .summary("Lists the services, each with its tags, its nodes and the numbers of its checks by status.")
        .params(&[Param::QUERY, Param::FILTER, Param::PEER]),
    Route::get("/v1/internal/ui/exported-services", handler!(serve, exported_services))
        .calls("Internal.ExportedServicesForPeer")
        .filters("mesh:write or service:read")
        .summary("Lists the services that are exported to a peer.")
        .params(&[Param::QUERY, Param::PEER]),
    Route::get("/v1/internal/ui/catalog-overview", handler!(catalog_overview))
        .calls("Internal.CatalogOverview")
        .needs("operator:read")
        .summary("Counts the nodes, services and checks by status.")
        .params(&[Param::DC, Param::CONSISTENCY]),
    Route::get("/v1/internal/ui/gateway-services-nodes/{gateway}", handler!(serve, gateway_services))
        .calls("Internal.GatewayServiceDump")
        .needs("service:read")
        .summary("Summarizes the services behind a gateway, with their addresses at the gateway.")
        .params(&[Param::QUERY]),
    Route::get("/v1/internal/ui/gateway-intentions/{gateway}", handler!(serve, gateway_intentions))
        .calls("Internal.GatewayIntentions")
        .needs("service:read")
        .summary("Lists the intentions whose destination is behind a terminating gateway.")
        .params(&[Param::QUERY]),
    Route::get("/v1/internal/ui/service-topology/{service}", handler!(serve, topology))
        .calls("Internal.ServiceTopology")
        .needs("service:read")
        .summary("Summarizes the upstreams and downstreams of a service, with the decisions of their intentions.")
        .params(&[
            Param::QUERY,
            Param::new("kind", "Kind of the service: empty, `ingress-gateway` or `api-gateway`. Required."),
        ]),
    Route::get("/v1/internal/ui/metrics-proxy/{path}", handler!(metrics_proxy))
        .summary("Responds with status 404, as Consul does without a metrics proxy."),
];

fn nodes(request: &Request) -> Result<Read> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let host = Arc::clone(request.host());
    Ok(Query::or_stale::<internal::NodeDump>(request, args)?.compute(move |reply, _| {
        let IndexedNodeDump { dump, imported_dump, .. } = decode_reply(&reply)?;
        Ok(Response::typed(&completed(&*host, dump.into_iter().chain(imported_dump).flatten().collect())))
    }))
}

fn node(request: &Request) -> Result<Read> {
    let mut args = NodeSpecificRequest { peer_name: request.peer_name(), ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    args.node = request.required_argument("Missing node name")?;
    let host = Arc::clone(request.host());
    Ok(Query::or_stale::<internal::NodeInfo>(request, args)?.compute(move |reply, _| {
        let nodes = completed(&*host, decode_reply::<IndexedNodeDump>(&reply)?.dump.unwrap_or_default());
        Ok(nodes.first().map_or(Response::status(StatusCode::NOT_FOUND), Response::typed))
    }))
}

/// Replaces nil lists by empty ones, and gives a node whose metadata lacks its version the version of the member at its address.
fn completed(host: &dyn Host, mut nodes: Vec<Shared<NodeInfo>>) -> Vec<Shared<NodeInfo>> {
    let versions = std::cell::LazyCell::new(|| {
        let members = [GossipPool::Wan, GossipPool::Lan].into_iter().flat_map(|pool| host.members(pool));
        let versions = members.filter_map(|member| {
            Some((GoStr::from(member.address.to_string()), GoStr::from(version_of(member.tags.get("build")?)?)))
        });
        versions.collect::<HashMap<_, _>>()
    });
    for node in nodes.iter_mut().map(|node| Arc::make_mut(&mut node.0)) {
        node.services.get_or_insert_default();
        node.checks.get_or_insert_default();
        if !node.meta.as_ref().is_some_and(|meta| meta.contains_key(VERSION_META.as_bytes()))
            && let Some(version) = versions.get(&node.address)
        {
            node.meta.get_or_insert_default().insert(VERSION_META.into(), version.clone());
        }
    }
    nodes
}

/// Returns the three numbers that a member's `build` tag begins with: `1.21.4` for `1.21.4dev:59b8b905`.
fn version_of(build: &str) -> Option<&str> {
    let numbers = build.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next()?;
    let version = numbers.match_indices('.').nth(2).map_or(numbers, |(end, _)| &numbers[..end]);
    (version.split('.').filter(|number| !number.is_empty()).count() == 3).then_some(version)
}

fn parse_dump(request: &Request) -> Result<ServiceDumpRequest> {
    let mut args = ServiceDumpRequest { peer_name: request.peer_name(), ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    Ok(args)
}

fn services(request: &Request) -> Result<Read> {
    let query = Query::or_stale::<internal::ServiceDump>(request, parse_dump(request)?)?;
    Ok(query.compute(|reply, _| Ok(Response::typed(&summary::listing(&decode_reply(&reply)?)))))
}

fn exported_services(request: &Request) -> Result<Read> {
    let args = parse_dump(request)?;
    let datacenter = args.datacenter.clone();
    Ok(Query::or_stale::<internal::ExportedServicesForPeer>(request, args)?.compute(move |reply, _| {
        let names = decode_reply::<IndexedServiceList>(&reply)?.services.unwrap_or_default();
        Ok(Response::typed(&summary::by_name(names, &datacenter)))
    }))
}

async fn catalog_overview(request: &Request) -> Result<Response> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    let reply = request.call_encoded::<internal::CatalogOverview>(&args).await?;
    Ok(Response::json(Document::reply::<CatalogSummary>(reply)))
}

fn gateway_services(request: &Request) -> Result<Read> {
    let args = parse_gateway(request)?;
    let (datacenter, domains) = (args.datacenter.clone(), request.settings().dns_domains.clone());
    Ok(Query::or_stale::<internal::GatewayServiceDump>(request, args)?.compute(move |reply, _| {
        Ok(Response::typed(&summary::behind_gateway(&decode_reply(&reply)?, &datacenter, &domains)))
    }))
}

fn gateway_intentions(request: &Request) -> Result<Read> {
    let mut args = IntentionQueryRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let name = request.required_argument("Missing gateway name")?;
    let entries = Some(vec![IntentionMatchEntry { name, partition: "default".into(), ..Default::default() }]);
    args.matching =
        Some(IntentionQueryMatch { match_type: IntentionMatchType::Destination, entries, ..Default::default() });
    let query = Query::plain::<internal::GatewayIntentions>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<IndexedIntentions>(reply).field("Intentions")))
}

fn topology(request: &Request) -> Result<Read> {
    let mut args = ServiceSpecificRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    args.service_name = request.required_argument("Missing service name")?;
    let kind = request.params("kind").next().ok_or_else(|| Error::bad_request("Missing service kind"))?;
    args.service_kind = ServiceKind::from(kind.clone());
    if !summary::is_in_topology(&args.service_kind) {
        return Err(Error::bad_request(format!("Unsupported service kind {}", GoQuoted(&kind.to_str_lossy()))));
    }
    let datacenter = args.datacenter.clone();
    let query = Query::or_stale::<internal::ServiceTopology>(request, args)?;
    Ok(query.compute(move |reply, _| Ok(Response::typed(&summary::topology(decode_reply(&reply)?, &datacenter)))))
}

async fn metrics_proxy(request: &Request) -> Result<Response> {
    Err(Error::not_found(if request.settings().serves_ui() {
        "Metrics proxy is not enabled"
    } else {
        "UI is not enabled"
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_tag_begins_with_its_version() {
        let cases = [
            ("1.21.4:59b8b905", Some("1.21.4")),
            ("1.21.4dev:", Some("1.21.4")),
            ("1.2.3.4", Some("1.2.3")),
            ("1.21:", None),
            ("1..4", None),
            ("", None),
        ];
        for (build, expected) in cases {
            assert_eq!(version_of(build), expected, "{build}");
        }
    }
}
