//! Choice of the server that handles a call, by the method's row: this server, or the leader.
//!
//! Source: Consul 1.21.4, the callers of `ForwardGRPC`.
use std::{convert::Infallible, pin::pin};

use http::{HeaderMap, Request, Response};
use proconsul_backend::audit::CallRecord;
use proconsul_services::call::Consistency;
use proconsul_types::{AnsweredBy, GrpcListener, GrpcRow, MethodRow, Operation};
use tonic::{Status, body::Body, codegen::BoxFuture, server::NamedService};

use crate::{
    CallKind, Cluster, Forwarded, Handler, Surface, XDS_METHODS,
    attribution::{self, Attribution},
    field_limit::FieldLimit,
    options,
};

/// Methods that a server may handle before it has caught up with its cluster, by the end of their path. Every other method for any server
/// waits for that, so that it never replies from an empty state store.
const NEEDS_NO_DATA: &[&str] = &[
    ".DataplaneService/GetSupportedDataplaneFeatures",
    ".ResourceService/MutateAndValidate",
    ".ServerDiscoveryService/WatchServers",
    // The methods of xDS wait for their data in the calls that they make.
    ".AggregatedDiscoveryService/DeltaAggregatedResources",
    ".AggregatedDiscoveryService/StreamAggregatedResources",
];

/// Methods whose message names a datacenter. Their handlers decode it first, and then ask `Context::forward_target`.
const NAMES_A_DATACENTER: &[&str] = &[".ACLService/Login", ".ACLService/Logout", ".StateChangeSubscription/Subscribe"];

/// True if a call may have to wait or be forwarded before its handler runs.
fn is_routed(method: &GrpcRow) -> bool {
    // A method for the leader that is never forwarded is rejected by its handler on a follower.
    let is_never_forwarded = method.row.answered_by == AnsweredBy::Leader && method.row.forwarded_as.is_none();
    !is_never_forwarded && !NEEDS_NO_DATA.iter().chain(NAMES_A_DATACENTER).any(|end| method.path.ends_with(end))
}

/// Returns the kind of a call that is forwarded.
fn call_kind(row: &MethodRow, headers: &HeaderMap) -> CallKind {
    match min_query_index(headers) {
        _ if row.forwarded_as != Some(Operation::Read) || !row.changes_nothing() => CallKind::Write,
        0 => CallKind::Read,
        _ => CallKind::BlockingQuery,
    }
}

/// Maker of [`Routed`] services.
#[derive(Clone)]
pub(crate) struct Routing {
    pub(crate) attribution: Attribution,
    /// `None`: the server is alone, and answers every call.
    pub(crate) cluster: Option<Cluster>,
}

impl Routing {
    /// Adds services to a surface, each behind the routing.
    pub(crate) fn serve(&self, surface: Surface) -> RoutedSurface<'_> {
        RoutedSurface { surface, routing: self }
    }
}

/// Surface to which no service can be added without its routing.
pub(crate) struct RoutedSurface<'a> {
    pub(crate) surface: Surface,
    routing: &'a Routing,
}

impl RoutedSurface<'_> {
    pub(crate) fn with<S: Handler + NamedService + Clone + 'static>(self, service: S) -> Self {
        Self { surface: self.surface.with(Routed { service, routing: self.routing.clone() }), ..self }
    }

    /// Like [`with`](Self::with), with a limit on the repeated fields of requests, also of those that are forwarded.
    pub(crate) fn with_field_limit<S: Handler + NamedService + Clone + 'static>(self, service: S) -> Self {
        Self { surface: self.surface.with(FieldLimit(Routed { service, routing: self.routing.clone() })), ..self }
    }
}

/// Service whose calls go to the server that their rows name.
struct Routed<S> {
    service: S,
    routing: Routing,
}

impl<S: NamedService> NamedService for Routed<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Handler + Clone + 'static> Handler for Routed<S> {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let is_attributed = self.routing.attribution.is_needed();
        if !is_attributed && self.routing.cluster.is_none() {
            return self.service.call(request);
        }
        let path = request.uri().path();
        // As in grpc-go, the first slash may be missing.
        let is_it = |method: &&GrpcRow| method.path.trim_start_matches('/') == path.trim_start_matches('/');
        let method = proconsul_proto::methods::find(path)
            .or_else(|| XDS_METHODS.iter().chain(proconsul_proto::methods::all()).find(is_it));
        match method.filter(|method| is_attributed || is_routed(method)) {
            Some(method) => Box::pin(self.routing.clone().route(method, self.service.clone(), request)),
            None => self.service.call(request),
        }
    }
}

impl Routing {
    async fn route(
        self,
        method: &'static GrpcRow,
        service: impl Handler,
        request: Request<Body>,
    ) -> Result<Response<Body>, Infallible> {
        let (head, body) = request.into_parts();
        let record = self.attribution.arrive(method, &head).await;
        let delivered = self.deliver(method, &service, record.as_ref(), Request::from_parts(head, body)).await;
        let response = delivered.unwrap_or_else(Status::into_http);
        if let Some(record) = record {
            record.complete(attribution::status_name(&response)).await;
        }
        Ok(response)
    }

    /// Forwards the call, or waits until this server can handle it and does so.
    async fn deliver(
        &self,
        method: &GrpcRow,
        service: &impl Handler,
        record: Option<&CallRecord>,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let (context, row) = (&*self.attribution.context, &method.row);
        match self.cluster.as_ref().filter(|_| is_routed(method)) {
            None => {}
            Some(cluster) if row.answered_by != AnsweredBy::Leader => cluster.caught_up(context, 0).await?,
            Some(cluster) => {
                let consistency = consistency(row, request.headers());
                if context.forward_target(row.answered_by, b"", consistency).is_some() {
                    let kind = call_kind(row, request.headers());
                    request = match cluster.leader.forward(GrpcListener::Internal, kind, request).await {
                        Forwarded::HandleHere(request) => request,
                        Forwarded::Response(response) => {
                            attribution::note_forwarded(context, method, &response);
                            return Ok(response);
                        }
                    };
                }
                if let Some(confirmation) = context.confirmation(consistency) {
                    confirmation.await.map_err(|fault| options::unknown(&fault))?;
                }
            }
        }
        let handled = pin!(self.attribution.handle(method, service, request));
        Ok(match record {
            Some(record) => record.around(handled).await,
            None => handled.await,
        })
    }
}

/// Reads the consistency mode from a call's metadata. A write has none.
fn consistency(row: &MethodRow, headers: &HeaderMap) -> Consistency {
    let option = |key: &str| Some(headers.get(key).filter(|_| row.forwarded_as == Some(Operation::Read))?.as_bytes());
    let is_set = |key: &str| option(key).is_some_and(|value| proconsul_bexpr::go_bool(value).unwrap_or(false));
    Consistency::new(is_set("allow-stale"), is_set("require-consistent"), min_query_index(headers))
}

fn min_query_index(headers: &HeaderMap) -> u64 {
    let index = headers.get(options::MIN_QUERY_INDEX_KEY);
    index.and_then(|index| proconsul_bexpr::go_uint(index.as_bytes()).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests;
