//! Defines `Surface`, the set of gRPC services that one kind of listener offers, and routes each request to its
//! service.
use std::{collections::HashSet, fmt, net::SocketAddr, sync::Arc, time::Duration};

use foldhash::HashMap;
use http::{Request, Response, request::Parts};
use metrics::Counter;
use proconsul_layers::{
    RequestLimits, RequestRates, SlowCalls,
    internal::{MetricsByMethod, RequestMemory, RpcType, Stack, Standby, Trace, TraceLayer, stack},
};
use proconsul_types::{CallInfo, GrpcListener, GrpcRow, internal::metric};
use tokio::{sync::watch, time::Instant};
use tonic::{Status, body::Body, server::NamedService};
use tower_layer::Layer;
use tower_service::Service;

use crate::{
    BUILTIN_METHODS, GrpcServerSettings, Handler, MethodFilter, Peer,
    answer::{Answer, Refusal},
    application::{Application, IsInline},
    call::GrpcCall,
    dispatch::Dispatch,
    driver::read_in_task,
    go_status::{malformed_method, unknown_method, unknown_service},
    mark::Mark,
    measured::Measured,
    message_buffer::BufferedBody,
    own_task::TaskTicket,
    plain_http::with_http_status,
    request_headers,
    traced::{self, ReturnHops},
    whole_service,
};

/// The maximum size of a request message on Consul's server RPC port, in bytes. This is grpc-go's default.
pub const INTERNAL_MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The maximum size of a request message on Consul's external gRPC ports, in bytes. This is Consul's limit.
pub const EXTERNAL_MESSAGE_BYTES_MAX: usize = 50 * 1024 * 1024;

/// The maximum number of concurrent calls of one connection on Consul's external gRPC ports. This is Consul's limit.
pub const EXTERNAL_STREAMS_MAX: u32 = 2048;
/// The maximum number of concurrent calls of one connection on any listener other than the external gRPC ports.
///
/// Consul has no limit there. This one is high because an agent has a subscription for each service that it watches,
/// all on one connection.
pub const INTERNAL_STREAMS_MAX: u32 = 65_536;

/// The services that one kind of listener offers, and the layers in front of them.
pub struct Surface {
    listener: GrpcListener,
    /// The method table. The layers identify a method by the index of its row here.
    rows: Vec<&'static GrpcRow>,
    /// The registered methods by their paths. An entry that stands for all methods of a service (see
    /// [`whole_service`](crate::whole_service)) is stored under the service's name.
    methods: HashMap<&'static str, Method>,
    services: HashSet<&'static str>,
    /// Serves the requests that are not gRPC.
    plain_http: Option<Method>,
    /// Serves the calls of unknown services.
    unknown: Option<Method>,
    /// The state that only an application's server has. It is `None` on Consul's ports.
    server: Option<ApplicationServer>,
    pub(crate) settings: Arc<GrpcServerSettings>,
    stack: Layers,
    pub(crate) counts: Counts,
}

/// The memory limit, task tracking and metrics of a general-purpose gRPC server, which Consul's own ports lack. See [`Application`].
struct ApplicationServer {
    memory: Arc<RequestMemory>,
    is_inline: Option<IsInline>,
    tasks: watch::Sender<()>,
    standby: Standby,
    metrics: Arc<MetricsByMethod>,
}

/// The stack of tower layers through which a call passes, with the dispatch to its handler innermost.
pub(crate) type Layers = ReturnHops<Trace<Stack<Dispatch>>>;

/// Registered method.
struct Method {
    row: &'static GrpcRow,
    index: u16,
    handler: Arc<dyn Handler>,
}

/// The counters and gauges of one kind of listener's requests, connections and streams, under Consul's metric names.
pub(crate) struct Counts {
    pub(crate) requests: Counter,
    pub(crate) connections: Counter,
    pub(crate) streams: Counter,
    pub(crate) connections_now: metrics::Gauge,
    pub(crate) streams_now: metrics::Gauge,
}

