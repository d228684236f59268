//! Many net/rpc calls at once on one connection. The tests count polls and bytes.
use std::{
    future::{poll_fn, ready},
    io,
    pin::{Pin, pin},
    sync::{Arc, LazyLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use fastrand::Rng;
use futures_util::{FutureExt, StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use proconsul_rpc::{Client, Listener, Result, Server};
use proconsul_types::internal::quick_set;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex},
    time::{Sleep, sleep, timeout},
};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
const MS: Duration = Duration::from_millis(1);

/// The servers' `request_memory_max`.
const MEMORY_BYTES_MAX: usize = 8 * MIB;

/// More bytes than precede the value of a reply: an acknowledgement, two frame headers, the response's header and the envelope.
const HEADER_BYTES: usize = 120;

/// Returns bytes that differ for each call and position.
fn content(call: usize, length: usize) -> Bytes {
    static SOURCE: LazyLock<Bytes> = LazyLock::new(|| Vec::from_iter(0..251).repeat(3 * MIB / 251).into());
    SOURCE.slice(call % 251..).slice(..length)
}

#[proconsul_rpc::service]
trait Depot {
    async fn swap(&self, call: usize, request: Bytes, reply_bytes: usize, millis: u32) -> Result<Bytes>;
}

/// What the server has done so far.
#[derive(Default)]
struct Ledger {
    /// The calls whose handlers have begun, in that order.
    begun: Vec<usize>,
    /// Bytes of the replies of the running handlers, and the largest value of that sum.
    running: usize,
    running_peak: usize,
    /// Bytes of the finished replies that a caller still waits for, less all bytes that the server has written.
    unsent: isize,
    unsent_peak: isize,
}

impl Depot for Arc<Mutex<Ledger>> {
    async fn swap(&self, call: usize, request: Bytes, reply_bytes: usize, millis: u32) -> Result<Bytes> {
        assert!(request == content(call, request.len()), "the request of call {call} is damaged");
        self.lock().begun.push(call);
        if millis > 0 {
            let _running = Running::begin(self, reply_bytes);
            sleep(MS * millis).await;
        }
        Ok(content(call + 1, reply_bytes))
    }
}

/// Counts a handler as running, and its reply as unsent afterwards.
struct Running(Arc<Mutex<Ledger>>, usize);

impl Running {
    fn begin(shared: &Arc<Mutex<Ledger>>, reply_bytes: usize) -> Self {
        let mut ledger = shared.lock();
        ledger.running += reply_bytes;
        ledger.running_peak = ledger.running_peak.max(ledger.running);
        Self(Arc::clone(shared), reply_bytes)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let (shared, reply_bytes) = (Arc::clone(&self.0), self.1);
        let mut ledger = self.0.lock();
        ledger.unsent += reply_bytes as isize;
        ledger.unsent_peak = ledger.unsent_peak.max(ledger.unsent);
        // The connection may admit further calls before it has seen this reply, but not after the clock has moved.
        tokio::spawn(sleep(MS).map(move |()| shared.lock().running -= reply_bytes));
    }
}

/// The most bytes that the next read takes, and the pause before the read after it.
type Reads = Arc<Mutex<dyn FnMut() -> (usize, Duration) + Send>>;

fn whole_reads() -> Reads {
    Arc::new(Mutex::new(|| (usize::MAX, Duration::ZERO)))
}

/// One end of a connection.
struct End {
    io: DuplexStream,
    reads: Reads,
    /// Bytes that were taken from `io`, and not read yet.
    arrived: Bytes,
    pause: Option<Pin<Box<Sleep>>>,
    /// Only the server's end has this.
    ledger: Option<Arc<Mutex<Ledger>>>,
}

impl AsyncRead for End {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(pause) = &mut this.pause {
            ready!(pause.poll_unpin(cx));
        }
        if this.arrived.is_empty() {
            let mut arrived = Vec::with_capacity(128 * KIB);
            ready!(pin!(this.io.read_buf(&mut arrived)).poll(cx))?;
            this.arrived = arrived.into();
        }
        let (bytes_max, pause) = this.reads.lock()();
        into.put_slice(&this.arrived.split_to(bytes_max.min(into.remaining()).min(this.arrived.len())));
        this.pause = (!pause.is_zero()).then(|| Box::pin(sleep(pause)));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for End {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, parts))?;
        self.ledger.iter().for_each(|ledger| ledger.lock().unsent -= count as isize);
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// A server, and a client with one connection to it.
struct Rig {
    _server: Server,
    depot: DepotClient,
    ledger: Arc<Mutex<Ledger>>,
}

impl Rig {
    async fn new() -> Self {
        Self::with_reads(whole_reads(), whole_reads()).await
    }

    async fn with_reads(of_client: Reads, of_server: Reads) -> Self {
        proconsul_testkit::ensure_seeded();
        let (ledger, (near, far)) = (Arc::<Mutex<Ledger>>::default(), duplex(256 * KIB));
        let far =
            End { io: far, reads: of_server, arrived: Bytes::new(), pause: None, ledger: Some(Arc::clone(&ledger)) };
        let listener = Listener::incoming(stream::iter([Ok::<_, io::Error>(far)]).chain(stream::pending()));
        let builder = Server::builder().request_memory_max(MEMORY_BYTES_MAX);
        let server = builder.service(DepotServer::new(Arc::clone(&ledger))).listen(listener).await.unwrap();

        let mut near = End { io: near, reads: of_client, arrived: Bytes::new(), pause: None, ledger: None };
        near.write_u8(proconsul_netrpc::SESSION_BYTE).await.unwrap();
        let only = Mutex::new(Some(near));
        let dial = move |_, _| ready(only.lock().take().ok_or(io::ErrorKind::NotConnected.into()));
        // The hold time lets a call return that the full server has refused.
        let builder = Client::builder().servers(["127.0.0.1:1"]).timeout(None).hold(Duration::from_secs(600));
        let rig = Self {
            _server: server,
            depot: DepotClient::new(&builder.connect_with(dial).build().await.unwrap()),
            ledger,
        };
        rig.call(0, 0, 0, 0).await.unwrap();
        *rig.ledger.lock() = Ledger::default();
        rig
    }

    /// Makes a call, and checks its reply.
    fn call(
        &self,
        call: usize,
        request_bytes: usize,
        reply_bytes: usize,
        millis: u32,
    ) -> impl Future<Output = Result<(), proconsul_rpc::CallError>> + use<> {
        let depot = self.depot.clone();
        Box::pin(async move {
            let reply = depot.swap(call, content(call, request_bytes), reply_bytes, millis).await?;
            assert!(reply == content(call + 1, reply_bytes), "the reply of call {call} is damaged");
            Ok(())
        })
    }
}

#[tokio::test(start_paused = true)]
async fn each_call_of_a_burst_is_polled_twice_and_the_calls_leave_in_order() {
    for (calls, request_bytes) in [(2000, 10), (600, 20_000)] {
        let rig = Rig::new().await;
        let counted = (0..calls).map(|number| {
            let (mut call, mut polls) = (Box::pin(rig.call(number, request_bytes, 0, 0)), 0);
            tokio::spawn(poll_fn(move |cx| {
                polls += 1;
                call.poll_unpin(cx).map_ok(|()| polls)
            }))
        });
        let polls = join_all(counted).await.into_iter().map(|polls| polls.unwrap().unwrap()).max();
        assert_eq!(polls, Some(2), "{calls} calls of {request_bytes} bytes");
        // A request of two frames is complete only after the first frames of its successors.
        assert!(request_bytes > 10 || rig.ledger.lock().begun.is_sorted());
    }
}

#[tokio::test(start_paused = true)]
async fn requests_leave_while_their_futures_are_not_polled() {
    // Most of these wait for an acknowledgement, for room in the output, or for their streams' windows.
    for (calls, request_bytes) in [(600, 10), (100, 20_000), (4, MIB)] {
        let rig = Rig::new().await;
        let mut unpolled = Vec::from_iter((0..calls).map(|number| Box::pin(rig.call(number, request_bytes, 10, 0))));
        unpolled.iter_mut().for_each(|call| assert!(call.now_or_never().is_none()));
        sleep(MS * 100).await;
        assert_eq!(rig.ledger.lock().begun.len(), calls, "requests of {request_bytes} bytes");
        join_all(unpolled).await.into_iter().for_each(Result::unwrap);
    }
}

/// Returns reads that are mostly long. Some are so short that they end at any byte of a header, and some are followed by a pause.
fn random_reads(mut random: Rng, pause: Duration) -> Reads {
    let mut short_reads = 0;
    Arc::new(Mutex::new(move || {
        if short_reads == 0 && random.u8(..4) == 0 {
            short_reads = random.usize(..HEADER_BYTES);
        }
        if short_reads > 0 {
            short_reads -= 1;
            return (random.usize(1..4), Duration::ZERO);
        }
        (random.usize(1..128 * KIB), if random.bool() { pause } else { Duration::ZERO })
    }))
}

/// Returns a size around one of the limits of frames, buffers and windows.
fn random_size(random: &mut Rng, largest: usize) -> usize {
    let limits = [0, 4 * KIB, 16 * KIB, 32 * KIB, 128 * KIB, 256 * KIB, MIB];
    let limit = random.choice(limits).filter(|limit| *limit <= largest).unwrap_or(0);
    (limit + random.usize(..2 * HEADER_BYTES)).saturating_sub(HEADER_BYTES)
}

#[tokio::test(start_paused = true)]
async fn seeded_bursts_lose_no_call_and_keep_the_servers_memory_within_its_formula() {
    for seed in quick_set::of(0..140) {
        let mut random = Rng::with_seed(seed);
        let (calls, largest) = random.choice([(40, MIB), (150, 256 * KIB), (400, 32 * KIB), (700, 0)]).unwrap();
        let [of_client, of_server] = [20, 2].map(|millis| random_reads(random.fork(), MS * random.u32(..millis)));
        let rig = Rig::with_reads(of_client, of_server).await;
        let spread = random.choice([1, 50, 2000]).unwrap();
        let callers = (0..calls).map(|number| {
            let [request_bytes, reply_bytes] = [largest / 4, largest].map(|largest| random_size(&mut random, largest));
            let call = rig.call(number, request_bytes, reply_bytes, random.u32(1..20));
            let (start, kind, time) = (MS * random.u32(..spread), random.u8(..8), MS * random.u32(..300));
            let ledger = Arc::clone(&rig.ledger);
            tokio::spawn(async move {
                sleep(start).await;
                let mut call = pin!(call);
                match kind {
                    // The caller gives up, and the server may drop the reply.
                    0 => {
                        ledger.lock().unsent -= reply_bytes as isize;
                        timeout(time, call).await.unwrap_or(Ok(()))
                    }
                    // The caller is away for longer than a server keeps a reply that does not move.
                    1 => match (&mut call).now_or_never() {
                        Some(result) => result,
                        None => sleep(time * 100).then(|()| call).await,
                    },
                    // The caller polls once, and not again before its handler has started. Larger calls can fill the server, and the
                    // retry after a refusal needs a poll.
                    2 if largest <= 32 * KIB => {
                        assert!((&mut call).now_or_never().is_none());
                        while !ledger.lock().begun.contains(&number) {
                            sleep(Duration::from_secs(10)).await;
                        }
                        call.await
                    }
                    _ => call.await,
                }
            })
        });
        let results = timeout(Duration::from_secs(3600), join_all(callers)).await;
        for (number, result) in results.unwrap_or_else(|_| panic!("seed {seed} hangs")).into_iter().enumerate() {
            result.unwrap().unwrap_or_else(|error| panic!("seed {seed}, call {number}: {error}"));
        }
        let Ledger { ref mut begun, running_peak, unsent_peak, .. } = *rig.ledger.lock();
        begun.sort_unstable();
        assert!(begun.is_sorted_by(|a, b| a < b), "seed {seed}: a call has run twice");
        let formula = MEMORY_BYTES_MAX + running_peak;
        assert!(unsent_peak <= formula as isize, "seed {seed}: {unsent_peak} unsent bytes, and at most {formula}");
    }
}
