//! Builds a server's gRPC side: it puts tonic's services behind the user's layers, and adds the built-in health and reflection services.
mod connect_info; // the connection info that tonic's `Request` exposes
mod descriptors; // filters the reflection descriptors for each listener
mod health; // the health service of one listener
mod http1; // HTTP/1 connections
mod http_facts; // the connection and the route of a plain HTTP request
mod plain_http; // public paths, CORS preflights, and plain HTTP in the layers
mod routes; // layers that see HTTP
mod services; // routes a call to its service, after the layers
mod unread; // whether a request was dropped unread

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::FutureExt;
use proconsul_connections::OpenConnections;
use proconsul_grpc_server::{
    Connection, GrpcServerSettings, Handler, Peer, Surface,
    internal::{Application, IsInline, Mark, SurfaceExt as _, with_http_semantics},
    reflection,
};
use proconsul_types::{GrpcListener, Stop};
use tokio::sync::watch;
use tonic::{Code, Status, body::Body, codegen::BoxFuture};
use tonic_health::{pb::health_server::SERVICE_NAME as HEALTH, server::HealthReporter};
use tower::{load_shed::error::Overloaded, timeout::error::Elapsed};

pub use self::routes::GrpcRoutes;
pub(super) use self::{
    connect_info::{ConnectInfo, extensions_of, remote_address},
    health::overall_health,
    http_facts::reporting_routes,
    http1::serve_http1,
};
use self::{
    health::{ListenerHealth, ListingHealth},
    http_facts::WithOrigin,
    plain_http::{AsHttp2, Preflights, PublicPaths},
    routes::{HttpLayer, LayeredServices, ResponseFuture},
    services::ListenerServices,
};
use super::{
    guard::{RequestKind, guarded_if},
    incoming::{Incoming, Invocation, Request, may_have_run},
};
use crate::{
    BoxError, BuildError, Context, Denied, Next, NotLeader, RateLimited, Response,
    context::{Caller, RequestHead},
    error::{is_not_leader, log_sources, text_for_peer},
    layers::{Calling, FOREIGN_RESPONSE, Reply},
};

/// Metadata key of a call's token, as in Consul.
pub(crate) const TOKEN_KEY: &str = "x-consul-token";

pub(super) type Named = (&'static str, Arc<dyn Handler>);

/// The gRPC services of a builder.
#[derive(Default)]
pub(super) struct Services {
    pub(super) internal: Vec<Named>,
    pub(super) external: Vec<Named>,
    pub(super) descriptors: Vec<&'static [u8]>,
    pub(super) http_layers: Vec<HttpLayer>,
    pub(super) plain_http: Option<Arc<dyn Handler>>,
    /// The paths that bypass the layers, each with its service.
    pub(super) public_http: Vec<(String, Arc<dyn Handler>)>,
    /// The label `server.address` in the metrics of plain HTTP.
    pub(super) http_service_name: Option<String>,
    /// How long an idle HTTP/1 connection stays open. `None` selects the default timeout.
    pub(super) http1_idle_timeout: Option<Duration>,
    /// Gets the calls of unknown services.
    pub(super) fallback: Option<Arc<dyn Handler>>,
    /// True if `fallback`, the handler for unknown services, is a complete tonic router from `ServerBuilder::grpc_routes`.
    ///
    /// It then also replaces the built-in health and reflection services, and gets plain HTTP requests unless `plain_http` is set.
    pub(super) is_fallback_for_all: bool,
    pub(super) lacks_reflection: bool,
    #[cfg(feature = "tls")]
    pub(super) lacks_peer_certs: bool,
    pub(super) settings: GrpcServerSettings,
    pub(super) is_guarded: bool,
}

impl Services {
    /// Returns the names of the user's gRPC services, on the server's main listener and on its listener for external clients.
    pub(super) fn names(&self) -> Vec<&'static str> {
        self.internal.iter().chain(&self.external).map(|(name, _)| *name).collect()
    }
}

/// The gRPC side of a server.
pub(crate) struct Grpc {
    pub(super) internal: Arc<Surface>,
    pub(super) external: Arc<Surface>,
    pub(super) plain_http: Option<Arc<dyn Handler>>,
    http1_idle_timeout: Option<Duration>,
    pub(super) open: OpenConnections<Connection>,
    /// The task of each call holds a receiver of this channel, so a shutdown can wait for all tasks by waiting for the channel to close.
    pub(super) tasks: watch::Sender<()>,
    #[cfg(feature = "tls")]
    has_peer_certs: bool,
}

/// The settings and tower layers from which the gRPC request handlers are built for each of a server's two listeners: the main one, and the
/// optional one for external clients.
struct Shared<'b> {
    services: &'b Services,
    health: &'b HealthReporter,
    layers: Option<Next<Incoming>>,
    http_layers: Option<GrpcRoutes>,
    common: &'b super::netrpc::Settings,
    stop: watch::Receiver<Stop>,
    tasks: watch::Sender<()>,
}

