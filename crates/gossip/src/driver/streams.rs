//! TCP streams between members. Each carries one request and one response.
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{sleep, timeout, timeout_at},
};

use super::{MemberStream, PoolShared, sockets};
use crate::{Assembler, Refusal, StreamId};

/// The maximum number of concurrent inbound streams. Further streams are closed.
pub const STREAMS_MAX: usize = 128;
/// The maximum number of concurrent inbound streams from one IP address. Further streams are closed.
pub const STREAMS_PER_PEER_MAX: usize = 32;
/// The maximum number of bytes that all inbound streams buffer together. The stream that would exceed the limit is closed.
pub const STREAM_BYTES_TOTAL_MAX: usize = 256 * 1024 * 1024;

/// Pause after an error of the listener, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const CHUNK_BYTES: usize = 64 * 1024;

/// Accounting for the limits on inbound streams, and the source address of outbound streams.
pub(super) struct Streams {
    source: IpAddr,
    timeout: Duration,
    by_peer: Mutex<HashMap<IpAddr, usize>>,
    bytes: AtomicUsize,
}

impl Streams {
    pub(super) fn new(timeout: Duration, source: IpAddr) -> Self {
        Self { source, timeout, by_peer: Mutex::default(), bytes: AtomicUsize::new(0) }
    }
}

/// Permit for one incoming stream: counts the stream and its bytes against the limits until it is dropped.
struct StreamPermit {
    shared: Arc<PoolShared>,
    peer: IpAddr,
    bytes: usize,
}

impl StreamPermit {
    fn take(shared: &Arc<PoolShared>, peer: IpAddr) -> Option<Self> {
        let mut by_peer = shared.streams.by_peer.lock();
        let open = by_peer.values().sum::<usize>();
        let here = by_peer.entry(peer).or_default();
        if open >= STREAMS_MAX || *here >= STREAMS_PER_PEER_MAX {
            return None;
        }
        *here += 1;
        drop(by_peer);
        Some(Self { shared: Arc::clone(shared), peer, bytes: 0 })
    }

    /// Counts bytes that the stream holds. Returns whether there is room for them.
    fn hold(&mut self, bytes: usize) -> bool {
        self.bytes += bytes;
        self.shared.streams.bytes.fetch_add(bytes, Relaxed) + bytes <= STREAM_BYTES_TOTAL_MAX
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.shared.streams.bytes.fetch_sub(self.bytes, Relaxed);
        let mut by_peer = self.shared.streams.by_peer.lock();
        if let Some(open) = by_peer.get_mut(&self.peer) {
            *open -= 1;
            if *open == 0 {
                by_peer.remove(&self.peer);
            }
        }
    }
}

/// Accepts streams until the future is dropped.
pub(super) async fn accept(shared: &Arc<PoolShared>) {
    loop {
        match shared.sockets.accept().await {
            Ok((stream, from)) => {
                drop(tokio::spawn(serve(Arc::clone(shared), stream, proconsul_mux::internal::listen::canonical(from))))
            }
            Err(error) => {
                tracing::debug!(%error, pool = shared.label, "no gossip stream was accepted");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Answers the message of a stream, unless the member is shut down first.
pub(super) async fn serve<IO: AsyncRead + AsyncWrite + Unpin>(shared: Arc<PoolShared>, stream: IO, from: SocketAddr) {
    shared.until_shutdown(answer(&shared, stream, from)).await;
}

async fn answer<IO: AsyncRead + AsyncWrite + Unpin>(shared: &Arc<PoolShared>, mut stream: IO, from: SocketAddr) {
    let Some(mut permit) = StreamPermit::take(shared, from.ip()) else { return };
    shared.counters.tcp_accepted.fetch_add(1, Relaxed);
    let limit = shared.streams.timeout;
    let read = timeout(limit, read(&mut stream, |bytes| permit.hold(bytes))).await;
    let message = match read {
        Ok(Ok(message)) => message,
        Ok(Err(ReadError::Refused(refusal))) => return shared.serf.lock().refuse(from, refusal, Instant::now()),
        // The peer was too slow, or closed without a message, as TCP health checks do.
        Ok(Err(ReadError::Ended(_))) | Err(_) => return,
    };
    let reply = shared.serf.lock().receive_stream(from, message, Instant::now());
    shared.wake.notify_one();
    shared.counters.tcp_sent_bytes.fetch_add(reply.bytes.len() as u64, Relaxed);
    let answered = async {
        stream.write_all(&reply.bytes).await?;
        stream.shutdown().await
    };
    if let Ok(Err(error)) = timeout(limit, answered).await {
        tracing::debug!(%from, %error, pool = shared.label, "a gossip stream was not answered");
    }
}

/// Opens an outbound stream, sends `bytes`, and passes the response or the error to [`Serf`](crate::Serf).
pub(super) async fn connect(
    shared: Arc<PoolShared>,
    id: StreamId,
    to: (SocketAddr, Option<Arc<str>>),
    bytes: Vec<u8>,
    deadline: Instant,
) {
    shared.counters.tcp_connected.fetch_add(1, Relaxed);
    shared.counters.tcp_sent_bytes.fetch_add(bytes.len() as u64, Relaxed);
    let exchange = async {
        let mut stream = open(&shared, &to).await.map_err(ReadError::Ended)?;
        stream.write_all(&bytes).await.map_err(ReadError::Ended)?;
        stream.flush().await.map_err(ReadError::Ended)?;
        read(&mut stream, |_| true).await
    };
    let Some(exchanged) = shared.until_shutdown(timeout_at(deadline.into(), exchange)).await else { return };
    let result = match exchanged {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("it did not answer in time".to_owned()),
    };
    let ended = shared.serf.lock().stream_ended(id, result, Instant::now());
    if let Some(waiting) = shared.waiting.lock().as_mut().and_then(|waiting| waiting.joins.remove(&id)) {
        let _ = waiting.send(ended);
    }
    shared.wake.notify_one();
}

async fn open(
    shared: &PoolShared,
    (address, name): &(SocketAddr, Option<Arc<str>>),
) -> io::Result<Box<dyn MemberStream>> {
    match shared.transport_to(name.as_ref()) {
        Some((transport, name)) => transport.connect(name).await,
        None => Ok(Box::new(sockets::connect(shared.streams.source, *address).await?)),
    }
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Ended(io::Error),
    #[error("it {0}")]
    Refused(Refusal),
}

/// Reads one message. `hold` is called with the length of each chunk, and returns false if the memory limit is
/// exceeded.
async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    mut hold: impl FnMut(usize) -> bool,
) -> Result<Vec<u8>, ReadError> {
    let mut assembler = Assembler::default();
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let length = stream.read(&mut chunk).await.map_err(ReadError::Ended)?;
        if length == 0 {
            return Err(ReadError::Ended(io::ErrorKind::UnexpectedEof.into()));
        }
        if !hold(length) {
            return Err(ReadError::Refused(Refusal::TooLong(STREAM_BYTES_TOTAL_MAX)));
        }
        if assembler.feed(&chunk[..length]).map_err(ReadError::Refused)? {
            return Ok(assembler.into_message());
        }
    }
}
