//! `PreparedQuery.Execute` and `ExecuteRemote`.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_state::Tables;
use proconsul_structs::{
    Token,
    health::CheckServiceNode,
    prepared_query::{
        PreparedQuery, PreparedQueryExecuteRemoteRequest, PreparedQueryExecuteRequest,
        PreparedQueryExecuteResponse as Response,
    },
    query::QuerySource,
};
use proconsul_types::internal::fold;

use super::{failover, resolve, select};
use crate::{
    Context, Failure, Rights, Services, View,
    acl::visible,
    blocking::complete,
    methods::{catalog::filtered, forms::FormCache, health::services::node_and_peer, near::sort_near},
};

/// Number of nearest instances among which one on the source node moves to the front.
const FRONT: usize = 10;

/// Runs a stored query here and, without a result, at its failover targets.
pub(crate) async fn stored(
    services: Arc<Services>,
    forms: Arc<FormCache<CheckServiceNode>>,
    request: PreparedQueryExecuteRequest,
) -> Result<Response, Failure> {
    let context = &services.context;
    let query = resolve(context, &request)?;
    if !query.service.sameness_group.is_empty() {
        // Only a snapshot of Consul Enterprise has such a query.
        return Ok(Response::default());
    }
    let mut reply = search(context, &forms, &query, request.connect, &request.query_options.token).await?;
    let Some(nodes @ [_, ..]) = reply.nodes.as_deref_mut() else {
        return Ok(failover::run(&services, &query, &request, reply).await);
    };
    let at = context.store.snapshot();
    let source = source(&at, &query.service.near, &request);
    sort_near(View { context, at: &at, rights: &Rights::default() }, &source, nodes, node_and_peer);
    if source.datacenter == reply.datacenter {
        move_to_front(nodes, &source.node);
    }
    Ok(limited(reply, request.limit))
}

/// Runs a query that another datacenter has sent. It neither sorts nor fails over.
pub(super) async fn sent(
    services: Arc<Services>,
    forms: Arc<FormCache<CheckServiceNode>>,
    request: PreparedQueryExecuteRemoteRequest,
) -> Result<Response, Failure> {
    let reply =
        search(&services.context, &forms, &request.query, request.connect, &request.query_options.token).await?;
    Ok(limited(reply, request.limit))
}

/// Finds the instances that the query's token may see, or without one the caller's. Their order is random.
async fn search(
    context: &Context,
    forms: &FormCache<CheckServiceNode>,
    query: &PreparedQuery,
    connect: bool,
    caller: &Token,
) -> Result<Response, Failure> {
    let token = if query.token.is_anonymous() { caller } else { &query.token };
    let rights = context.rights_or_forward(Some(token)).await?;
    let mut nodes = select::instances(&context.store.snapshot(), forms, &query.service, connect);
    let mut query_meta = filtered(0, visible::check_service_nodes(&rights, &mut nodes));
    complete(&mut query_meta, &*context.leadership, Some(token));
    fastrand::shuffle(nodes.as_deref_mut().unwrap_or_default());
    let (service, peer_name) = (query.service.service.clone(), query.service.peer.clone());
    let datacenter = if peer_name.is_empty() { context.datacenter.clone() } else { GoStr::EMPTY };
    Ok(Response { service, nodes, dns: query.dns.clone(), datacenter, peer_name, failovers: 0, query_meta })
}

/// Node from which distances count. The request's goes before the query's.
fn source(at: &Tables, near: &GoStr, request: &PreparedQueryExecuteRequest) -> QuerySource {
    let PreparedQueryExecuteRequest { source, agent, .. } = request;
    let named = if source.node.is_empty() { near } else { &source.node };
    let node = match named.as_bytes() {
        b"_agent" => Some(&agent.node),
        b"_ip" if source.ip.is_empty() => None,
        b"_ip" => at.all_nodes().find(|it| it.peer_name.is_empty() && it.address == source.ip).map(|it| &it.node),
        _ => Some(named),
    };
    let datacenter = if source.datacenter.is_empty() { &agent.datacenter } else { &source.datacenter };
    QuerySource { datacenter: datacenter.clone(), node: node.cloned().unwrap_or_default(), ..QuerySource::default() }
}

/// Puts an instance on this node first. Coordinates alone may rank a neighbour before the node itself.
fn move_to_front(nodes: &mut [CheckServiceNode], node: &GoStr) {
    if let Some(place) = nodes.iter().take(FRONT).position(|one| fold::same(node_and_peer(one).0, node)) {
        nodes.swap(0, place);
    }
}

fn limited(mut reply: Response, limit: i64) -> Response {
    if let (Some(nodes), Ok(limit @ 1..)) = (&mut reply.nodes, usize::try_from(limit)) {
        nodes.truncate(limit);
    }
    reply
}
