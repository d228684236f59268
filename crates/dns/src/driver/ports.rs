//! The DNS ports: UDP and TCP on each address.
use std::{
    io,
    net::{SocketAddr, TcpListener as StdTcpListener, UdpSocket as StdUdpSocket},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_budget::Work;
use proconsul_types::{backoff::RetryBackoff, metric};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    runtime::Handle,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    datagrams::Datagrams,
    recursors::{framed, read_frame},
    slots::Slots,
};
use crate::{Accepted, ListenerSettings, Request, Transport, accept};

/// UDP queries that wait at one time, for the leader, another datacenter or a recursor. Further ones are dropped, and their clients
/// repeat them. A query that is answered from local data never waits.
pub const WAITING_MAX: usize = 4096;
/// Part of [`WAITING_MAX`] that one client address may use.
pub const WAITING_PER_CLIENT_MAX: usize = 1024;
/// Open TCP connections. Further ones are closed at once.
pub const CONNECTIONS_MAX: usize = 1024;
/// Part of [`CONNECTIONS_MAX`] that one client address may use.
pub const CONNECTIONS_PER_CLIENT_MAX: usize = 256;
/// Time in which a TCP client must send its next query, or take a response.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(8);

/// Time in which a new TCP connection must bring its first query.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which the client of a UDP query is taken to have gone.
const WAITING_TIMEOUT: Duration = Duration::from_secs(30);
const DATAGRAM_BYTES_MAX: usize = 65535;
/// Tasks that read one UDP socket, if the runtime has as many threads.
const READERS_MAX: usize = 8;
/// Attempts to find a port that is free for both UDP and TCP.
const PORT_ATTEMPTS: usize = 32;

/// Maker of responses, usually around an [`Answerer`](super::Answerer).
pub trait Respond: Send + Sync + 'static {
    /// Returns the response to `request`, which was read from `query`. An empty response is not sent.
    fn respond(
        self: Arc<Self>,
        client: SocketAddr,
        transport: Transport,
        query: Vec<u8>,
        request: Request,
    ) -> BoxFuture<'static, Vec<u8>>;
}

/// Ports that are bound and not served yet.
#[derive(Debug)]
pub struct Ports {
    sockets: Vec<(StdUdpSocket, StdTcpListener)>,
    addresses: Vec<SocketAddr>,
}

/// Ports that are served until this is dropped.
#[derive(Debug)]
pub struct Serving {
    _tasks: JoinSet<()>,
}

impl Ports {
    /// Binds UDP and TCP on each address.
    ///
    /// # Errors
    /// An address cannot be bound, unless the port is [optional](ListenerSettings::is_optional).
    pub fn bind(settings: &ListenerSettings) -> io::Result<Self> {
        let mut ports = Self { sockets: Vec::new(), addresses: Vec::new() };
        for &address in &settings.addresses {
            match bind_both(address) {
                Ok((udp, tcp)) => {
                    ports.addresses.push(tcp.local_addr()?);
                    ports.sockets.push((udp, tcp));
                }
                Err(error) if settings.is_optional => {
                    tracing::warn!(%address, %error, "the default DNS port is not served; set ports.dns to a free port, or to -1");
                }
                Err(error) => {
                    let text =
                        format!("cannot listen for DNS on {address}: {error}; change ports.dns or addresses.dns");
                    return Err(io::Error::new(error.kind(), text));
                }
            }
        }
        Ok(ports)
    }

    /// Addresses that are bound.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Starts to answer, on the current runtime.
    ///
    /// # Errors
    /// The runtime does not take a socket.
    pub fn serve(self, responder: &Arc<dyn Respond>) -> io::Result<Serving> {
        let waiting = Slots::new(WAITING_MAX, WAITING_PER_CLIENT_MAX);
        let connections = Slots::new(CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX);
        let mut tasks = JoinSet::new();
        for (udp, tcp) in self.sockets {
            let socket = Arc::new(Datagrams::new(udp)?);
            for _ in 0..Handle::current().metrics().num_workers().min(READERS_MAX) {
                tasks.spawn(serve_datagrams(Arc::clone(&socket), Arc::clone(responder), Arc::clone(&waiting)));
            }
            tcp.set_nonblocking(true)?;
            tasks.spawn(accept_connections(
                TcpListener::from_std(tcp)?,
                Arc::clone(responder),
                Arc::clone(&connections),
            ));
        }
        Ok(Serving { _tasks: tasks })
    }
}

