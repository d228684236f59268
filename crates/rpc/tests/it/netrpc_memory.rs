//! The bound on the request bytes of a whole server, on net/rpc.
use std::{
    pin::Pin,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, future::join_all, stream};
use proconsul_rpc::{CallOptions, Client, Listener, Result, Server, ServerBuilder, Streaming, Watched};
use proconsul_types::RequestSeq;
use proconsul_yamux::{Config, Session, Side, StreamKey};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf},
    sync::{Semaphore, mpsc},
    time::{Instant, sleep, timeout},
};
use tower::limit::ConcurrencyLimitLayer;

use crate::fixture::*;

const MIB: usize = 1 << 20;
const BOUND: usize = 16 * MIB;
const SECOND: Duration = Duration::from_secs(1);

#[proconsul_rpc::service]
trait Vault {
    async fn put(&self, content: Bytes) -> Result<usize>;
    async fn get(&self, length: usize) -> Result<Bytes>;
    async fn upload(&self, parts: Streaming<Bytes>) -> Result<Streaming<usize>>;

    async fn sum(&self, parts: Streaming<Bytes>) -> Result<usize> {
        parts.try_fold(0, async |sum, part| Ok(sum + part.len())).await
    }

    #[rpc(watch)]
    async fn watch(&self, _key: Bytes) -> Result<Watched<u8>> {
        static CONSTANT: LazyLock<Watched<u8>> = LazyLock::new(Watched::default);
        Ok(CONSTANT.clone())
    }
}

/// The handlers wait until it is closed.
impl Vault for Semaphore {
    async fn put(&self, content: Bytes) -> Result<usize> {
        let _closed = self.acquire().await;
        Ok(content.len())
    }

    async fn get(&self, length: usize) -> Result<Bytes> {
        Ok(vec![0; length].into())
    }

    async fn upload(&self, mut parts: Streaming<Bytes>) -> Result<Streaming<usize>> {
        let is_open = self.is_closed();
        Ok(Streaming::produce(async move |lengths| {
            if !is_open {
                std::future::pending::<()>().await;
            }
            while let Some(part) = parts.message().await? {
                lengths.send(part.len()).await;
            }
            Ok(())
        }))
    }
}

/// Counts the bytes that the server reads.
struct Counted(DuplexStream, Arc<AtomicUsize>);

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(cx, into))?;
        self.1.fetch_add(into.filled().len() - before, SeqCst);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

struct Rig {
    _server: Server,
    gate: Arc<Semaphore>,
    read: Arc<AtomicUsize>,
    accepted: mpsc::Sender<std::io::Result<Counted>>,
}

impl Rig {
    /// Starts a server that runs one handler at a time.
    async fn new() -> Self {
        Self::of(Server::builder().request_memory_max(BOUND).layer(ConcurrencyLimitLayer::new(1))).await
    }

    async fn of(builder: ServerBuilder) -> Self {
        let gate = Arc::new(Semaphore::new(0));
        let (accepted, mut accepting) = mpsc::channel(100);
        let builder = builder.netrpc_message_bytes_max(4 * MIB).service(VaultServer::new(Arc::clone(&gate)));
        let server = builder.listen(Listener::incoming(stream::poll_fn(move |cx| accepting.poll_recv(cx))));
        Self { _server: server.await.unwrap(), gate, read: Arc::default(), accepted }
    }

    fn connect(&self, type_byte: u8) -> impl Future<Output = DuplexStream> + use<> {
        let (mut near, far) = tokio::io::duplex(64 * 1024);
        self.accepted.try_send(Ok(Counted(far, Arc::clone(&self.read)))).unwrap();
        async move {
            near.write_u8(type_byte).await.unwrap();
            near
        }
    }

    async fn client(&self) -> VaultClient {
        let only = parking_lot::Mutex::new(Some(self.connect(4).await));
        let open = move |_, _| std::future::ready(only.lock().take().ok_or(std::io::ErrorKind::NotConnected.into()));
        let builder = Client::builder().servers(["127.0.0.1:1"]).timeout(None).hold(Duration::ZERO);
        VaultClient::new(&builder.connect_with(open).build().await.unwrap())
    }

