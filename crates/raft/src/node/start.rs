//! Recovery of a server from its directory, and the start and end of its tasks.
use std::{io, path::PathBuf, sync::Arc};

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
    time::Instant,
};

use super::{LogIo, Metrics, Node, offload, proposals, snapshots::read_image};
use crate::{
    Configuration, Connect, Options, PROPOSALS_MAX, StateMachine, View, engine, peers_file,
    state::{Servers, State},
    storage::{Disk, Log, Recovered, Snapshots, StorageError, error::REPLACE, read_file, remove_durably},
    tail::Tail,
    timing::Timing,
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
        /// The file.
        path: PathBuf,
        /// Its fault.
        reason: String,
    },
}

/// Content of Raft's directory.
struct Opened {
    log: Log,
    recovered: Recovered,
    snapshots: Snapshots,
    /// Configuration in `peers.json`.
    peers: Option<Configuration>,
}

fn open(disk: &Arc<dyn Disk>, options: &Options) -> Result<Opened, StartError> {
    let directory = &options.directory;
    let (mut log, mut recovered) = Log::open(Arc::clone(disk), directory, options.segment_bytes)?;
    let snapshots = Snapshots::open(Arc::clone(disk), directory)?;
    let saved = snapshots.newest().map(|meta| meta.last).unwrap_or_default();
    if saved.index < recovered.start.index {
        return Err(StartError::SnapshotMissing { directory: directory.clone(), index: recovered.start.index });
    }
    // The server stopped between keeping a snapshot and dropping the log that it replaces.
    if !Tail::new(recovered.start, recovered.last, recovered.terms.clone()).has(saved) {
        log.reset(saved)?;
        recovered = Recovered { start: saved, last: saved, terms: Vec::new(), committed: 0, ..recovered };
    }
    let path = directory.join(peers_file::NAME);
    let peers = read_file(&**disk, &path)?.map(|bytes| match peers_file::parse(&bytes)? {
        _ if recovered.last.index == 0 => Err("this server has no data to recover; remove the file".to_owned()),
        peers if peers.server(&options.id).is_none() => Err(format!("it does not list this server, {}", options.id)),
        peers => Ok(peers),
    });
    let peers = peers.transpose().map_err(|reason| StartError::Peers { path, reason })?;
    Ok(Opened { log, recovered, snapshots, peers })
}

impl Node {
    pub(crate) async fn start(
        options: Options,
        disk: Arc<dyn Disk>,
        connect: Arc<dyn Connect>,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Arc<Self>, StartError> {
        let opening = (Arc::clone(&disk), options.clone());
        let Opened { mut log, recovered, snapshots, peers } =
            offload(&*disk, move || open(&opening.0, &opening.1)).await??;
        let Recovered { vote, start, last, terms, committed, .. } = recovered;
        let (header, started) = (Header::new(&options.id, &options.address), Instant::now());
        let timing = Timing::new(options.heartbeat_timeout);
        let state = State::new(header.clone(), timing, options.seed, vote, Tail::new(start, last, terms), started);
        let (proposals, proposed) = mpsc::channel(PROPOSALS_MAX);
        let node = Arc::new(Self {
            options,
            timing,
            view: watch::Sender::new(View::default()),
            header,
            disk,
            connect,
            machine,
            runtime: Handle::current(),
            engine: Mutex::default(),
            state: Mutex::new(state),
            changed: Default::default(),
            timer: Default::default(),
            started,
            lease_end: Default::default(),
            applying: Mutex::default(),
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
        // Without the lost servers nobody can tell which entries were committed, so a recovery keeps them all.
        node.replay(if peers.is_some() { last.index } else { committed }).await?;
        if let Some(peers) = peers {
            log = node.recover(log, peers).await?;
        }
        let engine = engine::start(&node).await?;
        *node.engine.lock() = Some(engine.clone());
        node.update(|state| state.campaign_soon(node.options.pre_vote));
        node.spawn(proposals::run(engine.clone(), proposed));
        node.spawn(Arc::clone(&node).run_timer());
        node.spawn(Arc::clone(&node).run_snapshots());
        node.spawn(Arc::clone(&node).watch_engine(engine));
        tokio::spawn(Arc::clone(&node).run_to_end(log));
        Ok(node)
    }

    /// Builds the state from the newest snapshot and the entries up to `committed`, and finds the configurations after them.
    async fn replay(&self, committed: u64) -> io::Result<()> {
        if let Some(meta) = self.snapshots.newest() {
            let (snapshots, machine) = (self.snapshots.clone(), Arc::clone(&self.machine));
            let read = move || io::Result::Ok((read_image(&*machine, snapshots.read(&meta)?)?, meta));
            let (image, meta) = offload(&*self.disk, read).await??;
            self.install(meta, image);
        }
        let mut unread = self.update(|state| state.applied.index + 1..state.tail.last().index + 1);
        while let Some(batch) = self.next_batch(&mut unread).await? {
            self.update(|state| batch.iter().for_each(|entry| state.note_configuration(entry)));
            self.apply(&batch[..batch.partition_point(|entry| entry.index <= committed)])?;
        }
        let state = self.state();
        let (snapshot, applied, last) = (state.snapshot_position().index, state.applied.index, state.tail.last().index);
        tracing::info!(snapshot, applied, last, term = state.vote.term, "opened the log");
        Ok(())
    }

    /// Replaces the log by a snapshot with the operator's configuration. `peers.json` goes last, so that a crash repeats this.
    async fn recover(&self, mut log: Log, peers: Configuration) -> io::Result<Log> {
        let last = self.state().applied;
        tracing::warn!(servers = ?peers.servers, "peers.json replaces the cluster's servers");
        let file =
            self.write_image(self.machine.image(), last, Servers { at: last, configuration: peers.into() }).await?;
        let meta = self.keep(file).await?;
        self.update(|state| {
            state.set_installed(meta);
            state.tail.purge(last);
        });
        let (disk, path) = (Arc::clone(&self.disk), self.options.directory.join(peers_file::NAME));
        offload(&*self.disk, move || log.reset(last).and_then(|()| remove_durably(&*disk, &path)).map(|()| log)).await?
    }

    /// Stops the server if the engine ends by itself.
    async fn watch_engine(self: Arc<Self>, engine: engine::Engine) {
        let mut changes = engine.server_metrics();
        while changes.changed().await.is_ok() {}
        let cause = engine.is_initialized().await.err().map(|fatal| fatal.to_string()).unwrap_or_default();
        self.stop(Some(format!("the consensus engine has ended ({cause}); start the server again")));
    }

    /// Writes the log until the server stops, then ends the engine.
    async fn run_to_end(self: Arc<Self>, log: Log) {
        self.stop(self.run_writer(log).await.err().map(|error| error.to_string()));
        let engine = self.engine.lock().take();
        if let Some(engine) = engine {
            // A panic of its task is in the log already.
            let _ended = engine.shutdown().await;
        }
        self.ended.set();
    }
}