impl Counts {
    fn new(listener: GrpcListener) -> Self {
        let server_type = listener.as_str();
        Self {
            requests: metrics::counter!(metric::GRPC_SERVER_REQUEST_COUNT.name, "server_type" => server_type),
            connections: metrics::counter!(metric::GRPC_SERVER_CONNECTION_COUNT.name, "server_type" => server_type),
            streams: metrics::counter!(metric::GRPC_SERVER_STREAM_COUNT.name, "server_type" => server_type),
            connections_now: metrics::gauge!(metric::GRPC_SERVER_CONNECTIONS.name, "server_type" => server_type),
            streams_now: metrics::gauge!(metric::GRPC_SERVER_STREAMS.name, "server_type" => server_type),
        }
    }
}

impl Surface {
    /// Creates an empty set of gRPC services for `listener`. Consul's services, health and reflection can then be registered in it.
    ///
    /// The slowest calls are recorded in `slow`, and calls count against the rate limits in `limits`.
    #[cfg(feature = "consul-methods")]
    pub fn new(listener: GrpcListener, slow: Arc<SlowCalls>, limits: Arc<RequestLimits>) -> Self {
        Self::with_methods(proconsul_proto::methods::all().chain(&BUILTIN_METHODS), listener, slow, limits)
    }

    /// Creates an empty set of gRPC services for `listener`. `rows` describes the methods that can then be registered in it.
    ///
    /// The slowest calls are recorded in `slow`, and calls count against the rate limits in `limits`. For Consul's own
    /// table, the feature `consul-methods` adds `Surface::new`.
    pub fn with_methods(
        rows: impl IntoIterator<Item = &'static GrpcRow>,
        listener: GrpcListener,
        slow: Arc<SlowCalls>,
        limits: Arc<RequestLimits>,
    ) -> Self {
        Self::traced_by(TraceLayer::new(RpcType::Grpc), rows.into_iter().collect(), listener, slow, limits)
    }

    fn traced_by(
        trace: TraceLayer,
        rows: Vec<&'static GrpcRow>,
        listener: GrpcListener,
        slow: Arc<SlowCalls>,
        limits: Arc<RequestLimits>,
    ) -> Self {
        Self {
            listener,
            methods: HashMap::default(),
            services: HashSet::new(),
            plain_http: None,
            unknown: None,
            server: None,
            settings: Arc::new(GrpcServerSettings::of_consul(listener)),
            stack: ReturnHops(trace.layer(stack(Dispatch, rows.len(), RpcType::Grpc, slow, limits))),
            rows,
            counts: Counts::new(listener),
        }
    }

    /// Creates an empty set of gRPC services for `listener`. `rows` describes the methods that can then be registered in it.
    ///
    /// It has no rate limits, and keeps its list of slow calls to itself. Use [`with_methods`](Self::with_methods) to
    /// supply either.
    pub fn without_rate_limits(rows: impl IntoIterator<Item = &'static GrpcRow>, listener: GrpcListener) -> Self {
        Self::with_methods(rows, listener, Arc::default(), no_rate_limits())
    }

    /// Returns the server-wide limit on the memory of buffered requests, or `None` on Consul's own ports, which have no such limit.
    pub(crate) fn memory(&self) -> Option<&Arc<RequestMemory>> {
        self.server.as_ref().map(|server| &server.memory)
    }

    /// Returns the kind of listener whose connections these services are for.
    pub fn listener(&self) -> GrpcListener {
        self.listener
    }

    /// Returns the largest message that a client may send, in bytes.
    pub fn message_bytes_max(&self) -> usize {
        self.settings.message_bytes_max.unwrap_or(match self.listener {
            GrpcListener::External => EXTERNAL_MESSAGE_BYTES_MAX,
            GrpcListener::Internal | GrpcListener::RaftForwarding => INTERNAL_MESSAGE_BYTES_MAX,
        })
    }

