//! Connections as TCP has them: ordered, but late, held up by a partition until it heals, or broken at any byte.
use std::{
    collections::{BTreeSet, VecDeque},
    io::{self, ErrorKind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_raft::{
    Connect, Stream,
    wire::{Decoder, Request, VoteResponse},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use crate::{
    Mutant,
    cluster::{Cluster, Process},
    coverage::count,
    foreign,
    life::Life,
};

/// Conditions between the hosts.
#[derive(Default)]
pub(crate) struct Network {
    /// Pairs of sender and receiver between which nothing arrives.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    /// Hosts without power. They neither refuse connections nor close them.
    pub(crate) dark: BTreeSet<usize>,
    /// Hosts whose firewall resets the packets of the others. They hear nothing, and the others see what they would see of an exit.
    pub(crate) rejecting: BTreeSet<usize>,
    /// Time that every write travels, in addition to its random delay. On long links, leaders have several batches in
    /// flight.
    pub(crate) latency: Duration,
    pub(crate) delay_ms_max: u64,
    /// A host, and the bytes a second that each connection carries to it.
    pub(crate) bottleneck: Option<(usize, u32)>,
    /// Share of writes that break their connection, and of those that come seconds late.
    pub(crate) mishaps_percent: u64,
    /// Some replies are the last act of their process.
    pub(crate) replies_kill: bool,
    /// The foreign server does not say whose vote it asks for, and does not look at who answers.
    pub(crate) foreign_is_like_consul: bool,
    /// Readers that wait for the end of a partition.
    held: Vec<Waker>,
}

impl Network {
    fn passes(&self, from: usize, to: usize) -> bool {
        !self.cut.contains(&(from, to)) && !self.dark.contains(&from) && !self.rejecting.contains(&to)
    }

    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Self)) {
        change(self);
        self.held.drain(..).for_each(Waker::wake);
    }
}

/// The network as one process sees it. A host's address is its number.
#[derive(Clone)]
pub(crate) struct Interface {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) host: usize,
    pub(crate) life: Life,
}

impl Connect for Interface {
    fn connect<'a>(&'a self, _: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let (cluster, host) = (&self.cluster, address.parse().map_err(io::Error::other)?);
            sleep(cluster.millis(1..4)).await;
            if host == foreign::HOST || cluster.network.lock().rejecting.contains(&host) {
                return Err(ErrorKind::ConnectionRefused.into());
            }
            while ![(self.host, host), (host, self.host)]
                .iter()
                .all(|&(from, to)| cluster.network.lock().passes(from, to))
            {
                sleep(Duration::from_millis(400)).await;
            }
            let process = cluster.process(host).ok_or(ErrorKind::ConnectionRefused)?;
            let pipes = Arc::new(Mutex::default());
            let socket = |own, peer, side| Socket {
                own,
                peer,
                side,
                pipes: Arc::clone(&pipes),
                timer: Box::pin(sleep(Duration::ZERO)),
            };
            let life = process.life.clone();
            let accepted = socket(Self { cluster: cluster.clone(), host, life: life.clone() }, self.host, ACCEPTOR);
            let cluster = cluster.clone();
            tokio::spawn(async move {
                if let Err(error) = life.pausable(process.raft.serve(accepted)).await {
                    cluster
                        .oracle()
                        .require(error.kind() != ErrorKind::InvalidData, || format!("protocol broken: {error}"));
                }
            });
            Ok(Box::new(socket(self.clone(), host, DIALLER)) as Box<dyn Stream>)
        })
    }
}

const DIALLER: usize = 0;
const ACCEPTOR: usize = 1;

/// Bytes on their way from one side to the other.
#[derive(Default)]
struct Pipe {
    /// Writes with their times of arrival. An empty one closes the stream.
    queue: VecDeque<(Instant, Bytes)>,
    reader: Option<Waker>,
    /// The unanswered request, if it asks for a vote or announces a snapshot.
    request: Option<Request>,
    /// For each AppendEntries request whose response has not been read, whether it has entries.
    in_flight: VecDeque<bool>,
}

impl Pipe {
    /// Counts an event if it finds several requests with entries in flight.
    fn count_if_pipelined(&self, event: &str) {
        if self.in_flight.iter().filter(|has_entries| **has_entries).count() > 1 {
            count(&format!("several batches in flight: {event}"));
        }
    }

