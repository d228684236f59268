//! One replication stream, at the dialling or the accepting end. It keeps reading while its writes are blocked. Consul does not, and two
//! ends that both stop reading would deadlock.
use std::{collections::BTreeSet, mem, pin::pin, sync::Arc, time::Duration};

use futures_util::{FutureExt, Stream, StreamExt, future::Fuse, future::FusedFuture};
use parking_lot::Mutex;
use proconsul_peering::{Ending, Exporter, Importer, Key, Kind, Receipt, Received, Session, entry};
use proconsul_proto::{
    pbpeering::Peering,
    pbpeerstream::{
        ReplicationMessage,
        replication_message::{Payload, Response, Terminated},
    },
};
use proconsul_services::{Waiter, connect};
use proconsul_state::WatchSet;
use prost::Message;
use tokio::{
    sync::mpsc,
    task::spawn_blocking,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tonic::Status;

use super::{
    Link, Peers,
    import::{Imported, Imports},
    in_words, now,
};
use crate::options;

/// Time between two looks at timeouts and leadership.
const TICK: Duration = Duration::from_secs(1);
/// Least time between two batches of exports, in which changes add up.
const EXPORT_PAUSE: Duration = Duration::from_millis(10);
/// Export and import of one peering each take at most one part in so many of a core.
pub(super) const CPU_SHARE: u32 = 4;
/// Part of a peering's budget that a new stream costs, as everything is exported again.
const OPENING_COST: Duration = Duration::from_millis(250);
/// Time that a peer has to take the last message of a stream, and again to close its end.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(5);

/// Notice that this cluster has deleted the peering.
pub(crate) const TERMINATED: ReplicationMessage =
    ReplicationMessage { payload: Some(Payload::Terminated(Terminated {})) };

/// Messages of the peer.
pub(crate) type Incoming = dyn Stream<Item = Result<ReplicationMessage, Status>> + Send + Unpin;

/// Reason for which a stream ends.
#[derive(Debug)]
pub(crate) enum End {
    /// This cluster has deleted the peering.
    Deleted,
    /// The peer has.
    Terminated,
    /// This server no longer leads.
    NotLeader,
    /// Nothing has failed, and the dialling side is to open another stream.
    Restart(&'static str),
    /// Either end or the network has failed.
    Broken(Status),
}

impl From<Status> for End {
    fn from(status: Status) -> Self {
        Self::Broken(status)
    }
}

impl From<Ending> for End {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::Terminated => Self::Terminated,
            Ending::Silent => Status::unknown("heartbeat timeout").into(),
            Ending::Violation(text) => Status::invalid_argument(text).into(),
        }
    }
}

/// Stream whose peer is authenticated.
pub(crate) struct Replication<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) link: &'a Link,
    pub(crate) peering: &'a Arc<Peering>,
    pub(crate) outgoing: &'a mpsc::Sender<ReplicationMessage>,
}

impl Replication<'_> {
    /// Replicates in both directions until the stream ends. It begins once the previous stream of the peering is over.
    pub(crate) async fn run(&self, incoming: &mut Incoming, interrupted: impl Future<Output = End>) -> End {
        let _turn = self.link.turn.lock().await;
        let peer = &self.peering.name;
        tracing::info!(peer, "a peering stream is open");
        self.link.budget.lock().charge(OPENING_COST, now().instant);
        let end = self.replicate(incoming, interrupted).await.unwrap_or_else(End::Broken);
        self.link.note(|progress| {
            progress.disconnect();
            if let End::Broken(status) = &end {
                progress.fail(&in_words(status));
            }
        });
        match &end {
            End::Broken(status) => tracing::warn!(peer, error = in_words(status), "a peering stream has broken"),
            reason => tracing::info!(peer, ?reason, "a peering stream has ended"),
        }
        end
    }

    async fn replicate(&self, incoming: &mut Incoming, interrupted: impl Future<Output = End>) -> Result<End, Status> {
        let Self { peers, link, peering, .. } = *self;
        let trust_domain = self.trust_domain()?;
        let ((to_import, resources), (done, imported)) = (mpsc::channel(1), mpsc::channel(1));
        let exporter =
            Exporter::new(Arc::clone(peering), peers.services.context.datacenter.clone(), trust_domain.clone());
        let pump = Pump {
            of: self,
            session: Session::new(peering, now().instant),
            exporter: Arc::new(Mutex::new(exporter)),
            waiter: peers
                .waiters
                .register(Exporter::watches())
                .ok_or_else(|| Status::unavailable("the server is busy"))?,
            to_import,
            retries: BTreeSet::new(),
            is_stale: false,
            next_export: Instant::now(),
        };
        let imports =
            Imports { peers, link, peering, importer: Arc::new(Mutex::new(Importer::new(trust_domain))), done };
        let (Err(end), ()) = tokio::join!(pump.run(incoming, imported, interrupted), imports.run(resources));
        match end {
            End::Deleted => drop(timeout(CLOSING_TIMEOUT, self.outgoing.send(TERMINATED)).await),
            // The entry would turn a peering that is being deleted into one that stays.
            End::Terminated if peers.active(peering).is_some() => {
                peers
                    .services
                    .apply(entry::terminate(peering.id.clone()))
                    .await
                    .map_err(|fault| options::unknown(&fault))?;
            }
            _ => {}
        }
        Ok(end)
    }

    fn trust_domain(&self) -> Result<Option<String>, Status> {
        let services = &self.peers.services;
        let read = || connect::trust_domain(&services.context.store.snapshot(), &mut WatchSet::off());
        (!services.features.connect_disabled)
            .then(read)
            .transpose()
            .map_err(|_| Status::unavailable("Connect CA is not yet initialized"))
    }
}

