//! The handler of a [`Port`](super::Port): it passes each connection to its route's queue.
use std::{future::ready, sync::Arc};

use proconsul_types::Stop;
use tokio::sync::{mpsc, watch};
#[cfg(feature = "tls")]
use tokio_rustls::rustls::ServerConfig;

use super::{Connection, Match, RouteTable, reached};
use crate::{
    Reason, Route,
    driver::{Accepted, Admission, Application, Entry, Serve, ServingOwn, Stream},
};

#[derive(Debug)]
pub(super) struct HandOver {
    pub(super) table: RouteTable,
    /// By route. They are weak, so that a route's stream ends when the port stops.
    pub(super) queues: Vec<mpsc::WeakSender<Connection>>,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<Arc<ServerConfig>>,
    pub(super) requires_tls: bool,
    pub(super) admission: Admission,
    pub(super) stop: watch::Receiver<Stop>,
}

#[cfg(feature = "tls")]
impl HandOver {
    pub(super) fn offering_alpn_names(mut self) -> Self {
        if let Some(config) = &mut self.tls {
            Arc::make_mut(config).alpn_protocols.extend(self.table.alpn_names().map(Vec::from));
        }
        self
    }
}

impl Serve for HandOver {
    fn serves(&self, _: Route) -> bool {
        false
    }

    async fn serve(&self, _: Accepted) -> Reason {
        Reason::NotServed
    }

    /// Lasts as long as the connection, which so counts towards the limits and delays a graceful stop.
    fn serve_own(&self, route: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        let name = &self.table.routes[route].0;
        tracing::debug!(peer = %entry.peer(), route = name, tls = io.is_tls(), "connection routed");
        entry.note(format!("route {name}"));
        let (connection, flusher) = Connection::accepted(io, entry.peer(), self.stop.clone());
        let served = async move {
            let Some(queue) = self.queues[route].upgrade() else { return Reason::Stopped };
            if queue.send(connection).await.is_err() {
                return Reason::NotServed;
            }
            drop(queue);
            flusher.run().await
        };
        Box::pin(async move {
            tokio::select! {
                reason = served => reason,
                () = reached(self.stop.clone(), Stop::Now) => Reason::Stopped,
            }
        })
    }

    fn application(&self) -> Option<&dyn Application> {
        Some(self)
    }
}

impl Application for HandOver {
    fn requires_tls(&self) -> bool {
        self.requires_tls
    }

    #[cfg(feature = "tls")]
    fn tls_config(&self, _: proconsul_tls::Incoming) -> Option<Arc<ServerConfig>> {
        self.tls.clone()
    }

    fn routes(&self) -> Option<&RouteTable> {
        Some(&self.table)
    }

    fn admission(&self) -> &Admission {
        &self.admission
    }

    fn serves_plain_http(&self) -> bool {
        self.table.find(Match::Http1).is_some()
    }

    fn serve_http1(&self, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        match self.table.find(Match::Http1) {
            Some(route) => self.serve_own(route, io, entry),
            None => Box::pin(ready(Reason::NotServed)),
        }
    }
}
