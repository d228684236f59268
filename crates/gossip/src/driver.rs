//! Runs a gossip member on real sockets. It drives the I/O-free Serf state machine with UDP packets, TCP streams and tokio's timers.
mod commands; // the methods of `Pool`
mod resolve; // parsing and resolving join addresses
pub(crate) mod servers; // the cached list of Consul's servers, and the samples for their metrics
mod snapshot_file; // the snapshot file
mod sockets; // UDP and TCP on one port
mod staggered; // attempts that overlap when one is slow
mod streams; // inbound and outbound TCP streams
mod transport; // custom transports, such as gateways

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_mux::internal::listen;
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{interval, sleep_until},
};

use self::{
    commands::QueryCollector, servers::CachedServers, snapshot_file::SnapshotFile, sockets::Sockets, streams::Streams,
};
pub use self::{
    commands::{JoinError, QueryAnswers},
    streams::{STREAM_BYTES_TOTAL_MAX, STREAMS_MAX, STREAMS_PER_PEER_MAX},
    transport::{Connecting, MemberStream, Transport},
};
use crate::{
    Event, KeySummary, QueryId, Serf, SerfConfig, StreamId, TagsTooLong, Transmit, Trouble, internal::Measurement,
};

/// The maximum number of events that are queued for the application. Further events are dropped with a warning, so reconcile with
/// [`Pool::members`] periodically.
pub const EVENTS_QUEUED_MAX: usize = 4096;

/// The maximum number of histogram samples that are queued for `PoolInternals::take_samples`. Further samples are dropped.
const SAMPLES_MAX: usize = 256;

/// The maximum number of packets that are received in a row before the member sends again, so that receiving cannot starve sending.
const PACKETS_AT_ONCE: usize = 64;

/// Interval at which refused packets, streams and members are logged, one line for each cause with its count.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The size of the buffer for receiving one UDP packet, in bytes. It fits the largest possible packet.
const PACKET_BYTES: usize = 65_536;

/// Sockets and files of a member.
#[derive(Clone, Debug)]
pub struct PoolOptions {
    /// Address for UDP and TCP; port 0: the operating system chooses. An unspecified address listens on IPv4 and IPv6.
    pub bind: SocketAddr,
    /// Address at which other members reach this one. `None` means the address in `bind`, which then must not be unspecified.
    pub advertise: Option<IpAddr>,
    /// File that records the live members, so that this member can rejoin them after a restart. With `None`, nothing is
    /// recorded.
    pub snapshot: Option<PathBuf>,
    /// Rejoin the members in the snapshot file even if this member left the pool before its restart.
    pub rejoin_after_leave: bool,
    /// Name of the pool in logs, such as `lan`. Unlike memberlist's `Label`, it is not sent and does not keep pools
    /// apart.
    pub label: &'static str,
}

/// Reason why a member does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PoolError {
    /// The member's port cannot be bound.
    #[error("cannot listen on {address} for gossip")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// Error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The member would advertise an unspecified address, at which no other member can reach it.
    #[error("cannot advertise {0} for gossip: set `advertise` to the address at which other members reach this one")]
    UnspecifiedAddress(IpAddr),
    /// The member's tags are too long.
    #[error(transparent)]
    Tags(#[from] TagsTooLong),
}

/// A running member of a pool. Clones refer to the same member. It stops, without announcing a leave, when
/// [`shut_down`](Self::shut_down) is called or the last clone is dropped.
#[derive(Clone)]
pub struct Pool(Arc<ShutdownGuard>);

/// Shuts the member down when it is dropped. The clones of a [`Pool`] share one, and the member's background task holds another.
struct ShutdownGuard {
    shared: Arc<PoolShared>,
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.shared.shut_down();
    }
}

/// State that the tasks of a member share. Locks are held for short computations only.
struct PoolShared {
    serf: Mutex<Serf>,
    servers: Mutex<Option<CachedServers>>,
    /// The commands that wait for their results, or `None` once the member is shut down.
    waiting: Mutex<Option<PendingCommands>>,
    sockets: Sockets,
    /// Address that others reach the member at.
    address: SocketAddr,
    label: &'static str,
    /// Wakes the member's background task when a command or a stream has queued something to send.
    wake: Notify,
    counters: Counters,
    samples: Mutex<Vec<(Measurement, Duration)>>,
    streams: Streams,
    /// Custom transport for members that the sockets cannot reach.
    transport: Option<Arc<dyn Transport>>,
    stop: watch::Sender<bool>,
}

impl PoolShared {
    /// Signals the member's tasks to end, frees its port, and fails the waiting commands by dropping their senders.
    fn shut_down(&self) {
        self.stop.send_replace(true);
        self.sockets.close();
        *self.waiting.lock() = None;
    }

