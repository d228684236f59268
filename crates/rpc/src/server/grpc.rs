//! tonic's services on a server, behind the user's layers, with health and reflection.
use std::{convert::Infallible, sync::Arc};

use futures_util::FutureExt;
use http::{Extensions, HeaderValue};
use proconsul_grpc_server::{
    BUILTIN_METHODS, Connection, Handler, MethodFilter, Peer, Surface, reflection, whole_service,
};
use proconsul_router::ErrorChain;
use proconsul_types::{GrpcListener, GrpcRow, Secret};
use tonic::{Code, Status, body::Body, codegen::BoxFuture};
use tonic_health::{
    ServingStatus,
    pb::health_server::SERVICE_NAME as HEALTH,
    server::{HealthReporter, health_reporter},
};
use tower::{load_shed::error::Overloaded, timeout::error::Elapsed};

use super::incoming::{Incoming, Request};
use crate::{
    BoxError, BuildError, Context, Denied, Next, RateLimited, Response,
    connections::OpenConnections,
    context::Caller,
    layers::{Calling, FOREIGN_RESPONSE, Reply, Stopped},
};

/// Metadata key of a call's token, as in Consul.
pub(crate) const TOKEN_KEY: &str = "x-consul-token";

/// Metadata key with which a server says that a layer has refused the call before its handler.
pub(crate) const NOT_RUN_KEY: &str = "proconsul-not-run";

pub(super) type Named = (&'static str, Arc<dyn Handler>);

/// The gRPC services of a builder.
#[derive(Default)]
pub(super) struct Services {
    pub(super) internal: Vec<Named>,
    pub(super) external: Vec<Named>,
    pub(super) descriptors: Vec<&'static [u8]>,
}

/// The gRPC side of a server.
pub(crate) struct Grpc {
    pub(super) internal: Arc<Surface>,
    pub(super) external: Arc<Surface>,
    pub(super) open: OpenConnections<Connection>,
    pub(super) health: HealthReporter,
}

impl Grpc {
    pub(super) async fn new(services: Services, layers: Option<Next<Incoming>>) -> Result<Self, BuildError> {
        let (health, health_service) = health_reporter();
        let health_service: Arc<dyn Handler> = Arc::new(health_service);
        for (name, _) in services.internal.iter().chain(&services.external) {
            health.set_service_status(name, ServingStatus::Serving).await;
        }
        let surface =
            |listener, named| surface(listener, named, &services.descriptors, &health_service, layers.as_ref());
        Ok(Self {
            internal: surface(GrpcListener::Internal, services.internal)?,
            external: surface(GrpcListener::External, services.external)?,
            open: OpenConnections::default(),
            health,
        })
    }
}

/// Builds the surface of one listener. A service of the user takes the place of a built-in one with the same name.
fn surface(
    listener: GrpcListener,
    mut services: Vec<Named>,
    descriptors: &[&'static [u8]],
    health: &Arc<dyn Handler>,
    layers: Option<&Next<Incoming>>,
) -> Result<Arc<Surface>, BuildError> {
    let mut names = Vec::new();
    for &(name, _) in &services {
        if names.contains(&name) {
            return Err(BuildError::DuplicateService(name));
        }
        names.push(name);
    }
    let has_own_health = names.contains(&HEALTH);
    let is_builtin = |name: &str| BUILTIN_METHODS.iter().any(|row| row.row.service() == name);
    let rows: Vec<_> = names.iter().filter(|name| !is_builtin(name)).map(|name| whole_service(name)).collect();
    let mut surface = Surface::without_rate_limits(rows.into_iter().chain(&BUILTIN_METHODS), listener);
    if !has_own_health {
        // Health does not pass the layers, because the probes of load balancers have no token. Reflection shows the schema, and does.
        surface = surface.with_named(HEALTH, Arc::clone(health));
        names.push(HEALTH);
    }
    services.extend(reflection(&names, descriptors).into_iter().filter(|(name, _)| !names.contains(name)));
    for (name, handler) in services {
        surface = surface.with_named(name, Arc::new(BehindLayers { handler, layers: layers.cloned() }));
    }
    Ok(Arc::new(surface))
}

/// Lets a connection call every method, and tells the calls who the caller is.
impl MethodFilter for Caller {
    fn check(&self, _: &GrpcRow) -> Result<(), Status> {
        Ok(())
    }

    fn annotate(&self, extensions: &mut Extensions) {
        extensions.insert(self.clone());
    }
}

struct BehindLayers {
    handler: Arc<dyn Handler>,
    layers: Option<Next<Incoming>>,
}

impl Handler for BehindLayers {
    fn call(&self, mut request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> {
        let context = Context {
            method: request.uri().path().to_owned().into(),
            caller: request.extensions_mut().remove().unwrap_or(Caller(None)),
            is_repeatable: false,
            deadline: request.extensions().get::<Peer>().and_then(|peer| peer.deadline).map(Into::into),
            token: request.headers().get(TOKEN_KEY).and_then(|token| token.to_str().ok()).map(Secret::new),
            metadata: crate::context::metadata_of(request.headers()),
            values: Vec::new(),
        };
        let request = Request::Grpc(Arc::clone(&self.handler), Box::new(request));
        Box::pin(Incoming::run(self.layers.clone(), context, request).map(|result| {
            Ok(match result {
                Ok(Response(Reply::Grpc(response))) => *response,
                Ok(_) => Status::internal(FOREIGN_RESPONSE).into_http(),
                Err(stopped) => refusal(stopped),
            })
        }))
    }
}

/// Starts a handler, which finds its context among the request's extensions.
pub(super) fn dispatch(handler: &dyn Handler, context: Context, mut request: http::Request<Body>) -> Calling {
    request.extensions_mut().insert(context);
    Box::pin(handler.call(request).map(|Ok(mut response)| {
        // The handler may have passed on the status of a call that it has made itself.
        response.headers_mut().remove(NOT_RUN_KEY);
        Ok(Response(Reply::Grpc(Box::new(response))))
    }))
}

fn refusal(Stopped { error, passes }: Stopped) -> http::Response<Body> {
    let mut response = status_of(error).into_http();
    response.headers_mut().remove(NOT_RUN_KEY);
    if passes == 0 {
        response.headers_mut().insert(NOT_RUN_KEY, HeaderValue::from_static("1"));
    }
    response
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