    /// Returns the number of concurrent calls that one connection may have.
    pub fn streams_max(&self) -> u32 {
        self.settings.streams_max()
    }

    /// Returns the time within which a client has to answer a keepalive ping.
    pub fn keepalive_timeout(&self) -> Duration {
        self.settings.keepalive_timeout
    }

    /// Registers a gRPC service. A method is served only if it is in the method table that `self` was created with.
    ///
    /// # Panics
    /// That table has no method of the service, or one of the service's methods is not allowed on this kind of listener.
    #[must_use]
    pub fn with<S: Handler + NamedService + 'static>(self, service: S) -> Self {
        self.with_named(S::NAME, Arc::new(service))
    }

    /// Registers a gRPC service under `name`. Use it instead of [`with`](Self::with) if the name is known only at run time.
    ///
    /// # Panics
    /// As [`with`](Self::with).
    #[must_use]
    pub fn with_named(mut self, name: &'static str, handler: Arc<dyn Handler>) -> Self {
        let mut known = false;
        for (index, row) in self.rows.iter().enumerate().filter(|(_, row)| row.row.service() == name) {
            assert!(row.is_on(self.listener), "{} is not for the {} surface", row.row.name, self.listener.as_str());
            let index = u16::try_from(index).unwrap_or(u16::MAX);
            self.methods.insert(row.path, Method { row, index, handler: Arc::clone(&handler) });
            known = true;
        }
        assert!(known, "{name} has no row in the method table");
        self.services.insert(name);
        self
    }

    /// Returns the registered methods, sorted by path.
    pub fn served(&self) -> Vec<&'static GrpcRow> {
        let mut served: Vec<_> = self.methods.values().map(|method| method.row).collect();
        served.sort_by_key(|row| row.path);
        served
    }

    /// Returns the full names of the services, sorted.
    pub fn services(&self) -> Vec<&'static str> {
        let mut services: Vec<_> = self.services.iter().copied().collect();
        services.sort();
        services
    }

    /// Finds the method of a path.
    ///
    /// # Errors
    /// The path is malformed, or names an unknown service or method. The status has grpc-go's message.
    fn find(&self, path: &str) -> Result<&Method, Status> {
        if let Some(method) = self.methods.get(path) {
            return Ok(method);
        }
        let Some((service, name)) = request_headers::split_path(path) else { return Err(malformed_method(path)) };
        if let Some(method) = self.methods.get(service).filter(|_| !service.starts_with('/')) {
            return Ok(method);
        }
        if !self.services.contains(service) {
            return Err(unknown_service(service));
        }
        // grpc-go also accepts a path without its leading slash, so compare the service and the method separately.
        let whole = self.methods.iter().find(|(path, _)| request_headers::split_path(path) == Some((service, name)));
        whole.map(|(_, method)| method).ok_or_else(|| unknown_method(service, name))
    }

    /// Returns true for a request that goes to the service for plain HTTP.
    pub(crate) fn is_plain_http(&self, head: &Parts) -> bool {
        self.plain_http.is_some() && !self.is_call(head)
    }

    /// Returns the response for a call that the [layers](Self::layers) have refused. A plain HTTP request gets an HTTP
    /// error status in addition to the gRPC status.
    pub(crate) fn response_for(&self, row: &GrpcRow, Refusal(response): Refusal) -> Response<Body> {
        let is_plain_http = self.plain_http.as_ref().is_some_and(|method| std::ptr::eq(method.row, row));
        if is_plain_http { with_http_status(*response) } else { *response }
    }

    /// Returns true for a browser's CORS preflight of a gRPC-Web call, to which a layer of the service responds.
    fn is_preflight(&self, head: &Parts) -> bool {
        head.method == http::Method::OPTIONS
            && self.settings.rules.serves_grpc_web
            && (self.find(head.uri.path()).is_ok() || request_headers::announces_grpc_web(&head.headers))
    }

    /// Returns true if the streams of a method end as soon as a graceful stop begins.
    pub(crate) fn ends_at_a_stop(&self, row: &GrpcRow) -> bool {
        self.settings.rules.stop_ends_streams || is_builtin(row.row.service())
    }

    /// Finds the method of a request, and reads its timeout. On failure it returns the response to send.
    fn route(
        &self,
        head: &Parts,
        filter: &dyn MethodFilter,
    ) -> Result<(&Method, Option<Duration>), Box<Response<Body>>> {
        if let Some(method) = self.plain_http.as_ref().filter(|_| self.is_plain_http(head)) {
            return Ok((method, None));
        }
        let refused = |response| Box::new(Mark::NotRun.on(response));
        let timeout = if self.is_preflight(head) { Ok(None) } else { request_headers::read(head, self.settings.rules) };
        let timeout = timeout.map_err(|invalid| refused(invalid.into_response()))?;
        let method = self.find(head.uri.path()).or_else(|status| self.unknown.as_ref().ok_or(status));
        let method = method.and_then(|method| filter.check(method.row).map(|()| method));
        Ok((method.map_err(|status| refused(status.into_http()))?, timeout))
    }

    /// Starts the metrics of a call on an application's server. Plain HTTP requests and CORS preflights are not
    /// measured here.
    pub(crate) fn measure(&self, head: &Parts, body: &mut Body) -> Measured {
        match &self.server {
            Some(server) if head.method == http::Method::POST && !self.is_plain_http(head) => {
                Measured::begin(&server.metrics, &head.uri, body)
            }
            _ => Measured::default(),
        }
    }

    /// Routes a request, and turns it into the call that the layers take.
    ///
    /// # Errors
    /// The headers are invalid, there is no such method, or `filter` refuses it. The error is the response to send.
    pub(crate) fn begin(
        &self,
        parts: Parts,
        body: Body,
        peer: SocketAddr,
        filter: &dyn MethodFilter,
    ) -> Result<GrpcCall, Box<Response<Body>>> {
        self.counts.requests.increment(1);
        let received = Instant::now().into_std();
        let (method, timeout) = self.route(&parts, filter)?;
        let deadline = timeout.and_then(|timeout| received.checked_add(timeout));
        let mut request = Box::new(Request::from_parts(parts, body));
        request.extensions_mut().insert(Peer { address: peer, deadline });
        filter.annotate(request.extensions_mut());
        let info = CallInfo { method: &method.row.row, method_index: method.index, peer, received, deadline };
        let trace = traced::caller(request.headers());
        let own_task = self.server.as_ref().filter(|server| {
            let name = || request_headers::split_path(request.uri().path()).map_or("", |(_, name)| name);
            !server.is_inline.as_ref().is_some_and(|is_inline| is_inline(method.row.row.service(), name()))
        });
        Ok(GrpcCall {
            own_task: own_task
                .map(|server| TaskTicket { running: server.tasks.subscribe(), standby: server.standby.clone() }),
            info,
            row: method.row,
            request,
            handler: Arc::clone(&method.handler),
            rules: self.settings.rules,
            trace,
        })
    }

    /// Returns a clone of the layer stack. A connection keeps its clone, so that the stack is not cloned for each call.
    pub(crate) fn layers(&self) -> Layers {
        self.stack.clone()
    }
}