    fn is_shut_down(&self) -> bool {
        *self.stop.borrow()
    }

    /// Runs `work` until the member is shut down. Returns `None` if that comes first.
    async fn until_shutdown<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut stop = self.stop.subscribe();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => None,
            done = work => Some(done),
        }
    }

    /// Returns the custom transport if it handles the member with this name, and `None` if the member is reached
    /// through the sockets.
    fn transport_to<'a>(&'a self, name: Option<&'a Arc<str>>) -> Option<(&'a Arc<dyn Transport>, &'a Arc<str>)> {
        let (transport, name) = (self.transport.as_ref()?, name?);
        transport.leads_to(name).then_some((transport, name))
    }
}

/// The channels on which pending joins, key operations, queries and leaves get their results.
#[derive(Default)]
struct PendingCommands {
    joins: HashMap<StreamId, oneshot::Sender<Result<(), String>>>,
    keys: HashMap<QueryId, oneshot::Sender<KeySummary>>,
    queries: HashMap<QueryId, QueryCollector>,
    left: Vec<oneshot::Sender<()>>,
}

/// Traffic of a member, since its start.
#[derive(Debug, Default)]
pub struct Counters {
    /// Bytes in packets that were sent.
    pub udp_sent_bytes: AtomicU64,
    /// Bytes in packets that arrived.
    pub udp_received_bytes: AtomicU64,
    /// Number of TCP streams that other members have opened to this member.
    pub tcp_accepted: AtomicU64,
    /// Streams that this member opened.
    pub tcp_connected: AtomicU64,
    /// Bytes on streams that were sent.
    pub tcp_sent_bytes: AtomicU64,
}

impl Pool {
    /// Starts a member. It is alone until it joins others, or they join it. Its events come from the receiver.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub async fn start(config: SerfConfig, options: PoolOptions) -> Result<(Self, mpsc::Receiver<Event>), PoolError> {
        Self::start_with(config, options, None).await
    }

    /// As [`start`](Self::start), with a custom [`Transport`] for members that the sockets cannot reach.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub async fn start_with(
        config: SerfConfig,
        options: PoolOptions,
        transport: Option<Arc<dyn Transport>>,
    ) -> Result<(Self, mpsc::Receiver<Event>), PoolError> {
        let advertised = options.advertise.unwrap_or(options.bind.ip());
        if advertised.to_canonical().is_unspecified() {
            return Err(PoolError::UnspecifiedAddress(advertised));
        }
        let sockets =
            Sockets::bind(options.bind).map_err(|source| PoolError::Bind { address: options.bind, source })?;
        let address = SocketAddr::new(advertised, sockets.port());
        let snapshot = options.snapshot.map(|path| SnapshotFile::open(&path, options.rejoin_after_leave));

        let stream_timeout = config.memberlist.stream_timeout;
        let mut serf = Serf::new(config, address, fastrand::u64(..), Instant::now())?;
        let previous = snapshot.as_ref().map(|file| file.content().clone()).unwrap_or_default();
        if snapshot.is_some() {
            serf.resume(&previous);
        }
        let shared = Arc::new(PoolShared {
            serf: Mutex::new(serf),
            servers: Mutex::default(),
            waiting: Mutex::new(Some(PendingCommands::default())),
            sockets,
            address,
            label: options.label,
            wake: Notify::new(),
            counters: Counters::default(),
            samples: Mutex::default(),
            streams: Streams::new(stream_timeout, options.bind.ip()),
            transport,
            stop: watch::Sender::new(false),
        });
        let (events, receiver) = mpsc::channel(EVENTS_QUEUED_MAX);
        let driver = Driver { shared: Arc::clone(&shared), events, snapshot, events_dropped: 0 };
        tokio::spawn(driver.run(ShutdownGuard { shared: Arc::clone(&shared) }));
        if !previous.alive.is_empty() {
            tokio::spawn(Arc::clone(&shared).rejoin(previous));
        }
        Ok((Self(Arc::new(ShutdownGuard { shared })), receiver))
    }
}

/// The task that feeds packets and timeouts to [`Serf`], and carries out what it asks for.
struct Driver {
    shared: Arc<PoolShared>,
    events: mpsc::Sender<Event>,
    snapshot: Option<SnapshotFile>,
    /// The number of dropped user events at the last report.
    events_dropped: u64,
}

