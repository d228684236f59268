//! The builder's methods for gRPC and plain HTTP.
use std::{fmt::Display, sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_grpc_server::Handler;
use tonic::{body::Body, server::NamedService};
use tower_layer::Layer;
use tower_service::Service;

use super::ServerBuilder;
use crate::{BoxError, GrpcRoutes, GrpcServerSettings, HealthReporter};

impl ServerBuilder {
    /// Adds a server that tonic has generated to the port, also inside interceptors and layers.
    /// Clients reach it by type byte 8, by ALPN, or with plain HTTP/2.
    ///
    /// ```
    /// let (_, generated_server) = tonic_health::server::health_reporter();
    /// let builder = proconsul_rpc::Server::builder().grpc(generated_server);
    /// ```
    pub fn grpc<S: Handler + NamedService + 'static>(mut self, service: S) -> Self {
        self.grpc.internal.push((S::NAME, Arc::new(service)));
        self
    }

    /// Sends the port's calls of unknown gRPC services to a tower service, such as a proxy. They pass the layers.
    ///
    /// ```
    /// let gone = tower::service_fn(|_: http::Request<tonic::body::Body>| async {
    ///     Ok(tonic::Status::unimplemented("this service has moved").into_http::<tonic::body::Body>())
    /// });
    /// let builder = proconsul_rpc::Server::builder().grpc_fallback(gone);
    /// ```
    pub fn grpc_fallback(mut self, service: impl Handler + 'static) -> Self {
        self.grpc.fallback = Some(Arc::new(service));
        self.grpc.is_fallback_for_all = false;
        self
    }

    /// Serves tonic's `Routes` on the port, as tonic's `add_routes` does, in place of a [fallback](Self::grpc_fallback). The port then has
    /// only the health and reflection services that you add. Without [`http`](Self::http), the routes get plain HTTP too, behind the layers.
    ///
    /// ```
    /// fn serving(routes: impl proconsul_rpc::GrpcHandler + 'static) -> proconsul_rpc::ServerBuilder {
    ///     proconsul_rpc::Server::builder().grpc_routes(routes)
    /// }
    /// ```
    pub fn grpc_routes(mut self, routes: impl Handler + 'static) -> Self {
        self.grpc.fallback = Some(Arc::new(routes));
        self.grpc.is_fallback_for_all = true;
        self
    }

    /// Leaves out the built-in reflection service, which lists the gRPC services for every caller that the layers admit.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().without_reflection();
    /// ```
    pub fn without_reflection(mut self) -> Self {
        self.grpc.lacks_reflection = true;
        self
    }

    /// Leaves tonic's `Request::peer_certs` empty, which saves a key exchange for each new client certificate.
    /// [`Context::certificate`](crate::Context::certificate) still has the certificate.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().without_peer_certs();
    /// ```
    #[cfg(feature = "tls")]
    pub fn without_peer_certs(mut self) -> Self {
        self.grpc.lacks_peer_certs = true;
        self
    }

    /// Adds a server that tonic has generated to the [external listener](Self::external_listener), and not to the port.
    ///
    /// ```
    /// let (_, generated_server) = tonic_health::server::health_reporter();
    /// let builder = proconsul_rpc::Server::builder().external_grpc(generated_server).external_listener("0.0.0.0:7001");
    /// ```
    pub fn external_grpc<S: Handler + NamedService + 'static>(mut self, service: S) -> Self {
        self.grpc.external.push((S::NAME, Arc::new(service)));
        self
    }

    /// Opens a second listener at `host:port`, which has only the [external gRPC services](Self::external_grpc).
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().external_listener("0.0.0.0:7001");
    /// ```
    pub fn external_listener(self, address: impl Display) -> Self {
        Self { external_address: Some(address.to_string()), ..self }
    }

    /// Adds an encoded `FileDescriptorSet` to reflection. Without it, reflection lists a service but cannot describe its messages.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().descriptors(tonic_health::pb::FILE_DESCRIPTOR_SET);
    /// ```
    pub fn descriptors(mut self, file_descriptor_set: &'static [u8]) -> Self {
        self.grpc.descriptors.push(file_descriptor_set);
        self
    }

    /// Adds a layer that sees gRPC calls as HTTP requests and responses, as tonic's `Server::layer` does: tower-http's layers, an
    /// `InterceptorLayer`, or `GrpcWebLayer`. The first one is the outermost, and all come after those of [`layer`](Self::layer).
    ///
    /// They see gRPC-Web too, also over HTTP/1. The service is chosen by the path that they leave, and by the request's extensions, which
    /// a layer must keep. The built-in health service does not pass them. A layer's error is a refusal only if the layer has dropped the
    /// request unread, because otherwise it may have forwarded the call.
    ///
    /// ```
    /// use tonic::{Request, Status, service::InterceptorLayer};
    ///
    /// let builder = proconsul_rpc::Server::builder().grpc_layer(InterceptorLayer::new(|request: Request<()>| {
    ///     if request.metadata().contains_key("tenant") { Ok(request) } else { Err(Status::invalid_argument("no tenant")) }
    /// }));
    /// ```
    pub fn grpc_layer<L, B>(mut self, layer: L) -> Self
    where
        L: Layer<GrpcRoutes, Service: Clone + Send + Sync + 'static> + Send + 'static,
        L::Service:
            Service<http::Request<Body>, Response = http::Response<B>, Error: Into<BoxError>, Future: Send + 'static>,
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        self.grpc.http_layers.push(Box::new(move |next| GrpcRoutes::new(layer.layer(next))));
        self
    }

    /// Sets the keepalive, the windows and the limits of gRPC connections, on all listeners.
    ///
    /// ```
    /// use proconsul_rpc::{GrpcServerSettings, Server};
    ///
    /// let builder = Server::builder().grpc_settings(GrpcServerSettings::default().max_concurrent_streams(100));
    /// ```
    pub fn grpc_settings(mut self, settings: GrpcServerSettings) -> Self {
        self.grpc.settings = settings;
        self
    }

    /// Takes the state of the health service from `reporter`, so that the program can set it before the first call, and from its
    /// handlers. A service without a status starts as `SERVING`.
    ///
    /// ```
    /// # #[tokio::main] async fn main() {
    /// use proconsul_rpc::{HealthReporter, Server, ServingStatus};
    ///
    /// let health = HealthReporter::new();
    /// health.set_service_status("", ServingStatus::NotServing).await;
    /// let builder = Server::builder().health(health.clone());
    /// # }
    /// ```
    pub fn health(mut self, reporter: HealthReporter) -> Self {
        self.grpc.health = reporter;
        self
    }

    /// Serves plain HTTP on the port with a tower service, such as an axum router. Its requests have the port's TLS policy and a
    /// [`Context`](crate::Context) among their extensions. **They pass no layer of the server**, so the service has to check permissions
    /// itself. It also gets the gRPC and gRPC-Web calls of services that the port does not have, and those do pass the layers. So that
    /// no other request reaches a gRPC service in the router, a server with layers gives them an invalid `grpc-encoding` header.
    ///
    /// ```
    /// let page = tower::service_fn(|_: http::Request<tonic::body::Body>| async { Ok(http::Response::new("ok".to_owned())) });
    /// let builder = proconsul_rpc::Server::builder().http(page);
    /// ```
    pub fn http(mut self, service: impl Handler + 'static) -> Self {
        self.grpc.plain_http = Some(Arc::new(service));
        self
    }

    /// Sets how long an HTTP/1 connection waits for its next request; `None` is no limit. The head of a request always has 30 s from
    /// its first byte.
    ///
    /// A request that crosses the close of its connection fails, so this time should be longer than that of the callers' pools. The
    /// default is 65 minutes, because an Envoy sidecar keeps an idle connection for an hour.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().http1_idle_timeout(std::time::Duration::from_secs(120));
    /// ```
    pub fn http1_idle_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.grpc.http1_idle_timeout = Some(timeout.into().unwrap_or(Duration::MAX));
        self
    }
}
