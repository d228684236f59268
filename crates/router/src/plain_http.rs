//! Sends plain HTTP requests, and makes raw connections, through a router, for `proconsul-mesh`. HTTP/2 uses the gRPC transport, and the
//! caller supplies the HTTP/1 transport.
mod body; // a response's body, whose end finishes the attempt

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response, Version};
use tonic::{Status, body::Body};

use self::body::BodySource;
pub use self::body::HttpBody;
use crate::{
    Cause, Outgoing, Peer, Router, SendError, SendOptions,
    http2::{
        settings::Http2Settings,
        timeouts::ResponseTimer,
        transport::{GrpcRequest, change_response},
    },
    liveness::now,
    pool::AttemptCallbacks,
    request::{Content, Purpose, RpcRequest, Target},
    router::{Attempt, Connector, Exchange, MethodName, OpenCall, RoutedCall},
};

/// The body of a response over HTTP/1.
pub type Http1Body = Pin<Box<dyn http_body::Body<Data = Bytes, Error = Status> + Send + Sync>>;

/// Pools of HTTP/1 connections.
pub trait Http1Transport: Send + Sync {
    /// Takes an idle connection, if there is one.
    fn idle(&self, server: &Peer) -> Option<Box<dyn Http1Connection>>;

    /// Waits for a new connection, or for one that becomes idle first.
    fn dial<'a>(&'a self, server: &'a Peer) -> BoxFuture<'a, Result<Box<dyn Http1Connection>, Cause>>;
}

/// An HTTP/1 connection that is ready for a request. The implementation returns the connection to its pool when the request is done.
pub trait Http1Connection: Send {
    /// Sends a request once, and returns the head of the response.
    fn send(self: Box<Self>, request: Request<Body>) -> BoxFuture<'static, Result<Response<Http1Body>, Cause>>;
}

/// Sends HTTP requests to the servers of a router. A request is retried only if no server has processed it.
pub struct HttpChannel {
    router: Router,
    datacenter: Arc<str>,
    http1: Arc<dyn Http1Transport>,
    http2: Arc<Http2Settings>,
    http1_connector: Connector,
    http2_connector: Connector,
}

impl HttpChannel {
    /// Creates a channel over a router whose servers speak only HTTP. The router then probes its servers by dialling them, instead of
    /// sending RPC pings.
    pub fn new(router: Router, http1: Arc<dyn Http1Transport>, http2: Http2Settings) -> Self {
        router.0.probes_by_dialling.store(true, Relaxed);
        let datacenter = Arc::clone(router.0.directory.lock().own_datacenter());
        let (transport, http2) = (Arc::clone(&http1), Arc::new(http2));
        let http1_connector = Connector::http1(&router.0, move |server| {
            let transport = Arc::clone(&transport);
            Box::pin(async move {
                // Make sure that the pool has a connection to the server: dial only if there is no idle one. Either connection is dropped
                // at once, which returns it to the pool.
                if transport.idle(&server).is_none() {
                    transport.dial(&server).await?;
                }
                Ok(())
            })
        });
        let http2_connector = Connector::http2(&router.0, Arc::clone(&http2));
        Self { router, datacenter, http1, http2, http1_connector, http2_connector }
    }

    /// Sends a request over HTTP/1 or HTTP/2, according to the request's version.
    ///
    /// `timeout` applies separately to three phases: the wait for a server, of which the caller has already spent `waited`; any stall of
    /// the upload; and the wait for the response, counted from the end of the request.
    ///
    /// # Errors
    /// No server has responded.
    pub async fn send(
        &self,
        request: Request<Body>,
        timeout: Option<Duration>,
        waited: Duration,
    ) -> Result<Response<HttpBody>, SendError> {
        let exchange = HttpCall { channel: self, request: GrpcRequest::plain_http(request, timeout) };
        let request = RpcRequest {
            content: Content::Http(&exchange.request.parts),
            purpose: Purpose::ProxiedRequest,
            send_within: timeout.map(|timeout| timeout.saturating_sub(waited)),
            ..self.request(Outgoing::default())
        };
        let is_http2 = exchange.request.parts.version == Version::HTTP_2;
        let connector = if is_http2 { &self.http2_connector } else { &self.http1_connector };
        let router = &*self.router.0;
        let call = RoutedCall::new(router, &router.policy, &request, Some(connector));
        let result = call.run(&exchange).await;
        exchange.request.body.settle();
        result
    }

