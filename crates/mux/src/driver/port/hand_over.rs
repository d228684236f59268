//! Connects a [`Port`](super::Port) to the shared accept loop. Each accepted connection is put into the queue of its protocol (route), from
//! which the application takes it.
use std::sync::Arc;

use proconsul_types::Stop;
use tokio::sync::{mpsc, watch};
#[cfg(feature = "tls")]
use tokio_rustls::rustls::ServerConfig;

#[cfg(feature = "tls")]
use super::PortTls;
use super::{Connection, Match, RouteTable, reached};
use crate::{
    Posture, Reason,
    driver::{
        Entry, ServingOwn, Settings, Stream,
        admission::{Admission, Admit},
        detect::Choice,
        rules::PortRules,
    },
};

#[derive(Debug)]
pub(super) struct HandOver {
    pub(super) settings: Settings,
    pub(super) table: RouteTable,
    /// One queue of accepted connections for each protocol registered on the port, indexed like `table.routes`.
    ///
    /// The senders are weak, so that the application's `Incoming` streams end when the port stops and drops the strong senders.
    pub(super) queues: Vec<mpsc::WeakSender<Connection>>,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<PortTls>,
    pub(super) requires_tls: bool,
    pub(super) admission: Admission,
    pub(super) stop: watch::Receiver<Stop>,
}

impl PortRules for HandOver {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn admission(&self) -> &impl Admit {
        &self.admission
    }

    fn posture(&self) -> Posture {
        Posture { native_tls: self.requires_tls, require_tls: self.requires_tls, ..Posture::default() }
    }

    fn by_first_bytes(&self, ahead: &[u8], on: Posture) -> Option<Choice> {
        self.table.by_first_bytes(ahead, on)
    }

    fn by_silence(&self) -> Option<Choice> {
        self.table.find(Match::Http1).map(Choice::Http1)
    }

    fn by_alpn(&self, agreed: Option<&str>) -> Option<Choice> {
        self.table.by_alpn(agreed?).map(Choice::Own)
    }

    #[cfg(feature = "tls")]
    fn tls_config(&self, _: proconsul_tls::Incoming) -> Option<Arc<ServerConfig>> {
        self.tls.as_ref()?.config(&self.table)
    }

    /// Queues the connection for the application, which accepts it from the `Incoming` of the protocol with index `route`.
    ///
    /// The future runs until the connection closes, so the connection keeps counting towards the port's connection limits, and a graceful
    /// shutdown waits for it.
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
}
