//! hyper's pools of connections. hyper finds a connection by a request's URL, so each instance has a hyper client of its own.
use std::{
    collections::{HashMap, HashSet},
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::{
    client::legacy::Client,
    rt::{TokioExecutor, TokioTimer},
};
use parking_lot::Mutex;

use super::bodies::AttemptBody;
use crate::{
    MeshStream,
    identity::ClientTls,
    lookup::{Endpoint, Routing},
    stream::dial,
};

/// Time for which an idle connection is kept. A request that crosses the server's close fails, and servers of 0.1.5 close after 30 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);

/// Most idle HTTP/1 connections to one instance.
const IDLE_CONNECTIONS_MAX: usize = 1024;

/// The connections to the instances of one service.
pub(crate) struct Pools {
    tls: Arc<ClientTls>,
    /// The clients by their instance, and by whether they speak HTTP/2.
    clients: Mutex<HashMap<(Endpoint, bool), Client<Connector, AttemptBody>>>,
}

impl Pools {
    pub(crate) fn new(tls: Arc<ClientTls>) -> Self {
        Self { tls, clients: Mutex::default() }
    }

    pub(super) fn of(&self, endpoint: &Endpoint, is_http2: bool) -> Client<Connector, AttemptBody> {
        let build = || {
            let mut builder = Client::builder(TokioExecutor::new());
            builder.timer(TokioTimer::new()).pool_timer(TokioTimer::new()).http2_only(is_http2);
            builder.pool_idle_timeout(IDLE_TIMEOUT).pool_max_idle_per_host(IDLE_CONNECTIONS_MAX);
            builder.build(Connector { tls: Arc::clone(&self.tls), endpoint: endpoint.clone(), is_http2 })
        };
        self.clients.lock().entry((endpoint.clone(), is_http2)).or_insert_with(build).clone()
    }

    /// Closes the connections to the instances that `routing` does not list, once their requests have finished.
    pub(crate) fn keep_only(&self, routing: &Routing) {
        let listed: HashSet<_> = routing.endpoints().collect();
        self.clients.lock().retain(|(endpoint, _), _| listed.contains(endpoint));
    }
}

/// Connects to one instance, whatever the URL is.
#[derive(Clone)]
pub(super) struct Connector {
    tls: Arc<ClientTls>,
    endpoint: Endpoint,
    is_http2: bool,
}

impl tower_service::Service<Uri> for Connector {
    type Response = MeshStream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<MeshStream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Self { tls, endpoint, is_http2 } = self.clone();
        Box::pin(async move { dial(&tls, endpoint, is_http2.then_some("h2")).await })
    }
}