impl Grpc {
    /// Builds the gRPC request handlers for the server's main listener and for its listener for external clients.
    ///
    /// `common` provides the settings that gRPC shares with net/rpc: the memory limit, and which methods run in their connection's task.
    pub(super) async fn new(
        mut services: Services,
        health: &HealthReporter,
        layers: Option<Next<Incoming>>,
        common: &super::netrpc::Settings,
        stop: watch::Receiver<Stop>,
    ) -> Result<Self, BuildError> {
        health::start_serving(health, &services.names()).await;
        let http_layers = GrpcRoutes::around_services(std::mem::take(&mut services.http_layers));
        let shared =
            Shared { services: &services, health, layers, http_layers, common, stop, tasks: Default::default() };
        let internal = shared.application(GrpcListener::Internal)?;
        let external = shared.application(GrpcListener::External)?;
        Ok(Self {
            plain_http: internal.plain_http.clone(),
            http1_idle_timeout: services.http1_idle_timeout,
            internal: Arc::new(Surface::for_application(GrpcListener::Internal, internal)),
            external: Arc::new(Surface::for_application(GrpcListener::External, external)),
            open: OpenConnections::default(),
            tasks: shared.tasks,
            #[cfg(feature = "tls")]
            has_peer_certs: !services.lacks_peer_certs,
        })
    }
}

impl Shared<'_> {
    /// Builds the request handlers of one listener.
    ///
    /// A call passes authorization by client certificate (`Guard`), then the user's tower layers, and then reaches its service. The
    /// built-in health service and public paths skip the layers.
    fn application(&self, listener: GrpcListener) -> Result<Application, BuildError> {
        let all = self.services;
        let is_port = listener == GrpcListener::Internal;
        let mut named = if is_port { all.internal.clone() } else { all.external.clone() };
        let [fallback, router] = [&all.fallback, &all.plain_http].map(|handler| handler.clone().filter(|_| is_port));
        let is_fallback_for_all = is_port && all.is_fallback_for_all;
        let health = if is_fallback_for_all { names_of(&named).map(|_| None)? } else { self.add_built_in(&mut named)? };

        let takes_unknown = self.http_layers.is_some() || fallback.is_some() || router.is_some();
        let services = ListenerServices {
            named: named.iter().cloned().collect(),
            fallback,
            router: router.clone(),
            is_plain_http: false,
        };
        let mut entrance = self.behind_layers(services);
        let mut pages = match &router {
            Some(router) => Some(self.behind_layers(ListenerServices::plain_http(Arc::clone(router)))),
            None => is_fallback_for_all.then(|| Arc::clone(&entrance)),
        };
        if self.http_layers.is_some() {
            pages = pages.map(|pages| Arc::new(AsHttp2(pages)) as Arc<dyn Handler>);
        }
        let pages = PublicPaths::before(pages, if is_port { &all.public_http } else { &[] })?;
        if let Some(router) = router {
            entrance = Arc::new(Preflights { router, service_names: names_of(&named)?, services: entrance });
        }

        let guarded = |handler| guarded_if(all.is_guarded, handler, RequestKind::Grpc);
        let for_plain_http = |handler| {
            let handler = guarded_if(all.is_guarded, handler, RequestKind::PlainHttp);
            Arc::new(WithOrigin(with_http_semantics(handler, all.http_service_name.clone()))) as Arc<dyn Handler>
        };
        // The built-in health service bypasses the layers, because load balancers' probes have no token. Reflection does pass through the
        // layers, because it reveals the schema.
        let entrance_of = |name| health.as_ref().filter(|_| name == HEALTH).unwrap_or(&entrance).clone();
        let (inline, is_health_built_in) = (self.common.inline.clone(), health.is_some());
        let is_inline: IsInline = Arc::new(move |service, method| {
            is_health_built_in && service == HEALTH || inline.contains(service, method)
        });
        Ok(Application {
            services: named.iter().map(|&(name, _)| (name, guarded(entrance_of(name)))).collect(),
            unknown: takes_unknown.then(|| guarded(Arc::clone(&entrance))),
            plain_http: pages.map(for_plain_http),
            settings: all.settings.clone(),
            memory: Arc::clone(&self.common.memory),
            is_inline: Some(is_inline),
            tasks: self.tasks.clone(),
        })
    }

    fn behind_layers(&self, services: ListenerServices) -> Arc<dyn Handler> {
        let routed = LayeredServices { services: Arc::new(services), layers: self.http_layers.clone() };
        Arc::new(BehindLayers { handler: Arc::new(routed), layers: self.layers.clone() })
    }

    /// Adds the built-in health and reflection services to `named`, except where the user has registered a service with the same name.
    /// Returns the built-in health service if it was added.
    fn add_built_in(&self, named: &mut Vec<Named>) -> Result<Option<Arc<dyn Handler>>, BuildError> {
        let mut names = names_of(named)?;
        let health = (!names.contains(&HEALTH)).then(|| {
            let hidden = self.services.names().into_iter().filter(|name| !names.contains(name)).collect();
            let health = ListenerHealth::new(self.health, hidden, self.stop.clone());
            Arc::new(ListingHealth::new(health, &names)) as Arc<dyn Handler>
        });
        names.extend(health.as_ref().map(|_| HEALTH));
        named.extend(health.clone().map(|health| (HEALTH, health)));
        if !self.services.lacks_reflection {
            let shown = descriptors::of_listener(&self.services.descriptors, &names);
            named.extend(reflection(&names, &[shown]).into_iter().filter(|(name, _)| !names.contains(name)));
        }
        Ok(health)
    }
}