    /// Takes the server beyond its limit, with calls that wait for the gate.
    async fn fill(&self) {
        // The first client fills the server. The others hold little, so they are admitted beyond the limit.
        let mut puts = Vec::new();
        for count in [200, 2, 2, 2] {
            let vault = self.client().await;
            let put = |vault: VaultClient| tokio::spawn(async move { vault.put(vec![0; 100_000].into()).await });
            puts.extend(std::iter::repeat_n(vault, count).map(put));
            sleep(SECOND / 10).await;
        }
        let refused = puts.into_iter().find(tokio::task::JoinHandle::is_finished).expect("the server is full");
        assert_not_run(refused.await.unwrap(), "request_memory_max");
    }
}

/// A client that sends its requests in pieces of the test's choice.
struct Sender {
    socket: DuplexStream,
    session: Session<()>,
    /// All frames that the server has sent.
    received: Vec<u8>,
}

impl Sender {
    async fn connect(rig: &Rig) -> Self {
        let session = Session::new(Side::Client, Arc::new(Config::default()), Instant::now().into_std());
        Self { socket: rig.connect(4).await, session, received: Vec::new() }
    }

    fn open(&mut self) -> StreamKey {
        self.session.open(Instant::now().into_std(), ()).unwrap()
    }

    /// Sends the bytes, and returns the stream's window once the server is silent.
    async fn send(&mut self, stream: StreamKey, bytes: &[u8]) -> usize {
        self.session.write(stream, bytes);
        self.socket.write_all(&std::mem::take(self.session.output_mut())).await.unwrap();
        let known = self.received.len();
        timeout(SECOND / 100, self.socket.read_to_end(&mut self.received)).await.unwrap_err();
        let mut input = &self.received[known..];
        while self.session.receive(&mut input, Instant::now().into_std()).unwrap().is_some() {}
        self.session.send_window(stream) as usize
    }

    fn assert_received(&self, expected: &[u8]) {
        let has_arrived = self.received.windows(expected.len()).any(|bytes| bytes == expected);
        assert!(has_arrived, "{}", self.received.escape_ascii());
    }
}

/// Encodes a call of `put` with a content of `length` bytes.
fn put_request(length: usize) -> Vec<u8> {
    let mut request = Vec::new();
    proconsul_netrpc::internal::write_request_header(&mut request, "Vault.Put", RequestSeq(1), None);
    request.extend(proconsul_msgpack::to_vec(&Bytes::from(vec![0; length])).unwrap());
    request
}