/// The methods of a [`Surface`] for proconsul's own servers.
pub trait SurfaceExt {
    /// Creates the set of gRPC services of a general-purpose server from `application`. `rules.rs` lists how such a server differs from
    /// Consul's own ports.
    fn for_application(listener: GrpcListener, application: Application) -> Self;

    /// Returns true for a request that belongs to the gRPC services, and not to plain HTTP.
    fn is_call(&self, head: &Parts) -> bool;

    /// Serves a unary call from within this process, without a connection. It passes the same checks and layers as a
    /// call from the network.
    fn call_locally(
        &self,
        request: Request<Body>,
        peer: SocketAddr,
        filter: impl MethodFilter,
    ) -> impl Future<Output = Response<Body>> + Send;

    /// Serves a [call](Self::is_call) that has come over HTTP/1. It passes the same checks, limits and layers as a call over HTTP/2.
    fn call_over_http1(
        &self,
        head: Parts,
        body: Body,
        peer: SocketAddr,
        filter: &dyn MethodFilter,
    ) -> impl Future<Output = Response<Body>> + Send;
}

impl SurfaceExt for Surface {
    fn for_application(listener: GrpcListener, application: Application) -> Self {
        let Application { services, unknown, plain_http, settings, memory, is_inline, tasks } = application;
        let first_rows = [whole_service("http"), whole_service("unknown")];
        let method = |index: u16, handler| Method { row: first_rows[usize::from(index)], index, handler };
        let own_rows = services.iter().filter(|(name, _)| !is_builtin(name)).map(|(name, _)| whole_service(name));
        let rows = first_rows.into_iter().chain(own_rows).chain(&BUILTIN_METHODS).collect();
        let surface = Self {
            plain_http: plain_http.map(|handler| method(0, handler)),
            unknown: unknown.map(|handler| method(1, handler)),
            settings: Arc::new(settings.on(listener).within_memory(memory.bytes_max())),
            server: Some(ApplicationServer {
                memory,
                is_inline,
                tasks,
                standby: Standby::default(),
                metrics: Arc::new(MetricsByMethod::of_server()),
            }),
            // Turn off the spans of the tracing middleware. The connection creates each call's span instead (in `Measured`), because it
            // sees the call's final status.
            ..Self::traced_by(TraceLayer::without_spans(), rows, listener, Arc::default(), no_rate_limits())
        };
        services.into_iter().fold(surface, |surface, (name, handler)| surface.with_named(name, handler))
    }

