//! tonic's services on a server, behind the user's layers, with health and reflection.
mod connect_info; // what tonic's `Request` tells about a connection
mod descriptors; // the descriptors that one listener shows
mod health; // the health service of one listener
mod http1; // HTTP/1 connections
#[cfg(feature = "tls")]
mod peer_certs; // the value behind `Request::peer_certs`
mod routes; // layers that see HTTP, and the services behind them

use std::{convert::Infallible, sync::Arc};

use futures_util::FutureExt;
use proconsul_grpc_server::{Connection, GrpcServerSettings, Handler, Mark, Peer, Surface, reflection};
use proconsul_router::ErrorChain;
use proconsul_types::{GrpcListener, Secret, Stop};
use tokio::sync::watch;
use tonic::{Code, Status, body::Body, codegen::BoxFuture};
use tonic_health::{
    pb::health_server::{HealthServer, SERVICE_NAME as HEALTH},
    server::HealthReporter,
};
use tower::{load_shed::error::Overloaded, timeout::error::Elapsed};

pub use self::routes::GrpcRoutes;
pub(super) use self::{
    connect_info::{ConnectInfo, extensions_of, remote_address},
    health::overall_health,
    http1::serve_http1,
};
use self::{
    health::ListenerHealth,
    routes::{HttpLayer, Routed},
};
use super::{
    guard::guarded_if,
    incoming::{Incoming, Request},
};
use crate::{
    BoxError, BuildError, Context, Denied, Next, RateLimited, Response,
    connections::OpenConnections,
    context::Caller,
    layers::{Calling, FOREIGN_RESPONSE, Reply, Stopped},
};

/// Metadata key of a call's token, as in Consul.
pub(crate) const TOKEN_KEY: &str = "x-consul-token";
const TOKEN_NAME: http::HeaderName = http::HeaderName::from_static(TOKEN_KEY);

pub(super) type Named = (&'static str, Arc<dyn Handler>);

/// The gRPC services of a builder.
#[derive(Default)]
pub(super) struct Services {
    pub(super) internal: Vec<Named>,
    pub(super) external: Vec<Named>,
    pub(super) descriptors: Vec<&'static [u8]>,
    pub(super) http_layers: Vec<HttpLayer>,
    pub(super) plain_http: Option<Arc<dyn Handler>>,
    pub(super) settings: GrpcServerSettings,
    pub(super) health: HealthReporter,
    pub(super) is_guarded: bool,
}

impl Services {
    /// Returns the names of the user's services, on both listeners.
    pub(super) fn names(&self) -> Vec<&'static str> {
        self.internal.iter().chain(&self.external).map(|(name, _)| *name).collect()
    }
}

/// The gRPC side of a server.
pub(crate) struct Grpc {
    pub(super) internal: Arc<Surface>,
    pub(super) external: Arc<Surface>,
    pub(super) plain_http: Option<Arc<dyn Handler>>,
    pub(super) open: OpenConnections<Connection>,
    pub(super) health: HealthReporter,
}

