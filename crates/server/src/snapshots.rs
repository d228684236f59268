//! Type byte 5: save and restore of snapshots. A connection carries one request and one answer; the snapshot follows the request of a
//! restore, or the answer to a save.
//!
//! The encoded state is never in memory as a whole. A save encodes immutable tables piece by piece. A restore adds each record to
//! new tables as it arrives; these replace the old ones at the end, all at once or not at all. Packing and unpacking keep a core
//! busy, so they run on a blocking thread. A bounded channel of pieces connects the thread and the connection.

mod answer; // validates a request, and builds error responses
mod pipe; // bounded channel between a blocking thread and a connection
mod relay; // requests for other servers
mod request; // decoding of a request from a byte stream
#[cfg(test)]
mod tests;

use std::{
    fmt, io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use proconsul_backend::audit::{Auditor, Request as AuditedRequest};
use proconsul_msgpack::{GoStr, to_vec};
use proconsul_mux::{Reason, Route};
use proconsul_netrpc::server::Stop;
use proconsul_raft::Raft;
use proconsul_router::{Destination, Router};
use proconsul_services::{Context, Failure, ForwardTarget, LeadershipFacts, call::Consistency};
use proconsul_snapshot::{ArchiveError, Configuration, Meta, Server, read_archive, write_archive};
use proconsul_state::{
    Snapshot,
    snapshot::{Restore, snapshot_bytes, write_snapshot},
};
use proconsul_structs::{
    query::QueryMeta,
    snapshot::{SnapshotOp, SnapshotRequest, SnapshotResponse},
};
use proconsul_types::AnsweredBy;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::{Semaphore, watch},
    task::spawn_blocking,
    time::timeout,
};

use self::{
    answer::{Operation, refusal},
    pipe::CorePermit,
    request::RequestBuffer,
};
use crate::forwarding::audit_status;
use crate::server_log::ServerLog;

pub(crate) use self::request::REQUEST_BYTES_MAX;

/// Maximum snapshots that are packed or unpacked at a time; further ones wait. A snapshot does not count while it waits for its client.
pub(crate) const SNAPSHOTS_AT_ONCE: usize = 4;
/// Maximum clients that save snapshots at a time, slow ones included; further ones wait.
pub const SAVES_OPEN_MAX: usize = 256;
/// Maximum clients that restore snapshots at a time, as each builds separate tables. Further ones wait.
pub const RESTORES_OPEN_MAX: usize = 4;
/// Maximum time in which a client neither sends nor receives anything. It does not bound the whole save or restore.
pub const SNAPSHOT_IDLE_MAX: Duration = Duration::from_secs(60);
/// Time for which input after the answer is read and dropped, so that the client can read an error before the connection closes.
pub const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

/// Bytes of a read from a connection.
const READ_BYTES: usize = 64 * 1024;

/// Serves save and restore requests.
pub(crate) struct Snapshots {
    context: Arc<Context>,
    log: Arc<dyn ServerLog>,
    node_id: String,
    /// Other servers; `None`: none is known.
    router: Option<Router>,
    /// Permits for threads that pack or unpack.
    cores: Arc<Semaphore>,
    saves: Semaphore,
    restores: Semaphore,
    stops: watch::Sender<Stop>,
    /// `None`: restores on the server port are not audited.
    auditor: Option<Auditor>,
}

/// Reason why a connection ended early.
#[derive(Debug)]
enum End {
    /// The client or the network is gone.
    Io(io::Error),
    /// The client neither sent nor received anything for [`SNAPSHOT_IDLE_MAX`].
    Idle,
    /// The request cannot be decoded.
    Malformed(String),
    /// The state cannot be packed. The client receives a truncated file.
    Broken(String),
    /// The server stops.
    Stopped,
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        End::Io(error)
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::Idle => write!(f, "nothing was sent or taken for {SNAPSHOT_IDLE_MAX:?}"),
            Self::Malformed(cause) | Self::Broken(cause) => f.write_str(cause),
            Self::Stopped => f.write_str("the server stops"),
        }
    }
}

impl Snapshots {
    pub(crate) fn new(context: Arc<Context>, log: Arc<dyn ServerLog>, node_id: String, router: Option<Router>) -> Self {
        Self {
            context,
            log,
            node_id,
            router,
            cores: Arc::new(Semaphore::new(SNAPSHOTS_AT_ONCE)),
            saves: Semaphore::new(SAVES_OPEN_MAX),
            restores: Semaphore::new(RESTORES_OPEN_MAX),
            stops: watch::Sender::new(Stop::No),
            auditor: None,
        }
    }