/// Waits for the peer to close its end. A stream that is reset earlier may lose its last message.
pub(crate) async fn drain(incoming: &mut Incoming) {
    let _late = timeout(CLOSING_TIMEOUT, async { while let Some(Ok(_)) = incoming.next().await {} }).await;
}

/// Resources of one export, and the time that it took.
type Batch = (Vec<(Key, Result<Vec<u8>, String>)>, Duration);

/// Half of a stream that moves messages between the peer and the session.
struct Pump<'a> {
    of: &'a Replication<'a>,
    session: Session,
    exporter: Arc<Mutex<Exporter>>,
    waiter: Waiter,
    to_import: mpsc::Sender<(Response, Receipt)>,
    /// Resources for the next export to send again.
    retries: BTreeSet<Key>,
    /// The exporter may have more.
    is_stale: bool,
    next_export: Instant,
}

impl Pump<'_> {
    async fn run(
        mut self,
        incoming: &mut Incoming,
        mut imported: mpsc::Receiver<Imported>,
        interrupted: impl Future<Output = End>,
    ) -> Result<std::convert::Infallible, End> {
        let Replication { link, outgoing, .. } = *self.of;
        let (mut interrupted, mut export) = (pin!(interrupted), pin!(Fuse::terminated()));
        let (mut ticks, mut next) = (interval(TICK), None);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if self.is_stale
                && export.is_terminated()
                && let Some(wanted) = self.session.wanted().cloned()
            {
                export.set(self.export(wanted).fuse());
            }
            next = next.or_else(|| self.session.poll_transmit(now()));
            *link.progress.lock() = Some(self.session.progress());
            tokio::select! {
                end = &mut interrupted => return Err(end),
                // A closed way out ends nothing: the reason is among the peer's messages.
                Ok(room) = outgoing.reserve(), if next.is_some() => room.send(next.take().unwrap_or_default()),
                message = async { link.paced().await; incoming.next().await }, if self.session.can_receive() => {
                    self.receive(message.ok_or_else(|| Status::unknown("stream ended unexpectedly"))??)?;
                }
                Some(imported) = imported.recv() => {
                    let (receipt, verdict) = imported?;
                    self.session.answer(receipt, verdict, now());
                }
                batch = &mut export => self.offer(batch?),
                () = self.waiter.changed() => self.on_change()?,
                _ = ticks.tick() => self.on_tick()?,
            }
        }
    }

    fn receive(&mut self, message: ReplicationMessage) -> Result<(), End> {
        self.of.link.budget.lock().charge_step(message.encoded_len(), now().instant);
        match self.session.receive(message, now())? {
            Received::Nothing => {}
            Received::Subscription => self.is_stale = true,
            Received::Resource(response, receipt) => {
                self.to_import.try_send((response, receipt)).map_err(|_| Status::internal("the import has stopped"))?;
            }
        }
        Ok(())
    }

    fn export(&mut self, wanted: BTreeSet<Kind>) -> impl Future<Output = Result<Batch, Status>> + use<> {
        let (exporter, store) = (Arc::clone(&self.exporter), Arc::clone(&self.of.peers.services.context.store));
        let (retries, due) = (mem::take(&mut self.retries), self.next_export);
        self.is_stale = false;
        let poll = move || {
            let (mut exporter, began) = (exporter.lock(), Instant::now());
            retries.iter().for_each(|key| exporter.forget(key));
            (exporter.poll(&store.snapshot(), &wanted), began.elapsed())
        };
        async move {
            sleep_until(due).await;
            spawn_blocking(poll).await.map_err(|_| Status::internal("an export has failed"))
        }
    }

    fn offer(&mut self, (resources, took): Batch) {
        self.next_export = Instant::now() + EXPORT_PAUSE.max(took * (CPU_SHARE - 1));
        self.is_stale |= !resources.is_empty();
        resources.into_iter().for_each(|(key, content)| self.session.offer(key, content, now().instant));
    }

    fn on_change(&mut self) -> Result<(), End> {
        self.is_stale = true;
        self.check_standing()
    }

    fn on_tick(&mut self) -> Result<(), End> {
        self.retries.append(&mut self.session.handle_timeout(now().instant)?);
        self.is_stale |= !self.retries.is_empty();
        self.check_standing()
    }

    /// Checks that this server may go on.
    fn check_standing(&self) -> Result<(), End> {
        if !self.of.peers.services.context.leadership.leads() {
            Err(End::NotLeader)
        } else if self.waiter.has_ended() {
            Err(End::Restart("the server stops, or has restored a snapshot"))
        } else {
            self.of.peers.active(self.of.peering).map(drop).ok_or(End::Deleted)
        }
    }
}
