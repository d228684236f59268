//! A follower with the habits of hashicorp/raft's, which records its requests and can be scripted.
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join};
use parking_lot::{Mutex, MutexGuard};
use proconsul_msgpack::Wire;
use proconsul_raft::{
    Connect, Entry, Position, Stream,
    wire::{
        AppendEntriesRequest, AppendEntriesResponse, Header, InstallSnapshotResponse, Request, VoteResponse,
        encode_reply,
    },
};
use tokio::{
    io::{AsyncWriteExt, DuplexStream, duplex},
    sync::mpsc::{Receiver, Sender, channel},
    task::AbortHandle,
    time::{Instant, sleep, sleep_until},
};

use crate::{lab::TICK, link::Link};

#[derive(Clone, Default)]
pub(crate) enum Script {
    #[default]
    Follow,
    /// Holds every request until the script changes.
    Pause,
    /// Holds requests with entries.
    StallDisk,
    /// Holds requests with entries, and snapshots.
    StallTransfers,
    /// Holds heartbeats.
    StallHeartbeats,
    /// Answers every AppendEntries with a conflict, and installs no snapshot.
    Conflict,
    /// Answers every request with these bytes.
    Reply(Vec<u8>),
}

#[derive(Default)]
pub(crate) struct Peer {
    pub(crate) script: Script,
    pub(crate) grants_votes: bool,
    /// Time that an answer travels.
    pub(crate) latency: Duration,
    /// Time that it takes for a request with entries, while later requests of the connection wait.
    pub(crate) sync_time: Duration,
    /// Lease that it grants, as proconsul's servers do. Zero: it states none.
    pub(crate) lease: Duration,
    /// Rate at which each of its connections is read; `None`: at once.
    pub(crate) bytes_a_second: Option<u32>,
    /// A connection on which a snapshot begins is never read again.
    pub(crate) stops_reading_snapshots: bool,
    pub(crate) term: u64,
    pub(crate) log: BTreeMap<u64, Entry>,
    pub(crate) snapshot: Position,
    pub(crate) committed: u64,
    pub(crate) applied: Vec<Entry>,
    pub(crate) requests: Vec<Request>,
    /// Bytes of the requests.
    pub(crate) received: Vec<u8>,
    has_exited: bool,
    connections: Vec<AbortHandle>,
}

#[derive(Default, Wire)]
struct LeasedResponse {
    #[wire(embed)]
    response: AppendEntriesResponse,
    #[wire(omit_empty)]
    lease_ms: u64,
}

impl Peer {
    /// Closes its connections, and refuses new ones.
    pub(crate) fn exit(&mut self) {
        self.has_exited = true;
        self.hang_up();
    }

    /// Accepts connections again after an [`exit`](Self::exit), and forgets the earlier requests.
    pub(crate) fn restart(&mut self) {
        self.has_exited = false;
        self.requests.clear();
    }

    /// Closes its connections.
    pub(crate) fn hang_up(&mut self) {
        self.connections.drain(..).for_each(|connection| connection.abort());
    }

    pub(crate) fn store(&mut self, entries: &[Entry]) {
        for entry in entries {
            if self.log.get(&entry.index).is_none_or(|own| own.term != entry.term) {
                self.log.split_off(&entry.index);
                self.log.insert(entry.index, entry.clone());
            }
        }
    }

    pub(crate) fn compact(&mut self, upto: u64) {
        (self.snapshot, self.committed) = (self.log[&upto].position(), upto);
        self.log = self.log.split_off(&(upto + 1));
    }

    pub(crate) fn appends(&self) -> impl Iterator<Item = &AppendEntriesRequest> {
        self.requests
            .iter()
            .filter_map(|request| if let Request::AppendEntries(it) = request { Some(it) } else { None })
    }

    /// Last indexes of the snapshots that it was sent.
    pub(crate) fn snapshots(&self) -> Vec<u64> {
        let index =
            |request: &Request| if let Request::InstallSnapshot(it) = request { Some(it.last_log_index) } else { None };
        self.requests.iter().filter_map(index).collect()
    }

    fn last(&self) -> Position {
        self.log.values().next_back().map_or(self.snapshot, Entry::position)
    }

    fn holds(&self, request: &Request) -> bool {
        match (&self.script, request) {
            (Script::StallDisk | Script::StallTransfers, Request::AppendEntries(request)) => {
                !request.entries.is_empty()
            }
            (Script::StallHeartbeats, Request::AppendEntries(request)) => request.is_heartbeat(),
            (Script::StallTransfers, Request::InstallSnapshot(_)) => true,
            (script, _) => matches!(script, Script::Pause),
        }
    }

