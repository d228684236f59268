//! The builder's methods for gRPC and plain HTTP.
use std::{fmt::Display, sync::Arc};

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
    /// The service of a call is chosen before the layers, and travels in the request's extensions, which a layer must keep. The built-in
    /// health service does not pass them.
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

    /// Serves plain HTTP on the port with a tower service, such as an axum router: all of HTTP/1, and the HTTP/2 requests that are not
    /// gRPC. They have the port's TLS policy and a [`Context`](crate::Context) among their extensions. **They pass no layer of the
    /// server**, so the service has to check permissions itself.
    ///
    /// ```
    /// let page = tower::service_fn(|_: http::Request<tonic::body::Body>| async { Ok(http::Response::new("ok".to_owned())) });
    /// let builder = proconsul_rpc::Server::builder().http(page);
    /// ```
    pub fn http(mut self, service: impl Handler + 'static) -> Self {
        self.grpc.plain_http = Some(Arc::new(service));
        self
    }
}