fn bind_both(address: SocketAddr) -> io::Result<(StdUdpSocket, StdTcpListener)> {
    let mut attempts = 1..PORT_ATTEMPTS;
    loop {
        let tcp = StdTcpListener::bind(address)?;
        match StdUdpSocket::bind(tcp.local_addr()?) {
            Err(_) if address.port() == 0 && attempts.next().is_some() => {}
            udp => return Ok((udp?, tcp)),
        }
    }
}

/// Answers each datagram in turn. Only a query that has to wait gets a task.
async fn serve_datagrams(socket: Arc<Datagrams>, responder: Arc<dyn Respond>, slots: Arc<Slots>) {
    let (mut buffer, mut waiting) = (vec![0; DATAGRAM_BYTES_MAX], JoinSet::new());
    loop {
        let (len, ends) = tokio::select! {
            biased;
            Some(_ended) = waiting.join_next() => continue,
            received = socket.receive(&mut buffer) => match received {
                Ok(received) => received,
                Err(error) => {
                    tracing::debug!(%error, "a DNS datagram was not received");
                    continue;
                }
            },
        };
        let query = buffer.get(..len).unwrap_or_default();
        let mut responding = respond(&responder, ends.client, Transport::Udp, query);
        let send = move |socket: Arc<Datagrams>, response: Vec<u8>| async move {
            if !response.is_empty()
                && let Err(error) = socket.send(&response, ends).await
            {
                tracing::debug!(client = %ends.client, %error, "a DNS response was not sent");
            }
        };
        if let Some(response) = (&mut responding).now_or_never() {
            send(Arc::clone(&socket), response).await;
        } else if let Some(slot) = slots.take(ends.client.ip()) {
            let socket = Arc::clone(&socket);
            waiting.spawn(async move {
                send(socket, timeout(WAITING_TIMEOUT, responding).await.unwrap_or_default()).await;
                drop(slot);
            });
        } else {
            metrics::counter!(metric::DNS_REJECTED.name, "limit" => "waiting").increment(1);
        }
    }
}

async fn accept_connections(listener: TcpListener, responder: Arc<dyn Respond>, slots: Arc<Slots>) {
    let mut connections = JoinSet::new();
    let mut backoff = RetryBackoff::new(Duration::from_millis(5), Duration::from_secs(1));
    loop {
        let (stream, client) = tokio::select! {
            biased;
            Some(_ended) = connections.join_next() => continue,
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "a DNS connection was not accepted");
                    sleep(backoff.next_pause()).await;
                    continue;
                }
            },
        };
        backoff.reset();
        let Some(slot) = slots.take(client.ip()) else {
            metrics::counter!(metric::DNS_REJECTED.name, "limit" => "connections").increment(1);
            continue;
        };
        let responder = Arc::clone(&responder);
        connections.spawn(async move {
            if let Err(error) = serve_connection(stream, client, &responder).await {
                tracing::trace!(%client, %error, "a DNS connection closed");
            }
            drop(slot);
        });
    }
}

async fn serve_connection(mut stream: TcpStream, client: SocketAddr, responder: &Arc<dyn Respond>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut patience = FIRST_QUERY_TIMEOUT;
    loop {
        let query = timeout(patience, read_frame(&mut stream)).await??;
        let response = timeout(WAITING_TIMEOUT, respond(responder, client, Transport::Tcp, &query)).await?;
        if !response.is_empty() {
            timeout(IDLE_TIMEOUT, stream.write_all(&framed(&response)?)).await??;
        }
        patience = IDLE_TIMEOUT;
    }
}

/// Returns the response to any message; it is empty if the message gets none. A panic costs only its own query.
fn respond(
    responder: &Arc<dyn Respond>,
    client: SocketAddr,
    transport: Transport,
    message: &[u8],
) -> impl Future<Output = Vec<u8>> + Unpin + Send + use<> {
    let response = match accept(message) {
        Accepted::Query(request) => {
            // A response that takes more than a turn, for a service with thousands of instances, is built on the pool for costly calls.
            let response = Arc::clone(responder).respond(client, transport, message.to_vec(), request);
            Work::write(0, 0).complete(response).boxed()
        }
        Accepted::Rejected(response) => std::future::ready(response).boxed(),
        Accepted::Ignored => std::future::ready(Vec::new()).boxed(),
    };
    std::panic::AssertUnwindSafe(response).catch_unwind().map(Result::unwrap_or_default)
}