    fn push(&mut self, delay: Duration, bytes: &[u8]) {
        self.queue.push_back((Instant::now() + delay, Bytes::copy_from_slice(bytes)));
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

struct Socket {
    own: Interface,
    peer: usize,
    side: usize,
    /// By the side that writes.
    pipes: Arc<Mutex<[Pipe; 2]>>,
    timer: Pin<Box<Sleep>>,
}

impl Socket {
    fn maybe_crash(&self, percent: u64, event: &str) {
        if self.own.cluster.network.lock().replies_kill && self.own.cluster.chance(percent) {
            count(event);
            self.own.life.end();
        }
    }

    /// Returns a message as its receiver understands it: with a lease that it measures by its own clock, and from Consul without
    /// the keys that proconsul adds.
    fn translate(&self, bytes: &[u8]) -> Vec<u8> {
        let (cluster, mut bytes) = (&self.own.cluster, bytes.to_vec());
        let find = |bytes: &[u8], key: &[u8]| bytes.windows(key.len()).position(|window| window == key);
        if self.own.host == foreign::HOST {
            if let Some(at) = find(&bytes, b"VoterID").filter(|_| cluster.network.lock().foreign_is_like_consul) {
                bytes[at..][..7].copy_from_slice(b"Unknown");
            }
        } else if self.peer == foreign::HOST {
            if let Some(at) = find(&bytes, b"\xa2ID").filter(|_| cluster.network.lock().foreign_is_like_consul) {
                bytes[at + 1..][..2].copy_from_slice(b"No");
            }
        } else if self.side == ACCEPTOR {
            let [own, peer] = [self.own.host, self.peer].map(|host| cluster.hosts[host].lock().second_ms);
            let is_ignored = cluster.mutant == Some(Mutant::EqualMultipliers);
            if let Some(at) = (own != peer || is_ignored).then(|| find(&bytes, b"LeaseMs\xcd")).flatten() {
                let lease = bytes[at + 8..].first_chunk_mut().unwrap();
                let scaled = u32::from(u16::from_be_bytes(*lease)) * peer / own;
                *lease = if is_ignored { u16::MAX } else { scaled as u16 }.to_be_bytes();
            }
        }
        bytes
    }

    /// Shows votes to the oracle. True for the content of a snapshot.
    fn inspect(&self, bytes: &[u8]) -> bool {
        let requests = &mut self.pipes.lock()[DIALLER];
        let mut decoder = Decoder::default();
        match (self.side, requests.request.take()) {
            (DIALLER, Some(Request::InstallSnapshot(_))) => return true,
            (DIALLER, _) if bytes[0] == 0 => {
                // Only entries have this key. Decoding each request would slow the runs down.
                requests.in_flight.push_back(bytes.windows(10).any(|window| window == b"AppendedAt"));
                requests.count_if_pipelined("request sent");
            }
            (DIALLER, _) if matches!(bytes[0], 1 | 2) => {
                decoder.push(bytes);
                requests.request = decoder.request().unwrap();
                if let Some(Request::Vote(request)) =
                    requests.request.as_ref().filter(|_| self.own.host != foreign::HOST)
                {
                    self.own.cluster.oracle().voted(request.term, &request.header.id, &request.header.id);
                }
            }
            (ACCEPTOR, Some(Request::Vote(request))) => {
                decoder.push(bytes);
                decoder.value::<String>().unwrap();
                if let Some(response) = decoder.value::<VoteResponse>().unwrap().filter(|response| response.granted) {
                    let is_own = self.peer != foreign::HOST;
                    self.own.cluster.oracle().require(is_own, || format!("another cluster gets a vote: {request:?}"));
                    self.own.cluster.oracle().voted(request.term, &response.header.id, &request.header.id);
                    self.maybe_crash(50, "crash after a vote");
                }
            }
            (ACCEPTOR, None) => self.maybe_crash(2, "crash after a reply"),
            (_, request) => requests.request = request,
        }
        false
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { own, peer, side, pipes, timer } = self.get_mut();
        if own.life.has_ended() {
            return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
        }
        ready!(own.life.poll_running(context));
        // A server that has never had a cluster joins the first that reaches it, so the foreign one is kept from it.
        let is_new = |process: Process| process.raft.view().configuration.servers.is_empty();
        if *peer == foreign::HOST
            && own.cluster.process(own.host).is_none_or(is_new)
            && !own.cluster.hosts[own.host].lock().drive.has("/raft/floor")
        {
            return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
        }
        let mut pipes = pipes.lock();
        let pipe = &mut pipes[1 - *side];
        let Some((arrival, bytes)) = pipe.queue.front_mut() else {
            pipe.reader = Some(context.waker().clone());
            return Poll::Pending;
        };
        if *arrival > Instant::now() {
            timer.as_mut().reset(*arrival);
            ready!(timer.as_mut().poll(context));
        }
        let mut network = own.cluster.network.lock();
        if network.rejecting.contains(peer) {
            // The acknowledgement of these bytes is reset.
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if !network.passes(*peer, own.host) {
            network.held.push(context.waker().clone());
            return Poll::Pending;
        }
        let taken = bytes.split_to(bytes.len().min(buffer.remaining()));
        buffer.put_slice(&taken);
        if bytes.is_empty() && !taken.is_empty() {
            pipe.queue.pop_front();
            pipes[*side].in_flight.pop_front();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.own.life.has_ended() {
            return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
        }
        ready!(self.own.life.poll_running(context));
        let (cluster, is_snapshot, bytes) = (&self.own.cluster, self.inspect(bytes), &self.translate(bytes)[..]);
        let (network, mut pipes) = (cluster.network.lock(), self.pipes.lock());
        let percent = network.mishaps_percent * if is_snapshot { 15 } else { 1 };
        let mut delay = network.latency
            + cluster.millis(if cluster.chance(percent) { 0..3000 } else { 0..network.delay_ms_max + 1 });
        if let Some((_, rate)) = network.bottleneck.filter(|(host, _)| *host == self.peer) {
            let queued = pipes[self.side].queue.back().map(|(arrival, _)| *arrival - Instant::now());
            delay = delay.max(queued.unwrap_or_default()) + Duration::from_secs(bytes.len() as u64) / rate;
        }
        if cluster.chance(percent) {
            count(if is_snapshot { "snapshot cut off" } else { "connection broken" });
            pipes[DIALLER].count_if_pipelined(if self.side == DIALLER {
                "request cut off"
            } else {
                "response cut off"
            });
            pipes[self.side].push(delay, &bytes[..cluster.below(bytes.len())]);
            pipes[self.side].push(delay, &[]);
        } else {
            pipes[self.side].push(delay, bytes);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let mut pipes = self.pipes.lock();
        if self.own.life.has_ended() {
            pipes[DIALLER].count_if_pipelined(if self.side == DIALLER { "leader crashed" } else { "follower crashed" });
        }
        pipes[self.side].push(Duration::from_millis(1), &[]);
    }
}