impl Driver {
    /// Runs the member until it is shut down.
    ///
    /// Packets and streams share one task. If either part panics, `guard` shuts the member down, and the pool's owner notices that the
    /// event channel closes.
    async fn run(mut self, guard: ShutdownGuard) {
        let shared = &guard.shared;
        shared.until_shutdown(async { tokio::join!(self.drive(), streams::accept(shared)) }).await;
        if let Some(file) = self.snapshot.take() {
            file.close();
        }
    }

    async fn drive(&mut self) {
        let mut packet = vec![0; PACKET_BYTES];
        let mut reports = interval(REPORT_INTERVAL);
        let mut timers_began = Instant::now();
        loop {
            let next = self.flush().await;
            self.collect_samples(timers_began.elapsed());
            let next = next.unwrap_or_else(|| Instant::now() + REPORT_INTERVAL);
            tokio::select! {
                received = self.shared.sockets.receive(&mut packet) => self.receive(received, &mut packet),
                () = sleep_until(next.into()) => {
                    timers_began = Instant::now();
                    self.shared.serf.lock().handle_timeout(timers_began);
                }
                () = self.shared.wake.notified() => {}
                _ = reports.tick() => self.report(),
            }
        }
    }

    /// Handles the received packet, and any further packets that are waiting in the socket.
    fn receive(&self, received: io::Result<(usize, SocketAddr)>, packet: &mut [u8]) {
        let mut first = Some(received);
        for _ in 0..PACKETS_AT_ONCE {
            match first.take().unwrap_or_else(|| self.shared.sockets.try_receive(packet)) {
                Ok((length, from)) => {
                    self.shared.counters.udp_received_bytes.fetch_add(length as u64, Relaxed);
                    self.shared.serf.lock().receive_packet(listen::canonical(from), &packet[..length], Instant::now());
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // Some systems report here that an earlier packet was sent to a closed port.
                Err(error) => return tracing::trace!(%error, "no packet"),
            }
        }
    }

    /// Sends all queued packets and streams, and delivers events. Returns the time of the next timer.
    async fn flush(&mut self) -> Option<Instant> {
        let (mut transmits, mut events) = (Vec::new(), Vec::new());
        let (next, times) = {
            let mut serf = self.shared.serf.lock();
            transmits.extend(std::iter::from_fn(|| serf.poll_transmit()));
            events.extend(std::iter::from_fn(|| serf.poll_event()));
            (serf.next_timeout(), serf.times())
        };
        for transmit in transmits {
            match transmit {
                Transmit::Packet { to, name, bytes } => {
                    self.shared.counters.udp_sent_bytes.fetch_add(bytes.len() as u64, Relaxed);
                    if let Some((transport, name)) = self.shared.transport_to(name.as_ref()) {
                        transport.send(name, bytes);
                    } else if let Err(error) = self.shared.sockets.send(&bytes, to).await {
                        tracing::debug!(%to, %error, pool = self.shared.label, "a gossip packet was not sent");
                    }
                }
                Transmit::Stream { id, to, name, bytes, deadline } => {
                    tokio::spawn(streams::connect(Arc::clone(&self.shared), id, (to, name), bytes, deadline));
                }
            }
        }
        if let Some(file) = &mut self.snapshot {
            file.follow(&events, times, || self.shared.serf.lock().alive_members());
        }
        for event in events {
            self.deliver(event);
        }
        next
    }

    fn collect_samples(&self, turn: Duration) {
        let taken = self.shared.serf.lock().take_samples(turn);
        let mut samples = self.shared.samples.lock();
        let room = SAMPLES_MAX - samples.len();
        samples.extend(taken.take(room));
    }

    fn deliver(&self, event: Event) {
        let Some(event) = self.shared.waiting.lock().as_mut().and_then(|waiting| waiting.claim(event)) else { return };
        if let Err(mpsc::error::TrySendError::Full(event)) = self.events.try_send(event) {
            tracing::warn!(
                pool = self.shared.label,
                ?event,
                "a gossip event is dropped: {EVENTS_QUEUED_MAX} are queued already"
            );
        }
    }

    /// Logs the gossip packets, streams and members that were rejected since the last report, one line for each sender and cause. One
    /// further line counts the dropped user events.
    fn report(&mut self) {
        let troubles = self.shared.serf.lock().report_troubles();
        for (Trouble { from, member, refusal, .. }, count) in troubles {
            let member = member.as_deref().unwrap_or("unknown");
            tracing::warn!(pool = self.shared.label, %from, member, count, "gossip refused: it {refusal}");
        }
        let dropped = self.shared.serf.lock().stats().events_dropped;
        let count = dropped - std::mem::replace(&mut self.events_dropped, dropped);
        if count > 0 {
            tracing::warn!(
                pool = self.shared.label,
                count,
                "user events were dropped: they came too late, or too many at once"
            );
        }
    }
}
