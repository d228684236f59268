//! Choice of the server that answers a call: this one, or the leader.
//!
//! Source: Consul 1.21.4, the callers of `ForwardGRPC`.
use std::{convert::Infallible, sync::Arc};

use http::{HeaderMap, Request, Response};
use proconsul_services::Context;
use proconsul_types::GrpcListener;
use tonic::{Status, body::Body, codegen::BoxFuture, server::NamedService};

use crate::{Cluster, Handler, options};

/// Server that may answer a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    /// The leader.
    Leader,
    /// The leader, or any server with data if the caller allows stale answers.
    LeaderUnlessStale,
    /// Any server that has caught up since its start.
    Data,
}

/// Methods by the end of their path. Any server answers the others. `Subscribe` waits for data by itself, as it may be for another
/// datacenter, and the resource store reaches the leader by a route of its own.
const ROUTED: &[(&str, Needs)] = &[
    (".ConfigEntryService/GetResolvedExportedServices", Needs::LeaderUnlessStale),
    (".ConnectCAService/Sign", Needs::Leader),
    (".ConnectCAService/WatchRoots", Needs::Data),
    (".DataplaneService/GetEnvoyBootstrapParams", Needs::Data),
    (".DNSService/Query", Needs::Data),
    (".OperatorService/TransferLeader", Needs::Leader),
    (".PeeringService/Establish", Needs::Leader),
    (".PeeringService/GenerateToken", Needs::Leader),
    (".PeeringService/PeeringDelete", Needs::Leader),
    (".PeeringService/PeeringList", Needs::LeaderUnlessStale),
    (".PeeringService/PeeringRead", Needs::LeaderUnlessStale),
    (".PeeringService/PeeringWrite", Needs::Leader),
    (".PeeringService/TrustBundleListByService", Needs::LeaderUnlessStale),
    (".PeeringService/TrustBundleRead", Needs::LeaderUnlessStale),
    (".PeerStreamService/ExchangeSecret", Needs::Leader),
    (".ResourceService/Delete", Needs::Data),
    (".ResourceService/List", Needs::Data),
    (".ResourceService/ListByOwner", Needs::Data),
    (".ResourceService/Read", Needs::Data),
    (".ResourceService/WatchList", Needs::Data),
    (".ResourceService/Write", Needs::Data),
    (".ResourceService/WriteStatus", Needs::Data),
];

/// Maker of [`Routed`] services.
#[derive(Clone)]
pub(crate) struct Routing {
    pub(crate) context: Arc<Context>,
    /// `None`: the server is alone, and answers every call.
    pub(crate) cluster: Option<Cluster>,
}

impl Routing {
    pub(crate) fn around<S>(&self, service: S) -> Routed<S> {
        Routed { service, routing: self.clone() }
    }
}

/// Service whose calls go to the server that [`ROUTED`] names.
pub(crate) struct Routed<S> {
    service: S,
    routing: Routing,
}

impl<S: NamedService> NamedService for Routed<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Handler + Clone + 'static> Handler for Routed<S> {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        if let Some(cluster) = &self.routing.cluster
            && let Some((_, needs)) = ROUTED.iter().find(|(method, _)| request.uri().path().ends_with(method))
        {
            let (service, cluster, context) =
                (self.service.clone(), cluster.clone(), Arc::clone(&self.routing.context));
            return Box::pin(async move {
                let (head, body) = request.into_parts();
                let destination = destination(&cluster, &context, *needs, &head.headers).await;
                let request = Request::from_parts(head, body);
                match destination {
                    Ok(None) => service.call(request).await,
                    Ok(Some(leader)) => leader.call(request).await,
                    Err(status) => Ok(status.into_http()),
                }
            });
        }
        self.service.call(request)
    }
}

/// Waits until a server can answer the call. `None`: this one can.
async fn destination(
    cluster: &Cluster,
    context: &Context,
    needs: Needs,
    headers: &HeaderMap,
) -> Result<Option<Box<dyn Handler>>, Status> {
    if needs == Needs::Data {
        return cluster.caught_up(context, 0).await.map(|()| None);
    }
    let option = |key: &str| Some(headers.get(key).filter(|_| needs == Needs::LeaderUnlessStale)?.as_bytes());
    let is_set = |key: &str| option(key).is_some_and(|value| proconsul_bexpr::go_bool(value).unwrap_or(false));
    let seen = option(options::MIN_QUERY_INDEX_KEY).and_then(|value| proconsul_bexpr::go_uint(value).ok());
    let is_consistent = is_set("require-consistent");
    let has_data = context.leadership.last_contact().is_some() && seen <= Some(context.store.snapshot().index);
    if is_set("allow-stale") && !is_consistent && has_data {
        return Ok(None);
    }
    let leader = cluster.leader(context, GrpcListener::Internal).await?;
    if leader.is_none()
        && is_consistent
        && let Some(confirmation) = context.leadership.confirm()
    {
        confirmation.await.map_err(|fault| options::unknown(&fault))?;
    }
    Ok(leader)
}

#[cfg(test)]
mod tests;