    /// Refuses a previous entry that is compacted, and commits its own tail whether or not the request covers it.
    fn append(&mut self, request: &AppendEntriesRequest) -> bool {
        let previous = request.previous();
        let own = self.log.get(&previous.index).map_or(self.last(), Entry::position);
        if previous.index > 0 && own != previous {
            return false;
        }
        self.store(&request.entries);
        let commit = request.leader_commit_index.min(self.last().index).max(self.committed);
        self.applied.extend(self.log.range(self.committed + 1..commit + 1).map(|(_, entry)| entry.clone()));
        self.committed = commit;
        true
    }

    fn answer(&mut self, header: Header, request: &Request) -> Vec<u8> {
        if let Script::Reply(bytes) = &self.script {
            return bytes.clone();
        }
        let (mut reply, follows) = (Vec::new(), !matches!(self.script, Script::Conflict));
        let encoded = match request {
            Request::AppendEntries(request) => {
                self.term = self.term.max(request.term);
                let (term, last_log) = (self.term, self.last().index);
                let success = follows && term == request.term && self.append(request);
                let response = AppendEntriesResponse { header, term, last_log, success, no_retry_backoff: !success };
                encode_reply(&mut reply, "", &LeasedResponse { response, lease_ms: self.lease.as_millis() as u64 })
            }
            // A refusal repeats the proposed term too.
            Request::Vote(request) | Request::PreVote(request) => encode_reply(
                &mut reply,
                "",
                &VoteResponse { header, term: request.term.max(self.term), granted: self.grants_votes },
            ),
            Request::InstallSnapshot(request) => {
                if follows {
                    (self.snapshot, self.committed, self.log) =
                        (request.last(), request.last_log_index, BTreeMap::new());
                }
                let response =
                    InstallSnapshotResponse { header: Header::default(), term: request.term, success: follows };
                encode_reply(&mut reply, "", &response)
            }
            Request::TimeoutNow(_) => encode_reply(&mut reply, "", &header),
        };
        encoded.map(|()| reply).unwrap()
    }
}

/// The peers `a` to `d`.
pub(crate) struct Peers(BTreeMap<&'static str, Arc<Mutex<Peer>>>);

impl Peers {
    pub(crate) fn new() -> Self {
        Self(["a", "b", "c", "d"].map(|id| (id, Arc::default())).into())
    }

    pub(crate) fn get(&self, id: &str) -> MutexGuard<'_, Peer> {
        self.0[id].lock()
    }

    pub(crate) fn each(&self, change: impl Fn(&mut Peer)) {
        self.0.values().for_each(|peer| change(&mut peer.lock()));
    }
}

impl Connect for Peers {
    fn connect<'a>(&'a self, _: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        if self.get(address).has_exited {
            return Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) });
        }
        let (link, requests) = Link::new();
        let (peer_end, replies) = duplex(1 << 20);
        let (sender, travelling) = channel(TRAVELLING_MAX);
        let answering = serve(Arc::clone(&self.0[address]), Header::new(address, address), link, sender);
        let serving = tokio::spawn(join(answering, deliver(travelling, peer_end)));
        let stream = tokio::io::join(replies, requests);
        self.get(address).connections.push(serving.abort_handle());
        Box::pin(async { Ok(Box::new(stream) as Box<dyn Stream>) })
    }
}

/// A reply, and the time at which it reaches the server.
type Travelling = (Instant, Vec<u8>);

/// Number of replies that can be on their way.
const TRAVELLING_MAX: usize = 1024;

async fn deliver(mut replies: Receiver<Travelling>, mut stream: DuplexStream) -> Option<()> {
    loop {
        let (arrival, reply) = replies.recv().await?;
        sleep_until(arrival).await;
        stream.write_all(&reply).await.ok()?;
    }
}

async fn serve(peer: Arc<Mutex<Peer>>, header: Header, mut link: Link, replies: Sender<Travelling>) -> Option<()> {
    loop {
        link.bytes_a_second = peer.lock().bytes_a_second;
        let request = link.read(|decoder| decoder.request().unwrap()).await?;
        if matches!(request, Request::InstallSnapshot(_)) && peer.lock().stops_reading_snapshots {
            return std::future::pending().await;
        }
        let mut missing = if let Request::InstallSnapshot(request) = &request { request.size as usize } else { 0 };
        while missing > 0 {
            missing -= link.read(|decoder| Some(decoder.raw(missing).len()).filter(|read| *read > 0)).await?;
        }
        peer.lock().received.append(&mut link.received);
        peer.lock().requests.push(request.clone());
        while peer.lock().holds(&request) {
            sleep(TICK).await;
        }
        let sync_time = peer.lock().sync_time;
        if !sync_time.is_zero() && matches!(&request, Request::AppendEntries(it) if !it.entries.is_empty()) {
            sleep(sync_time).await;
        }
        let reply = peer.lock().answer(header.clone(), &request);
        // Never zero, so that an endless exchange moves the clock and meets a deadline.
        let latency = peer.lock().latency.max(Duration::from_millis(1));
        replies.send((Instant::now() + latency, reply)).await.ok()?;
    }
}
