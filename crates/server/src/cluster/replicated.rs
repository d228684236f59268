//! Starts Raft on dedicated threads, serves its connections on the server port, and reserves file descriptors for it.
use std::{io, net::SocketAddr, sync::Arc};

use proconsul_mux::{Reason, driver::Accepted, internal::Reserve};
use proconsul_raft::{Configuration, Options, Raft, RaftRuntime, Server, storage::FileSystem};
use proconsul_router::TcpConnect;
use proconsul_state::Store;
use proconsul_types::internal::metric;
use rustix::process::{Resource, getrlimit};
use tokio::{runtime::Handle, task::JoinSet};
use tracing::Instrument;

use super::{
    Bootstrap, ClusterConfig,
    apply_thread::OnApplyThread,
    log::RaftLog,
    machine::StoreMachine,
    runtime::{DedicatedRuntime, report_saturation},
    transport::{Addresses, Transport},
};
use crate::StartError;

/// File descriptors that clients' connections leave for Raft's files and connections; at most half of the process's limit.
pub(crate) const RESERVED_DESCRIPTORS: u64 = 192;

/// A running Raft whose state is the store.
pub(crate) struct Replicated {
    pub(crate) log: Arc<RaftLog>,
    pub(super) machine: Arc<StoreMachine>,
    pub(super) addresses: Arc<Addresses>,
    /// Runs Raft, and watches its sockets.
    lane: RaftRuntime,
    /// Accepts on the server port, and does the handshakes of servers.
    accepts: DedicatedRuntime,
}

impl Replicated {
    /// Fills the store from the data directory and starts Raft as the server `own`.
    pub(crate) async fn start(
        config: &ClusterConfig,
        own: Server,
        datacenter: &str,
        store: &Arc<Store>,
        tcp: TcpConnect,
    ) -> Result<Self, StartError> {
        let failed = |source: io::Error| StartError::Raft { source: source.into() };
        let (lane, accepts) =
            (RaftRuntime::start("raft").map_err(failed)?, DedicatedRuntime::start("accept").map_err(failed)?);
        report_saturation(&lane);
        let (machine, addresses) = (Arc::new(StoreMachine::new(Arc::clone(store))), Arc::default());
        let transport = Arc::new(Transport { tcp, datacenter: datacenter.into(), addresses: Arc::clone(&addresses) });
        let applier = Arc::new(OnApplyThread::start(Arc::clone(&machine)).map_err(failed)?);
        let starting = Raft::start(options(config, &own), Arc::new(FileSystem), transport, applier);
        let started = lane.handle().spawn(starting).await.map_err(|panic| failed(panic.into()))?;
        let raft = started.map_err(|source| StartError::Raft { source })?;
        if config.bootstrap == Bootstrap::Alone && !raft.has_state() {
            raft.bootstrap(Configuration { servers: vec![own] }).await.map_err(|error| failed(error.into()))?;
        }
        Ok(Self { log: Arc::new(RaftLog::new(raft, Arc::clone(store))), machine, addresses, lane, accepts })
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.log.raft
    }

    /// Runtime of the server port's accept loop.
    pub(crate) fn accepts(&self) -> &Handle {
        &self.accepts.handle
    }

    /// Raft's share of the ports, whose calls the current runtime answers.
    pub(crate) fn reserve(&self) -> Reserve {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let (addresses, views) = (Arc::clone(&self.addresses), self.raft().watch());
        Reserve::new(Handle::current(), limit - RESERVED_DESCRIPTORS.min(limit / 2), move |ip| {
            let is_at = |server: &Server| server.address.parse().is_ok_and(|address: SocketAddr| address.ip() == ip);
            addresses.has(ip) || views.borrow().configuration.servers.iter().any(is_at)
        })
    }

    /// Serves a connection of type byte 1 on Raft's thread, until it ends or the future is dropped.
    pub(crate) async fn serve(&self, Accepted { mut io, entry, .. }: Accepted) -> Reason {
        metrics::counter!(metric::RPC_RAFT_HANDOFF.name).increment(1);
        let _works_where_it_is = io.move_to(self.lane.handle());
        let (raft, mut task) = (self.raft().clone(), JoinSet::new());
        task.spawn_on(async move { raft.serve(io).await }.in_current_span(), self.lane.handle());
        let error = match task.join_next().await {
            Some(Ok(Ok(()))) => return Reason::PeerClosed,
            Some(Ok(Err(error))) => error,
            _ => return Reason::Stopped,
        };
        entry.note(error.to_string());
        match error.kind() {
            io::ErrorKind::InvalidData => Reason::Malformed,
            io::ErrorKind::TimedOut => Reason::SlowRequest,
            io::ErrorKind::UnexpectedEof => Reason::PeerClosed,
            io::ErrorKind::Other | io::ErrorKind::StorageFull => Reason::RequestRefused,
            _ => Reason::Reset,
        }
    }
}

fn options(config: &ClusterConfig, own: &Server) -> Options {
    let mut options = Options::new(&own.id, &own.address, config.data_dir.join("raft"));
    options.heartbeat_timeout = config.heartbeat_timeout();
    options.pre_vote = !config.prevote_disabled;
    options.snapshot_threshold = config.snapshot_threshold;
    options.snapshot_interval = config.snapshot_interval;
    options.trailing_logs = config.trailing_logs;
    options
}
