//! The builder's methods for gRPC and plain HTTP.
use std::{fmt::Display, sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_grpc_server::Handler;
use tonic::{body::Body, server::NamedService};
use tower_layer::Layer;
use tower_service::Service;

use super::ServerBuilder;
use crate::{BoxError, GrpcRoutes, GrpcServerSettings};

impl ServerBuilder {
    /// Adds a gRPC service to the main listener, like tonic's `add_service`. It takes a server that tonic has generated, which may be
    /// wrapped in interceptors and layers. Any gRPC client can call it.
    ///
    /// ```
    /// let (_, generated_server) = tonic_health::server::health_reporter();
    /// let builder = proconsul_rpc::Server::builder().grpc(generated_server);
    /// ```
    pub fn grpc<S: Handler + NamedService + 'static>(mut self, service: S) -> Self {
        self.grpc.internal.push((S::NAME, Arc::new(service)));
        self
    }

    /// Sets a tower service, such as a proxy, that handles calls to unknown gRPC services on the main listener. Those calls pass through
    /// the layers.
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

    /// Serves tonic's `Routes` on the main listener, like tonic's `add_routes`.
    ///
    /// This replaces the [fallback](Self::grpc_fallback), and the built-in health and reflection services. Unless you set
    /// [`http`](Self::http), the routes also get plain HTTP requests.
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

    /// Disables the built-in gRPC reflection service. By default, every caller that the layers admit can use it.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().without_reflection();
    /// ```
    pub fn without_reflection(mut self) -> Self {
        self.grpc.lacks_reflection = true;
        self
    }

    /// Makes tonic's `Request::peer_certs` return `None`. Supporting that method costs an extra key exchange for each new client
    /// certificate. [`Context::certificate`](crate::Context::certificate) still returns the certificate.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().without_peer_certs();
    /// ```
    #[cfg(feature = "tls")]
    pub fn without_peer_certs(mut self) -> Self {
        self.grpc.lacks_peer_certs = true;
        self
    }

    /// Adds a gRPC service to the [external listener](Self::external_listener) only.
    ///
    /// ```
    /// let (_, generated_server) = tonic_health::server::health_reporter();
    /// let builder = proconsul_rpc::Server::builder().external_grpc(generated_server).external_listener("0.0.0.0:7001");
    /// ```
    pub fn external_grpc<S: Handler + NamedService + 'static>(mut self, service: S) -> Self {
        self.grpc.external.push((S::NAME, Arc::new(service)));
        self
    }

    /// Opens a second listener on `host:port`, for example for clients outside your cluster.
    ///
    /// It serves the services of [`external_grpc`](Self::external_grpc), with health and reflection, and none of the main listener's
    /// services.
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

    /// Adds a layer that sees gRPC calls as HTTP requests and responses, like tonic's `Server::layer`.
    ///
    /// Use it for tower-http's layers, `InterceptorLayer` or `GrpcWebLayer`. The first layer is the outermost one. All of them run inside
    /// the layers that you add with [`layer`](Self::layer).
    ///
    /// - The layer must preserve the request's extensions.
    /// - It also sees gRPC-Web calls and [plain HTTP](Self::http). A plain request always appears as HTTP/2 to the layer, because
    ///   `GrpcWebLayer` would reject it as HTTP/1.
    /// - The built-in health service and [public paths](Self::public_http) bypass it.
    /// - If it rewrites the path, the new path selects the service.
    /// - If it rejects a call and drops the request unread, the caller gets `NotRun`. If it has read the request, it could have forwarded
    ///   the call, so the caller gets `MayHaveRun`.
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

    /// Sets the keepalive, the flow-control windows and the limits of gRPC connections, on all listeners.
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

    /// Serves plain HTTP on the main listener with a tower service, such as an axum router. The server's TLS settings apply, and each
    /// request has a [`Context`](crate::Context) in its extensions.
    ///
    /// Requests pass through the server's [`layer`](Self::layer)s and [`grpc_layer`](Self::grpc_layer)s, where
    /// [`Context::method`](crate::Context::method) is their path. If a layer rejects a request, the response has the HTTP status that
    /// corresponds to the gRPC code, such as 403 for [`Denied`](crate::Denied) and 401 for `UNAUTHENTICATED`. Use
    /// [`public_http`](Self::public_http) for paths that need no token.
    ///
    /// If the service panics, the caller gets the status 500. If a response's body fails, panics or differs from its
    /// `Content-Length`, the caller gets an error while it reads. The service need not read a request's body.
    ///
    /// The service also gets gRPC and gRPC-Web calls to services that the server does not know.
    ///
    /// A browser's CORS preflight request has no token, so a layer that checks tokens would reject it. If the preflight is for a service
    /// that you have added with [`grpc`](Self::grpc), the server therefore sends it to `service` without running the layers, under the path
    /// `/package.Service/Method`, and returns only the CORS headers of the response. Every other preflight passes through the layers. So if
    /// browsers call a REST API or a gRPC-Web service inside `service`, add the CORS layer and then the token check, both with
    /// `grpc_layer`.
    ///
    /// If `service` is an `axum::Router`, metrics and spans include the matched route. Any other service, including a router that you have
    /// wrapped in another type, can report its route through [`HttpRoute`](crate::HttpRoute).
    ///
    /// ```
    /// let page = tower::service_fn(|_: http::Request<tonic::body::Body>| async { Ok(http::Response::new("ok".to_owned())) });
    /// let builder = proconsul_rpc::Server::builder().http(page);
    /// ```
    pub fn http(mut self, service: impl Handler + 'static) -> Self {
        self.grpc.plain_http = Some(crate::server::grpc::reporting_routes(service));
        self
    }

    /// Serves exactly these `paths` of plain HTTP with `service`, **bypassing the server's tower layers**, such as a token check.
    ///
    /// Use it for metrics and probes, whose callers have no token. The server's TLS settings still apply, and so does authorization by
    /// client certificate with a [`Guard`](crate::guard::Guard).
    ///
    /// A path must match exactly, and cannot have wildcards. The HTTP method and the query are ignored. Other paths go to
    /// [`http`](Self::http), even if `service` has routes for them. To serve public paths with several services, call this method once for
    /// each service.
    ///
    /// ```
    /// let probes = axum::Router::<()>::new().route("/ready", axum::routing::get(async || "yes"));
    /// let builder = proconsul_rpc::Server::builder().public_http(["/ready"], probes);
    /// ```
    pub fn public_http(mut self, paths: impl IntoIterator<Item: AsRef<str>>, service: impl Handler + 'static) -> Self {
        let service = crate::server::grpc::reporting_routes(service);
        self.grpc.public_http.extend(paths.into_iter().map(|path| (path.as_ref().to_owned(), Arc::clone(&service))));
        self
    }

    /// Sets the label `server.address` of the metric `http.server.request.duration`, which is absent by default.
    /// `proconsul-mesh` sets it to the name of the registered service.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().http_service_name("billing");
    /// ```
    pub fn http_service_name(mut self, name: impl Into<String>) -> Self {
        self.grpc.http_service_name = Some(name.into());
        self
    }

    /// Sets how long an idle HTTP/1 connection stays open, where `None` means no limit. Once a request begins, its headers must always
    /// arrive within 30 s.
    ///
    /// A request fails if it is sent just as the server closes the connection. So choose a longer time than the idle timeout of your
    /// callers' connection pools. The default is 65 minutes, because Envoy keeps an idle connection for an hour.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().http1_idle_timeout(std::time::Duration::from_secs(120));
    /// ```
    pub fn http1_idle_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.grpc.http1_idle_timeout = Some(timeout.into().unwrap_or(Duration::MAX));
        self
    }
}
