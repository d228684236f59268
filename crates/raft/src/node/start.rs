//! Starts a server: recovers its state from its directory, spawns its tasks, and ends them when the server stops.
use std::{io, panic::AssertUnwindSafe, path::PathBuf, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join},
};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
    time::{Instant, sleep},
};

use super::{LogIo, Metrics, Node, PANICKED, offload, proposals, snapshots::read_image};
use crate::{
    Configuration, Connect, Entry, Options, PROPOSALS_MAX, StateMachine, View, engine,
    latch::Latch,
    peers_file,
    runtime::InlineJobs,
    state::{ConfigurationAt, State},
    storage::{
        Disk, Log, Recovered, Snapshots, StorageError,
        error::REPLACE,
        promises::{self, Floor},
        read_file, reconcile, remove_durably,
    },
    tail::Tail,
    timing::{Timing, UNSTATED_LEASE},
    wire::Header,
};

/// Reason why a server does not start. Its text names the file and the remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The directory cannot be opened: it is damaged, in use, or another program's.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A snapshot or an entry cannot be read or applied.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// No snapshot holds the entries before the log's first.
    #[error(
        "the log in {} begins after index {index}, and the snapshot up to there is missing: put it back if you have it. {REPLACE}",
        directory.display()
    )]
    SnapshotMissing {
        /// Raft's directory.
        directory: PathBuf,
        /// Index of the entry before the log's first.
        index: u64,
    },
    /// `peers.json` cannot be used. Nothing was changed.
    #[error("recovery by {} failed: {reason}", path.display())]
    Peers {
        /// The path of `peers.json`.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
}

/// Content of Raft's directory.
struct OpenedStorage {
    log: Log,
    recovered: Recovered,
    snapshots: Snapshots,
    floor: Floor,
    /// How long this server may have promised a leader, before this restart, not to vote for another server.
    lease: Duration,
    /// Configuration in `peers.json`.
    peers: Option<Configuration>,
}

fn open(disk: &Arc<dyn Disk>, options: &Options) -> Result<OpenedStorage, StartError> {
    let directory = &options.directory;
    let (mut log, mut recovered) = Log::open(Arc::clone(disk), directory, options.segment_bytes)?;
    let snapshots = Snapshots::open(Arc::clone(disk), directory)?;
    let saved = reconcile(&mut log, &mut recovered, &snapshots)?;
    if saved.index < recovered.start.index {
        return Err(StartError::SnapshotMissing { directory: directory.clone(), index: recovered.start.index });
    }
    let path = directory.join(peers_file::NAME);
    let peers = read_file(&**disk, &path)?.map(|bytes| {
        let peers = peers_file::parse(&bytes)?;
        peers_file::check(&peers, &options.id, recovered.last).map(|()| peers)
    });
    let peers = peers.transpose().map_err(|reason| StartError::Peers { path, reason })?;
    let floor = promises::load_floor(&**disk, directory)?;
    let lease = promises::load_lease(&**disk, directory)?.unwrap_or(UNSTATED_LEASE);
    Ok(OpenedStorage { log, recovered, snapshots, floor, lease, peers })
}