    pub(crate) fn with_auditor(self, auditor: Option<Auditor>) -> Self {
        Self { auditor, ..self }
    }

    /// Asks every connection to end.
    pub(crate) fn stop(&self, how: Stop) {
        self.stops.send_replace(how);
    }

    /// Serves a connection until it ends. `note` receives the cause if it ended early.
    pub(crate) async fn serve<IO>(&self, io: IO, note: impl Fn(String)) -> Reason
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin,
    {
        self.serve_peer(io, None, note).await
    }

    /// As [`serve`](Self::serve), with the address of a client of the server port.
    pub(crate) async fn serve_peer<IO>(&self, io: IO, peer: Option<SocketAddr>, note: impl Fn(String)) -> Reason
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin,
    {
        let served = tokio::select! {
            served = self.serve_request(io, peer) => served,
            () = self.stopped(|stop| stop == Stop::Now) => Err(End::Stopped),
        };
        let Err(end) = served else { return Reason::PeerClosed };
        note(end.to_string());
        match end {
            End::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => Reason::PeerClosed,
            End::Io(_) => Reason::Reset,
            End::Idle => Reason::SlowRequest,
            End::Malformed(_) => Reason::Malformed,
            End::Broken(_) | End::Stopped => Reason::Stopped,
        }
    }

    /// Waits for a stop request that satisfies `so`.
    async fn stopped(&self, so: impl Fn(Stop) -> bool) {
        // The sender lives as long as this does.
        let _ = self.stops.subscribe().wait_for(|stop| so(*stop)).await;
    }

    async fn serve_request<IO: AsyncRead + AsyncWrite + Send + Unpin>(
        &self,
        mut io: IO,
        peer: Option<SocketAddr>,
    ) -> Result<(), End> {
        // A drain lets running requests end. A client that has not sent its request yet has none.
        let (mut request, rest) = tokio::select! {
            asked = request(&mut io) => asked?,
            () = self.stopped(|stop| stop != Stop::No) => return Err(End::Stopped),
        };
        let mut audited = None;
        if let Some((auditor, peer)) = self.auditor.as_ref().zip(peer).filter(|_| request.op == SnapshotOp::RESTORE) {
            audited =
                Some(auditor.start(request.token.clone(), AuditedRequest::rpc("snapshot", "restore", peer)).await);
        }
        let complete = async move |status| {
            if let Some(operation) = audited {
                operation.complete(status).await;
            }
        };
        let Context { datacenter, leadership, .. } = &*self.context;
        let consistency = Consistency::new(request.allow_stale, !request.allow_stale, 0);
        let refusal = match self.context.forward_target(AnsweredBy::Leader, &request.datacenter, consistency) {
            Some(target) => {
                let (here, named) = (datacenter.to_str_lossy(), request.datacenter.to_str_lossy());
                let leader = leadership.facts().leader.to_str_lossy().parse().ok();
                let (to, token_use) = match target {
                    ForwardTarget::Leader => {
                        (leader.map(|address| Destination::Server { datacenter: &here, address }), Ok(None))
                    }
                    _ => (
                        Some(Destination::Datacenter(&named)),
                        self.context.authorizers.prepare_for_other_datacenter(&mut request.token).await,
                    ),
                };
                match (token_use, self.router.as_ref().zip(to)) {
                    (Ok(_token_use), Some((router, to))) => {
                        complete("forwarded").await;
                        return self.forward(router, to, &mut io, &request, &rest).await;
                    }
                    (Ok(_), None) => Failure::Forward(target).to_string().into(),
                    (Err(fault), _) => fault.text,
                }
            }
            None => match self.admit(&request, peer, consistency).await {
                Ok(Operation::Save) => return self.save(&mut io).await,
                Ok(Operation::Restore) => match self.restore(&mut io, rest).await? {
                    Ok(()) => {
                        complete("OK").await;
                        answer(&mut io, &SnapshotResponse::default()).await?;
                        return finish(&mut io).await;
                    }
                    Err(text) => text,
                },
                Err(text) => text,
            },
        };
        complete(audit_status(&refusal)).await;
        self.refuse(&mut io, refusal).await
    }