    fn is_call(&self, head: &Parts) -> bool {
        request_headers::is_for_grpc(head) || self.is_preflight(head)
    }

    async fn call_locally(
        &self,
        request: Request<Body>,
        peer: SocketAddr,
        filter: impl MethodFilter,
    ) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let call = match self.begin(parts, body, peer, &filter) {
            Ok(call) => call,
            Err(response) => return *response,
        };
        match self.layers().call(call).await {
            Ok(answer) => answer.response,
            Err(refusal) => *refusal.0,
        }
    }

    async fn call_over_http1(
        &self,
        head: Parts,
        body: Body,
        peer: SocketAddr,
        filter: &dyn MethodFilter,
    ) -> Response<Body> {
        let mut body = match self.memory() {
            Some(memory) => BufferedBody::wrap(read_in_task(body, memory), &head, self, &Arc::default()),
            // Consul's ports have no calls over HTTP/1.
            None => body,
        };
        let mut measured = self.measure(&head, &mut body);
        let (mut response, end) = match self.begin(head, body, peer, filter) {
            Ok(mut call) => {
                measured.begin_span(&mut call);
                self.layers().call(call).await.map_or_else(|refusal| (*refusal.0, None), Answer::into_parts)
            }
            Err(response) => (*response, None),
        };
        measured.head(&response);
        measured.end(None);
        if let Some(end) = end {
            end.finish(None);
        }
        Mark::write(None, response.headers_mut());
        response
    }
}

fn no_rate_limits() -> Arc<RequestLimits> {
    Arc::new(RequestLimits::new(RequestRates::default(), || true))
}

fn is_builtin(service: &str) -> bool {
    BUILTIN_METHODS.iter().any(|row| row.row.service() == service)
}

impl fmt::Debug for Surface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Surface").field("listener", &self.listener).field("services", &self.services()).finish()
    }
}

#[cfg(test)]
mod tests;