impl Node {
    /// The body of an `async fn` is compiled in the crate that polls it. The box makes that this crate, so openraft is instantiated
    /// once, and not in every crate that starts a server.
    #[inline(never)]
    pub(crate) fn start(
        options: Options,
        disk: Arc<dyn Disk>,
        connect: Arc<dyn Connect>,
        machine: Arc<dyn StateMachine>,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::recover_and_spawn(options, disk, connect, machine))
    }

    async fn recover_and_spawn(
        options: Options,
        disk: Arc<dyn Disk>,
        connect: Arc<dyn Connect>,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Arc<Self>, StartError> {
        let opening = (Arc::clone(&disk), options.clone());
        let OpenedStorage { mut log, recovered, snapshots, floor, lease, peers } =
            offload(&*disk, move || open(&opening.0, &opening.1)).await??;
        let Recovered { vote, start, last, terms, committed, .. } = recovered;
        let (header, started) = (Header::new(&options.id, &options.address), Instant::now());
        let timing = Timing::new(options.heartbeat_timeout);
        let mut state = State::new(header.clone(), timing, options.seed, vote, Tail::new(start, last, terms), started);
        state.floor = floor;
        state.inherit_lease(lease);
        let (proposals, proposed) = mpsc::channel(PROPOSALS_MAX);
        let node = Arc::new(Self {
            snapshot_policy: Mutex::new((options.snapshot_threshold, options.snapshot_interval)),
            trailing_logs: options.trailing_logs.into(),
            options,
            timing,
            view: watch::Sender::new(View::default()),
            leader_changes: watch::Sender::new(()),
            header,
            disk,
            connect,
            empty: machine.image(),
            stranger_logged: Mutex::default(),
            machine,
            runtime: Handle::current(),
            inline_jobs: InlineJobs::current(),
            engine: Mutex::default(),
            state: Mutex::new(state),
            changed: Default::default(),
            timer: Default::default(),
            started,
            serves_until: Default::default(),
            lease_end: Default::default(),
            is_behind_leader: Default::default(),
            applying: Arc::default(),
            ballot: Default::default(),
            administration: Default::default(),
            storing: Default::default(),
            saving: Default::default(),
            receiving: Mutex::default(),
            proposals,
            log: LogIo::new(log.reader()),
            snapshots,
            stopped: Default::default(),
            ended: Default::default(),
            metrics: Metrics::new(),
        });
        // A `peers.json` means that an operator is recovering from a lost quorum. Without the failed servers nobody can tell which entries
        // were committed, so all are applied.
        node.replay(if peers.is_some() { last.index } else { committed }).await?;
        if let Some(peers) = peers {
            log = node.recover(log, peers).await?;
        }
        node.start_engine().await?;
        node.update(|state| state.campaign_soon(node.options.pre_vote));
        node.spawn(proposals::run(Arc::clone(&node), proposed));
        node.spawn(Arc::clone(&node).run_timer());
        node.spawn(Arc::clone(&node).run_snapshots());
        node.spawn(Arc::clone(&node).change_lease(lease));
        tokio::spawn(Arc::clone(&node).run_to_end(log));
        Ok(node)
    }

    /// Builds the state from the newest snapshot and the entries up to `committed`, and finds the configurations after them.
    async fn replay(self: &Arc<Self>, committed: u64) -> io::Result<()> {
        if let Some(meta) = self.snapshots.newest() {
            let (snapshots, machine) = (self.snapshots.clone(), Arc::clone(&self.machine));
            let read = move || io::Result::Ok((read_image(&*machine, snapshots.read(&meta)?)?, meta));
            let (image, meta) = offload(&*self.disk, read).await??;
            self.install(meta, image).await;
            self.release_up_to(u64::MAX).await;
        }
        let mut unread = self.update(|state| state.applied.index + 1..state.tail.last().index + 1);
        while let Some(mut batch) = self.next_batch(&mut unread).await? {
            self.update(|state| batch.iter().for_each(|entry| state.note_configuration(entry)));
            batch.retain(|entry| entry.index <= committed);
            self.apply_unawaited(batch).await?;
        }
        // No other server can be elected without the only voter's entries, so all these entries are as good as committed.
        if self.state().is_sole_voter() {
            let mut rest = self.update(|state| state.applied.index + 1..state.tail.last().index + 1);
            while let Some(batch) = self.next_batch(&mut rest).await? {
                self.apply_unawaited(batch).await?;
            }
        }
        let state = self.state();
        let (snapshot, applied, last) = (state.snapshot_position().index, state.applied.index, state.tail.last().index);
        tracing::info!(snapshot, applied, last, term = state.vote.term, "opened the log");
        Ok(())
    }

    async fn apply_unawaited(self: &Arc<Self>, entries: Vec<Entry>) -> io::Result<()> {
        let awaited = vec![false; entries.len()];
        self.apply(entries, awaited, drop).await
    }

    /// Replaces the log by a snapshot with the operator's configuration. `peers.json` is removed last, so that the
    /// recovery is repeated after a crash.
    async fn recover(&self, mut log: Log, peers: Configuration) -> io::Result<Log> {
        let last = self.state().applied;
        tracing::warn!(servers = ?peers.servers, "peers.json replaces the cluster's servers");
        let file = self
            .write_image(self.machine.image(), last, ConfigurationAt { at: last, configuration: peers.into() })
            .await?;
        let meta = self.keep(file).await?;
        self.update(|state| {
            state.set_installed(meta);
            state.tail.purge(last);
            // Drop the minimum log position that this server demands of candidates. By writing `peers.json`, the operator has accepted the
            // loss of entries that none of the remaining servers has.
            state.floor = Floor::default();
        });
        let (disk, directory) = (Arc::clone(&self.disk), self.options.directory.clone());
        let finish = move || {
            log.reset(last)?;
            promises::remove_floor(&*disk, &directory)?;
            remove_durably(&*disk, &directory.join(peers_file::NAME)).map(|()| log)
        };
        offload(&*self.disk, finish).await?
    }

    /// Stores the new duration of the leader lease (how long this server promises its leader not to vote for another) after the heartbeat
    /// timeout has changed.
    ///
    /// A restarted server waits out the stored duration, so it must be at least as long as any promise still running. So a longer lease is
    /// granted only once it is on disk, and a shorter one is stored only once the `former` lease has expired.
    async fn change_lease(self: Arc<Self>, former: Duration) {
        let lease = self.timing.lease;
        if lease < former {
            sleep(former.saturating_mul(2)).await;
        }
        let mut stored = former;
        while stored != lease {
            let (disk, directory) = (Arc::clone(&self.disk), self.options.directory.clone());
            match offload(&*self.disk, move || promises::save_lease(&*disk, &directory, lease)).await {
                Ok(Ok(())) => stored = lease,
                // The log's writer reports a disk that is full or fails.
                _ => sleep(self.timing.timeout).await,
            }
        }
        self.state().granted_lease = lease;
    }

    /// Starts an openraft instance on the current log and state.
    pub(super) async fn start_engine(self: &Arc<Self>) -> io::Result<()> {
        let ((engine, compacting), dismissed) = (engine::start(self).await?, Latch::default());
        let tasks = join(Arc::clone(self).watch_engine(engine.clone()), compacting);
        *self.engine.lock() = Some((engine, dismissed.clone()));
        self.spawn(async move { dismissed.until(tasks).map(drop).await });
        Ok(())
    }

    /// Shuts the openraft instance down, if one runs.
    pub(super) async fn end_engine(&self) {
        let running = self.engine.lock().take();
        if let Some((engine, dismissed)) = running {
            dismissed.set();
            // The only error is a panic of its task, which has been reported already.
            let _ = engine.shutdown().await;
        }
    }

    /// Stops the server if openraft ends by itself.
    async fn watch_engine(self: Arc<Self>, engine: engine::Engine) {
        let mut changes = engine.server_metrics();
        while changes.changed().await.is_ok() {}
        let cause = engine.is_initialized().await.err().map(|fatal| fatal.to_string()).unwrap_or_default();
        self.stop(Some(format!("the consensus engine has stopped ({cause}); start the server again")));
    }

    /// Writes the log until the server stops, then shuts openraft down.
    async fn run_to_end(self: Arc<Self>, log: Log) {
        let written = AssertUnwindSafe(self.run_writer(log)).catch_unwind().await;
        self.stop(written.unwrap_or_else(|_| Err(io::Error::other(PANICKED))).err().map(|error| error.to_string()));
        self.end_engine().await;
        drop(self.applying.lock().await);
        self.ended.set();
    }
}