    /// Confirms leadership unless the request allows a stale state, and checks the request.
    async fn admit(
        &self,
        request: &SnapshotRequest,
        peer: Option<SocketAddr>,
        consistency: Consistency,
    ) -> Result<Operation, GoStr> {
        if let Some(confirmation) = self.context.confirmation(consistency) {
            confirmation.await.map_err(|fault| fault.text)?;
        }
        // As with gRPC, the server's own HTTP API counts as a caller on the loopback.
        answer::check(request, peer.unwrap_or((Ipv4Addr::LOCALHOST, 0).into()), &self.context).await
    }

    /// Forwards the request to the leader or to another datacenter, and relays both directions.
    async fn forward<IO: AsyncRead + AsyncWrite + Send + Unpin>(
        &self,
        router: &Router,
        to: Destination<'_>,
        io: &mut IO,
        request: &SnapshotRequest,
        rest: &[u8],
    ) -> Result<(), End> {
        let mut server = match router.open(to, Route::Snapshot).await {
            Ok(server) => server,
            Err(error) => return self.refuse(io, answer::text(error.wire_text())).await,
        };
        let request = to_vec(request).map_err(|error| End::Broken(error.to_string()))?;
        in_time(server.write_all(&request)).await?;
        in_time(server.write_all(rest)).await?;
        in_time(server.flush()).await?;
        relay::relay(io, &mut server).await
    }

    async fn refuse<IO: AsyncRead + AsyncWrite + Unpin>(&self, io: &mut IO, text: GoStr) -> Result<(), End> {
        answer(io, &refusal(text)).await?;
        finish(io).await
    }

    /// Answers, then sends a snapshot of the current state.
    async fn save<IO: AsyncRead + AsyncWrite + Unpin>(&self, io: &mut IO) -> Result<(), End> {
        let Ok(_place) = self.saves.acquire().await else { return Err(End::Stopped) };
        let core = CorePermit::acquire(&self.cores).await;
        let mut snapshot = self.context.store.snapshot();
        if self.log.raft().is_some() {
            Arc::make_mut(&mut snapshot).tables.round_up_own_indexes();
        }
        let facts = self.context.leadership.facts();
        let last_contact = self.context.leadership.last_contact().unwrap_or_default().into();
        let query_meta = QueryMeta {
            index: snapshot.index,
            known_leader: !facts.leader.is_empty(),
            last_contact,
            ..QueryMeta::default()
        };
        answer(io, &SnapshotResponse { error: GoStr::EMPTY, query_meta }).await?;
        let (to_connection, mut pieces) = pipe::to_connection(core);
        let meta = self.meta(snapshot.index, &facts);
        let packing = spawn_blocking(move || pack(&snapshot, meta, to_connection));
        while let Some(piece) = pieces.recv().await {
            in_time(io.write_all(&piece)).await?;
        }
        match packing.await {
            Ok(Ok(())) => finish(io).await,
            Ok(Err(error)) => Err(End::Broken(error.to_string())),
            Err(error) => Err(End::Broken(error.to_string())),
        }
    }

    /// Receives a snapshot and replaces the store by it. The inner error is for the client; the store has not changed then.
    async fn restore<IO: AsyncRead + Unpin>(&self, io: &mut IO, rest: Vec<u8>) -> Result<Result<(), GoStr>, End> {
        let Ok(_place) = self.restores.acquire().await else { return Err(End::Stopped) };
        let (pieces, from_connection) = pipe::from_connection(CorePermit::acquire(&self.cores).await);
        let unpacking = spawn_blocking(move || unpack(from_connection));
        let mut piece = rest;
        loop {
            // The unpacking thread may stop before the input ends: at the end of the archive, or at an error.
            if !piece.is_empty() && pieces.send(piece).await.is_err() {
                break;
            }
            piece = vec![0; READ_BYTES];
            let read = in_time(io.read(&mut piece)).await?;
            piece.truncate(read);
            if read == 0 {
                break;
            }
        }
        drop(pieces);
        let unpacked = unpacking.await.map_err(|error| End::Broken(error.to_string()))?;
        Ok(match unpacked {
            Ok(snapshot) => {
                let _gap = crate::token_usage::RestoreGap::begin(&self.context);
                self.log.restore(snapshot).await.map_err(|fault| fault.text)
            }
            Err(text) => Err(text),
        })
    }