#[tokio::test(start_paused = true)]
async fn senders_are_slowed_and_not_refused_while_their_requests_wait_in_the_layers() {
    let rig = Rig::new().await;
    let clients = join_all((0..6).map(|_| rig.client())).await;
    let content = Bytes::from(vec![0; 2 * MIB]);
    let calls = join_all(clients.iter().cycle().take(18).map(|vault| vault.put(content.clone())));
    let opening = async {
        // Longer than the time for one request.
        sleep(MINUTE * 3).await;
        // One handler has taken its argument.
        assert!(rig.read.load(SeqCst) < BOUND + content.len(), "{}", rig.read.load(SeqCst));
        rig.gate.close();
    };
    for stored in tokio::join!(calls, opening).0 {
        assert_eq!(stored.unwrap(), content.len());
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_do_not_move_are_refused_only_while_memory_is_tight() {
    let mut request = put_request(3 * MIB);
    request.pop();
    for type_byte in [0, 4] {
        let rig = Rig::new().await;
        rig.gate.close();
        let stall = async || {
            let socket = rig.connect(type_byte).await;
            let mut io: Box<dyn proconsul_router::Io> = if type_byte == 0 {
                Box::new(socket)
            } else {
                let config = Config::default();
                let (control, _, driver) = proconsul_yamux::Connection::new(socket, Side::Client, config);
                tokio::spawn(driver);
                Box::new(control.open().await.unwrap())
            };
            io.write_all(&request).await.unwrap();
            let mut response = Vec::new();
            io.read_to_end(&mut response).await.unwrap();
            String::from_utf8_lossy(&response).into_owned()
        };
        assert!(timeout(SECOND * 30, stall()).await.is_err());

        let began = Instant::now();
        let honest = async {
            sleep(SECOND).await;
            assert_eq!(rig.client().await.put(vec![0; 3 * MIB].into()).await.unwrap(), 3 * MIB);
            assert!(began.elapsed() < SECOND * 20, "{:?}", began.elapsed());
        };
        let (stalled, ()) = tokio::join!(join_all((0..5).map(|_| timeout(SECOND * 30, stall()))), honest);
        let refusals: Vec<_> = stalled.into_iter().flatten().collect();
        assert!(!refusals.is_empty() && refusals.iter().all(|text| text.contains("has stalled")), "{refusals:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn headers_count_at_their_real_size_and_only_their_connection_is_refused_at_the_bound() {
    let rig = Rig::new().await;
    let options = CallOptions::new().metadata("padding", "x".repeat(6000));
    let greedy = rig.client().await.with_options(options);
    let modest = rig.client().await;
    let flood = join_all((0..2600).map(|_| greedy.put(Bytes::new())));
    let opening = async {
        sleep(SECOND * 10).await;
        tokio::join!(modest.put(Bytes::new()), async {
            sleep(SECOND).await;
            rig.gate.close();
        })
    };
    let (flood, (stored, ())) = tokio::join!(flood, opening);
    stored.unwrap();
    let refused: Vec<_> = flood.into_iter().filter(Result::is_err).collect();
    assert!((100..400).contains(&refused.len()), "{}", refused.len());
    refused.into_iter().for_each(|result| assert_not_run(result, "request_memory_max"));
}

#[tokio::test(start_paused = true)]
async fn unread_uploads_count_and_leave_room_for_another_connection() {
    let rig = Rig::new().await;
    let greedy = rig.client().await;
    let parts = |count, bytes| Streaming::of(std::iter::repeat_n(Bytes::from(vec![0; bytes]), count));
    let _unread = join_all((0..120).map(|_| greedy.upload(parts(100, 10_000)))).await;
    sleep(SECOND * 5).await;
    // The uploads were admitted before they sent, so each fills its window. The frames' heads come on top.
    assert!((BOUND..120 * 257 * 1024).contains(&rig.read.load(SeqCst)), "{}", rig.read.load(SeqCst));
    assert_not_run(timeout(SECOND, greedy.upload(parts(1, 1))).await.unwrap().map(drop), "request_memory_max");

    rig.gate.close();
    let mut lengths = rig.client().await.upload(parts(2, MIB)).await.unwrap();
    for expected in [Some(MIB), Some(MIB), None] {
        assert_eq!(timeout(SECOND * 5, lengths.message()).await.unwrap().unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn unread_responses_count_and_hold_up_only_their_connection() {
    let rig = Rig::new().await;
    let mut request = Vec::new();
    proconsul_netrpc::internal::write_request_header(&mut request, "Vault.Get", RequestSeq(1), None);
    request.extend(proconsul_msgpack::to_vec(&(3 * MIB)).unwrap());
    let (control, _, driver) = proconsul_yamux::Connection::new(rig.connect(4).await, Side::Client, Config::default());
    tokio::spawn(driver);
    let mut unread = Vec::new();
    let mut answered = 0;
    for _ in 0..12 {
        let mut stream = control.open().await.unwrap();
        stream.write_all(&request).await.unwrap();
        answered += usize::from(timeout(SECOND / 10, stream.read_u8()).await.is_ok());
        unread.push(stream);
    }
    assert_eq!(answered, BOUND.div_ceil(3 * MIB));
    let modest = rig.client().await;
    assert_eq!(timeout(SECOND, modest.get(3 * MIB)).await.unwrap().unwrap().len(), 3 * MIB);
    timeout(MINUTE * 3, unread[11].read_u8()).await.expect("abandoned responses make room").unwrap();
}

/// The queued requests hold the whole reserve, and wait for the permit that the upload has.
#[tokio::test(start_paused = true)]
async fn requests_that_wait_in_the_layers_do_not_block_the_running_upload() {
    let rig = Rig::new().await;
    rig.gate.close();
    let (uploader, other) = (rig.client().await, rig.client().await);
    let content = Bytes::from(vec![0; 3 * MIB]);
    let late = stream::once(sleep(SECOND * 2)).map(|()| Ok(Bytes::from(vec![0; 3 * MIB])));
    let queued = async {
        sleep(SECOND).await;
        join_all((0..6).map(|_| other.put(content.clone()))).await
    };
    let all = async { tokio::join!(uploader.sum(Streaming::new(late)), queued) };
    let (summed, stored) = timeout(SECOND * 10, all).await.expect("no deadlock");
    assert!(stored.into_iter().chain([summed]).all(|length| length.unwrap() == 3 * MIB));
}

#[tokio::test(start_paused = true)]
async fn waiting_handlers_and_watches_do_not_count() {
    let rig = Rig::of(Server::builder().request_memory_max(MIB)).await;
    let vault = rig.client().await.with_options(CallOptions::new().metadata("authorization", "a".repeat(5000)));
    let (mut puts, mut watches) = (Vec::new(), Vec::new());
    for _ in 0..250 {
        let putter = vault.clone();
        puts.push(tokio::spawn(async move { putter.put(Bytes::new()).await }));
        let mut values = vault.watch(vec![0; 5000].into());
        watches.push(tokio::spawn(async move { (values.next().await.is_some(), values.next().await.is_some()) }));
        sleep(SECOND / 100).await;
    }
    assert_eq!(vault.get(1).await.unwrap().len(), 1);
    assert!(watches.iter().all(|watch| !watch.is_finished()));
    rig.gate.close();
    assert!(join_all(puts).await.into_iter().all(|stored| stored.unwrap().is_ok()));
}

#[tokio::test(start_paused = true)]
async fn a_large_request_gets_its_window_at_once_while_that_fits_a_quarter_of_the_limit() {
    let request = put_request(3 * MIB);
    let (beginning, rest) = request.split_at(200_000);
    let rig = Rig::new().await;
    rig.gate.close();
    let mut sender = Sender::connect(&rig).await;
    let [first, second, third] = [(); 3].map(|()| sender.open());
    assert!(sender.send(first, beginning).await >= rest.len());
    assert!(sender.send(second, beginning).await <= MIB / 4, "the first window is charged");
    assert!(sender.send(first, rest).await <= MIB / 4, "no extra window outlasts its request");
    assert!(sender.send(third, beginning).await >= rest.len(), "a whole request returns its charge");
    sender.session.reset(third);
    assert!(sender.send(first, beginning).await >= rest.len(), "a cancelled request returns its charge");
}

#[tokio::test(start_paused = true)]
async fn a_request_is_not_refused_for_the_window_that_it_was_granted() {
    let request = put_request(3 * MIB);
    let rig = Rig::new().await;
    let mut sender = Sender::connect(&rig).await;
    let stream = sender.open();
    assert!(sender.send(stream, &request[..200_000]).await > 2 * MIB);
    rig.fill().await;
    sender.send(stream, &request[200_000..201_000]).await;
    sender.send(stream, &request[201_000..]).await;
    rig.gate.close();
    sender.send(stream, &[]).await;
    sender.assert_received(&proconsul_msgpack::to_vec(&(3 * MIB)).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_gets_its_error_wherever_its_first_frame_ends() {
    let request = put_request(3 * MIB);
    let rig = Rig::new().await;
    let mut sender = Sender::connect(&rig).await;
    let large = sender.open();
    sender.send(large, &request[..200_000]).await;
    rig.fill().await;
    for cut in 1..=request.len() - 3 * MIB {
        let stream = sender.open();
        sender.received.clear();
        sender.send(stream, &request[..cut]).await;
        sender.send(stream, &request[cut..1000]).await;
        sender.assert_received(b"request_memory_max");
    }
}