impl Grpc {
    pub(super) async fn new(
        services: Services,
        layers: Option<Next<Incoming>>,
        stop: watch::Receiver<Stop>,
    ) -> Result<Self, BuildError> {
        let Services { internal, external, descriptors, http_layers, plain_http, settings, health, is_guarded } =
            services;
        let all_names = [names_of(&internal)?, names_of(&external)?].concat();
        health::start_serving(&health, &all_names).await;
        let http_layers = GrpcRoutes::around_services(http_layers);
        let plain_http = plain_http.map(|handler| guarded_if(is_guarded, Arc::new(PlainHttp(handler))));

        // A service of the user takes the place of a built-in one with the same name.
        let surface = |listener, mut services: Vec<Named>, plain_http| {
            let mut names = names_of(&services)?;
            let has_own_health = names.contains(&HEALTH);
            names.extend((!has_own_health).then_some(HEALTH));
            let shown = descriptors::of_listener(&descriptors, &names);
            services.extend(reflection(&names, &[shown]).into_iter().filter(|(name, _)| !names.contains(name)));
            for (_, handler) in &mut services {
                let routed = Routed { service: Arc::clone(handler), layers: http_layers.clone() };
                *handler = Arc::new(BehindLayers { handler: Arc::new(routed), layers: layers.clone() });
            }
            if !has_own_health {
                // Health does not pass the layers, because the probes of load balancers have no token. Reflection shows the schema, and does.
                let hidden = all_names.iter().copied().filter(|name| !names.contains(name)).collect();
                services
                    .push((HEALTH, Arc::new(HealthServer::new(ListenerHealth::new(&health, hidden, stop.clone())))));
            }
            let services =
                services.into_iter().map(|(name, handler)| (name, guarded_if(is_guarded, handler))).collect();
            Ok::<_, BuildError>(Arc::new(Surface::for_application(listener, services, plain_http, settings.clone())))
        };
        Ok(Self {
            internal: surface(GrpcListener::Internal, internal, plain_http.clone())?,
            external: surface(GrpcListener::External, external, None)?,
            plain_http,
            open: OpenConnections::default(),
            health,
        })
    }
}

/// Returns the names of one listener's services, unless two are the same.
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
        method: request.uri().path().to_owned().into(),
        caller: request.extensions_mut().remove().unwrap_or(Caller(None)),
        is_repeatable: false,
        deadline: request.extensions().get::<Peer>().and_then(|peer| peer.deadline).map(Into::into),
        token: request.headers().get(TOKEN_NAME).and_then(|token| token.to_str().ok()).map(Secret::new),
        metadata: crate::context::metadata_of(request.headers()),
        values: Vec::new(),
    }
}

/// Gives the requests of the service for plain HTTP their context.
struct PlainHttp(Arc<dyn Handler>);

impl Handler for PlainHttp {
    fn call(&self, mut request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> {
        let context = context_of(&mut request);
        request.extensions_mut().insert(context);
        self.0.call_when_ready(request)
    }
}

struct BehindLayers {
    handler: Arc<dyn Handler>,
    layers: Option<Next<Incoming>>,
}

impl Handler for BehindLayers {
    fn call(&self, mut request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> {
        let context = context_of(&mut request);
        if self.layers.is_none() {
            return Box::pin(start(&*self.handler, context, request));
        }
        let request = Request::Grpc(Arc::clone(&self.handler), Box::new(request));
        Box::pin(Incoming::run(self.layers.clone(), context, request).map(|result| {
            Ok(match result {
                Ok(Response(Reply::Grpc(response))) => *response,
                Ok(_) => Mark::Aborted.on(Status::internal(FOREIGN_RESPONSE).into_http()),
                Err(Stopped { error, passes: 0 }) => Mark::NotRun.on(status_of(error).into_http()),
                Err(Stopped { error, .. }) => Mark::Aborted.on(status_of(error).into_http()),
            })
        }))
    }
}

/// Starts a handler, which finds its context among the request's extensions.
fn start(
    handler: &dyn Handler,
    context: Context,
    mut request: http::Request<Body>,
) -> impl Future<Output = Result<http::Response<Body>, Infallible>> + use<> {
    let deadline = context.deadline;
    request.extensions_mut().insert(context);
    crate::inherited::around_grpc(deadline, handler.call(request))
}

/// Starts a handler behind the last layer.
pub(super) fn dispatch(handler: &dyn Handler, context: Context, request: http::Request<Body>) -> Calling {
    Box::pin(start(handler, context, request).map(|Ok(response)| Ok(Response(Reply::Grpc(Box::new(response))))))
}

/// Returns the status for the error of a layer.
pub(crate) fn status_of(error: BoxError) -> Status {
    let error = match error.downcast::<Status>() {
        Ok(status) => return *status,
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
    Status::new(code, ErrorChain(&*error).to_string())
}