/// Returns the names of one listener's services, or an error if two services have the same name.
fn names_of(services: &[Named]) -> Result<Vec<&'static str>, BuildError> {
    let mut names = Vec::new();
    for &(name, _) in services {
        if names.contains(&name) {
            return Err(BuildError::DuplicateService(name));
        }
        names.push(name);
    }
    Ok(names)
}

fn context_of(request: &mut http::Request<Body>) -> Context {
    Context {
        head: RequestHead::of_grpc(request),
        caller: request.extensions_mut().remove().unwrap_or(Caller(None)),
        is_repeatable: false,
        deadline: request.extensions().get::<Peer>().and_then(|peer| peer.deadline).map(Into::into),
        values: Vec::new(),
    }
}

struct BehindLayers {
    handler: Arc<LayeredServices>,
    layers: Option<Next<Incoming>>,
}

impl Handler for BehindLayers {
    fn call(&self, mut request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> {
        let context = context_of(&mut request);
        if self.layers.is_none() {
            return Box::pin(start(&|request| self.handler.respond(request), context, request));
        }
        let call = Invocation::new(context, (Arc::clone(&self.handler) as Arc<dyn Handler>, request));
        let mut passing = Incoming(Request::Grpc(call)).run(self.layers.as_ref());
        Box::pin(async move {
            Ok(match (&mut passing).await {
                Ok(Response(Reply::Grpc(response))) => *response,
                Ok(_) => Mark::Aborted.on(Status::internal(FOREIGN_RESPONSE).into_http()),
                Err(stopped) => {
                    let mark = if may_have_run(&stopped, &passing.passes) { Mark::Aborted } else { Mark::NotRun };
                    mark.on(status_of(stopped.error).into_http())
                }
            })
        })
    }
}

/// Calls a gRPC handler with `context` in the request's extensions, and lets the handler's own calls inherit the deadline.
///
/// If the client has sent a separate timeout for the response headers, that timeout shortens the handler's deadline, but not the deadline
/// of the response body.
fn start<F: ResponseFuture>(
    handler: &dyn Fn(http::Request<Body>) -> F,
    mut context: Context,
    mut request: http::Request<Body>,
) -> impl Future<Output = Result<http::Response<Body>, Infallible>> + use<F> {
    let body_deadline = context.deadline;
    let deadline =
        crate::inherited::take_response_deadline(request.headers_mut()).into_iter().chain(body_deadline).min();
    context.deadline = deadline;
    request.extensions_mut().insert(context);
    crate::inherited::around_grpc(deadline, body_deadline, handler(request))
}

/// Calls a gRPC handler for a request that has passed through all of the server's layers.
pub(super) fn dispatch(handler: &dyn Handler, context: Context, request: http::Request<Body>) -> Calling {
    let responding = start(&|request| handler.call(request), context, request);
    Box::pin(responding.map(|Ok(response)| Ok(Response(Reply::Grpc(Box::new(response))))))
}

/// Converts a layer's error to a gRPC status. The error's sources are logged, and are not sent to the caller.
pub(crate) fn status_of(error: BoxError) -> Status {
    if is_not_leader(&*error) {
        return NotLeader.into();
    }
    let error = match error.downcast::<Status>() {
        Ok(status) => {
            log_sources(None, &*status);
            return *status;
        }
        Err(error) => error,
    };
    let code = if error.is::<Denied>() {
        Code::PermissionDenied
    } else if error.is::<Elapsed>() {
        Code::DeadlineExceeded
    } else if error.is::<Overloaded>() || error.is::<RateLimited>() {
        Code::ResourceExhausted
    } else {
        Code::Unknown
    };
    Status::new(code, text_for_peer(None, &*error))
}