    /// Connects to one of the router's servers with `dial`, for any protocol.
    ///
    /// Dials are hedged: if a dial is overdue, it continues while the next server is dialled too, and the first dial that succeeds wins.
    ///
    /// # Errors
    /// No dial has succeeded within `limit`.
    pub async fn connect<T: Send, F: Future<Output = Result<T, Cause>> + Send>(
        &self,
        limit: Duration,
        dial: impl Fn(Arc<Peer>) -> F + Sync,
    ) -> Result<T, SendError> {
        // `waits: true` treats the dial like a blocking query. So its duration is not recorded as the server's latency, and it is retried
        // without a limit on the number of attempts.
        let call = Outgoing { repeatable: true, waits: true, ..Outgoing::default() };
        let request =
            RpcRequest { purpose: Purpose::ProxiedConnection, send_within: Some(limit), ..self.request(call) };
        RoutedCall::new(&self.router.0, &self.router.0.policy, &request, None).run(&BareDial(dial)).await
    }

    fn request<'a>(&'a self, call: Outgoing<'a>) -> RpcRequest<'a> {
        RpcRequest::new(Target::Datacenter(&self.datacenter), call, SendOptions::default())
    }
}

struct BareDial<D>(D);

impl<T: Send, F, D> Exchange for BareDial<D>
where
    D: Fn(Arc<Peer>) -> F + Sync,
    F: Future<Output = Result<T, Cause>> + Send,
{
    type Output = T;

    async fn run(&self, attempt: &Attempt<'_>) -> Result<T, Cause> {
        attempt.may_dial()?;
        attempt.connecting(now())?;
        let connection = (self.0)(Arc::clone(attempt.server())).await?;
        attempt.sending(None)?;
        Ok(connection)
    }
}

struct HttpCall<'a> {
    channel: &'a HttpChannel,
    request: GrpcRequest,
}

impl HttpCall<'_> {
    async fn over_http1(&self, attempt: &Attempt<'_>) -> Result<Response<BodySource>, Cause> {
        let Self { channel, request } = self;
        let head = request.changed_head(attempt)?.map_or_else(|| request.parts.clone(), |changed| *changed);
        let connection = match channel.http1.idle(attempt.server()) {
            Some(connection) => connection,
            None => {
                attempt.may_dial()?;
                attempt.connecting(now())?;
                channel.http1.dial(attempt.server()).await?
            }
        };
        attempt.sending(None)?;
        let mut timer = ResponseTimer::start(request.response_timeout, attempt.route());
        let body = request.body.attempt().timed_by(timer.as_deref());
        // An HTTP/2 server can refuse a stream unprocessed, which allows a retry. HTTP/1 has no such signal, so a long upload need not be
        // buffered for a retry. `server_reads` lowers the limit of that buffer.
        body.server_reads();
        let sending = connection.send(Request::from_parts(head, Body::new(body)));
        let mut response =
            ResponseTimer::head(&mut timer, sending).await?.map_err(|cause| request.blame_body(cause))?;
        change_response(attempt, response.headers_mut());
        Ok(response.map(|body| BodySource::Http1(body, timer)))
    }
}

impl Exchange for HttpCall<'_> {
    type Output = Response<HttpBody>;

    fn can_send_again(&self) -> bool {
        self.request.body.is_whole()
    }

    fn follow(&self, response: &mut Self::Output, attempt: &Attempt<'_>) -> bool {
        response.body_mut().report_to(OpenCall::new(&self.channel.router.0, attempt, MethodName::Grpc(None)));
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let Self { channel: HttpChannel { router, http2, .. }, request } = self;
        let response = if request.parts.version == Version::HTTP_2 {
            let connections = router.0.grpc.connections(attempt.server(), &router.0, http2);
            request.attempt(&connections, attempt).await?.map(BodySource::Http2)
        } else {
            self.over_http1(attempt).await?
        };
        Ok(HttpBody::wrap(response, &request.parts.method))
    }
}