    /// Describes a snapshot of the store at `index`, but for its id and size.
    fn meta(&self, index: u64, facts: &LeadershipFacts) -> Meta {
        let (servers, configuration_index) = match self.log.raft().map(Raft::view) {
            Some(view) => {
                let server =
                    |proconsul_raft::Server { id, address, voter }| Server { suffrage: (!voter).into(), id, address };
                (view.configuration.servers.iter().cloned().map(server).collect(), view.configuration_index)
            }
            None => (vec![Server { suffrage: 0, id: self.node_id.clone(), address: facts.leader.to_string() }], 1),
        };
        Meta {
            index,
            term: facts.last_term,
            peers: to_vec(&facts.peers).unwrap_or_default(),
            configuration: Configuration { servers: Some(servers) },
            configuration_index,
            ..Meta::default()
        }
    }
}

/// Reads the request, and the bytes that came with it.
async fn request<IO: AsyncRead + Unpin>(io: &mut IO) -> Result<(SnapshotRequest, Vec<u8>), End> {
    let mut buffer = RequestBuffer::default();
    let mut piece = vec![0; REQUEST_BYTES_MAX];
    loop {
        let read = in_time(io.read(&mut piece)).await?;
        if read == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        match buffer.feed(&piece[..read]) {
            Ok(Some(taken)) => return Ok(taken),
            Ok(None) => {}
            Err(error) => return Err(End::Malformed(error.to_string())),
        }
    }
}

async fn answer<IO: AsyncWrite + Unpin>(io: &mut IO, response: &SnapshotResponse) -> Result<(), End> {
    let bytes = to_vec(response).map_err(|error| End::Broken(error.to_string()))?;
    in_time(io.write_all(&bytes)).await?;
    in_time(io.flush()).await
}

/// Closes the sending side, then reads until the client closes its side. An earlier close could reset the connection, and the client
/// would lose data that it has not read yet.
async fn finish<IO: AsyncRead + AsyncWrite + Unpin>(io: &mut IO) -> Result<(), End> {
    in_time(io.shutdown()).await?;
    let mut dropped = vec![0; READ_BYTES];
    let drain = async { while matches!(io.read(&mut dropped).await, Ok(read) if read > 0) {} };
    // A client that sends for longer is disconnected.
    let _ = timeout(DRAIN_TIME_MAX, drain).await;
    Ok(())
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> Result<T, End> {
    match timeout(SNAPSHOT_IDLE_MAX, step).await {
        Ok(done) => done.map_err(End::Io),
        Err(_) => Err(End::Idle),
    }
}

/// Packs a snapshot into a file.
fn pack(snapshot: &Snapshot, meta: Meta, to: impl io::Write) -> io::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // Encoded twice instead of kept in memory: the archive's header holds the size.
    let size = snapshot_bytes(snapshot).map_err(io::Error::other)?;
    let id = format!("{}-{}-{}", meta.term, meta.index, now.as_millis());
    let meta = Meta { id, size: i64::try_from(size).unwrap_or(i64::MAX), ..meta };
    let mut to = write_archive(to, &meta, now.as_secs(), |to| write_snapshot(snapshot, to).map_err(io::Error::other))?;
    to.flush()
}

/// Unpacks a file into tables. The error text is the answer to the client.
fn unpack(from: impl io::Read) -> Result<Snapshot, GoStr> {
    read_snapshot(from).map(|(_, snapshot)| snapshot).map_err(GoStr::from)
}

/// Reads a snapshot file: its metadata, and the store in it with the index of its last log entry.
///
/// # Errors
/// The file cannot be read, is damaged, or has a record that no table takes. The text names the cause.
pub fn read_snapshot(from: impl io::Read) -> Result<(Meta, Snapshot), String> {
    let mut restore = Restore::new();
    let meta = read_archive(from, |piece| restore.feed(piece)).map_err(|error| match error {
        ArchiveError::State(error) => failed(&error),
        other => other.to_string(),
    })?;
    let mut snapshot = restore.finish().map_err(|error| failed(&error))?;
    snapshot.index = snapshot.index.max(meta.index);
    Ok((meta, snapshot))
}

fn failed(error: &dyn std::error::Error) -> String {
    let mut text = format!("failed to restore snapshot: {error}");
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(&format!(": {error}"));
        cause = error.source();
    }
    text
}
