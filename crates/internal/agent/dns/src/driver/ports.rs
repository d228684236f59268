//! The DNS ports: UDP and TCP on each address.
use std::{
    io,
    net::{SocketAddr, TcpListener as StdTcpListener, UdpSocket as StdUdpSocket},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use proconsul_budget::Work;
use proconsul_mux::internal::listen;
use proconsul_types::internal::{backoff::RetryBackoff, metric};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    runtime::Handle,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    datagrams::Datagrams,
    exchange::{framed, read_frame},
    shares::Destination,
    slots::Slots,
    waiting::{Waiter, WaitingSlots},
};
use crate::{Accepted, ListenerSettings, RecursorReply, Request, Transport, accept};

/// UDP queries that wait at one time, for a server, another datacenter or a recursor. Beyond it, a query for the slowest destination is
/// dropped, and its client repeats it. A query that is answered from local data never waits.
pub const WAITING_MAX: usize = 4096;
/// Part of [`WAITING_MAX`] that one client address may use.
pub(crate) const WAITING_PER_CLIENT_MAX: usize = 1024;
/// Open TCP connections. Further ones are closed at once.
pub const CONNECTIONS_MAX: usize = 1024;
/// Part of [`CONNECTIONS_MAX`] that one client address may use.
pub const CONNECTIONS_PER_CLIENT_MAX: usize = 256;
/// TCP queries that wait at one time. Beyond it, a query for the slowest destination gets SERVFAIL. It is less than
/// [`CONNECTIONS_MAX`], so that queries for a silent destination cannot hold every connection.
pub const TCP_WAITING_MAX: usize = CONNECTIONS_MAX / 4 * 3;
/// Part of [`TCP_WAITING_MAX`] that one client address may use.
pub(crate) const TCP_WAITING_PER_CLIENT_MAX: usize = CONNECTIONS_PER_CLIENT_MAX / 4 * 3;
/// Time in which a TCP client must send its next query, or take a response.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(8);

/// Time in which a new TCP connection must bring its first query.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a TCP query holds up the later queries of its connection. After it, responses are sent as they become ready.
const IN_ORDER_TIMEOUT: Duration = Duration::from_millis(250);
/// Time after which the client of a query is taken to have gone.
const WAITING_TIMEOUT: Duration = Duration::from_secs(30);
const DATAGRAM_BYTES_MAX: usize = 65535;
/// Tasks that read one UDP socket, if the runtime has as many threads.
const READERS_MAX: usize = 8;
/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1024;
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
    /// An address cannot be bound.
    pub fn bind(settings: &ListenerSettings) -> io::Result<Self> {
        let mut ports = Self { sockets: Vec::new(), addresses: Vec::new() };
        for &address in &settings.addresses {
            let (udp, tcp) = bind_both(address).map_err(|error| {
                let text = format!("cannot listen for DNS on {address}: {error}; change ports.dns or addresses.dns");
                io::Error::new(error.kind(), text)
            })?;
            ports.addresses.push(with_port_of(address, &tcp)?);
            ports.sockets.push((udp, tcp));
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
        let udp_waiting = WaitingSlots::new(WAITING_MAX, WAITING_PER_CLIENT_MAX);
        let tcp_waiting = WaitingSlots::new(TCP_WAITING_MAX, TCP_WAITING_PER_CLIENT_MAX);
        let connections = Slots::new(CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX);
        let mut tasks = JoinSet::new();
        for (udp, tcp) in self.sockets {
            let socket = Arc::new(Datagrams::new(udp)?);
            for _ in 0..Handle::current().metrics().num_workers().min(READERS_MAX) {
                tasks.spawn(serve_datagrams(Arc::clone(&socket), Arc::clone(responder), udp_waiting.clone()));
            }
            tasks.spawn(accept_connections(
                TcpListener::from_std(tcp)?,
                Arc::clone(responder),
                Arc::clone(&connections),
                tcp_waiting.clone(),
            ));
        }
        Ok(Serving { _tasks: tasks })
    }
}

fn bind_both(address: SocketAddr) -> io::Result<(StdUdpSocket, StdTcpListener)> {
    let mut attempts = 1..PORT_ATTEMPTS;
    loop {
        let tcp = listen::tcp(address, BACKLOG)?;
        match listen::udp(with_port_of(address, &tcp)?) {
            Err(_) if address.port() == 0 && attempts.next().is_some() => {}
            udp => return Ok((udp?, tcp)),
        }
    }
}

fn with_port_of(mut address: SocketAddr, listener: &StdTcpListener) -> io::Result<SocketAddr> {
    address.set_port(listener.local_addr()?.port());
    Ok(address)
}

/// Answers each datagram in turn. Only a query that has to wait gets a task.
async fn serve_datagrams(socket: Arc<Datagrams>, responder: Arc<dyn Respond>, slots: WaitingSlots) {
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
        let mut responding = respond(&responder, &slots, ends.client, Transport::Udp, query);
        let send = move |socket: Arc<Datagrams>, response: Vec<u8>| async move {
            if !response.is_empty()
                && let Err(error) = socket.send(&response, ends).await
            {
                tracing::debug!(client = %ends.client, %error, "a DNS response was not sent");
            }
        };
        if let Some(response) = (&mut responding).now_or_never() {
            send(Arc::clone(&socket), response.unwrap_or_default()).await;
        } else {
            let socket = Arc::clone(&socket);
            waiting.spawn(async move { send(socket, responding.await.unwrap_or_default()).await });
        }
    }
}

async fn accept_connections(
    listener: TcpListener,
    responder: Arc<dyn Respond>,
    slots: Arc<Slots>,
    waiting: WaitingSlots,
) {
    let mut connections = JoinSet::new();
    let mut backoff = RetryBackoff::new(Duration::from_millis(5), Duration::from_secs(1));
    loop {
        let (stream, client) = tokio::select! {
            biased;
            Some(_ended) = connections.join_next() => continue,
            accepted = listener.accept() => match accepted {
                Ok((stream, client)) => (stream, listen::canonical(client)),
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
        let waiting = waiting.clone();
        connections.spawn(async move {
            if let Err(error) = serve_connection(stream, client, &responder, &waiting).await {
                tracing::trace!(%client, %error, "a DNS connection closed");
            }
            drop(slot);
        });
    }
}

/// Answers the queries of a connection in their order, unless one is overdue: a resolver may send all its queries on one connection.
async fn serve_connection(
    mut stream: TcpStream,
    client: SocketAddr,
    responder: &Arc<dyn Respond>,
    slots: &WaitingSlots,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (reader, mut writer) = stream.split();
    // A stream keeps a partly read query while a response is written.
    let queries = stream::unfold(reader, |mut reader| async { Some((read_frame(&mut reader).await.ok()?, reader)) });
    let mut queries = pin!(queries.fuse());
    let mut overdue = FuturesUnordered::new();
    let mut patience = FIRST_QUERY_TIMEOUT;
    loop {
        let (response, query) = tokio::select! {
            biased;
            Some(finished) = overdue.next() => finished,
            query = queries.next(), if !queries.is_done() => {
                let Some(query) = query else { continue };
                let responding = respond(responder, slots, client, Transport::Tcp, &query);
                let mut responding = responding.map(|response| (response, query));
                if overdue.is_empty() && let Ok(finished) = timeout(IN_ORDER_TIMEOUT, &mut responding).await {
                    finished
                } else {
                    overdue.push(responding);
                    continue;
                }
            }
            () = sleep(patience), if overdue.is_empty() && !queries.is_done() => return Err(io::ErrorKind::TimedOut.into()),
            else => return Ok(()),
        };
        let is_abandoned = response.is_none();
        let response = response.or_else(|| Some(RecursorReply::failure(&Request::read(&query).ok()?)));
        if let Some(response) = response.filter(|response| !response.is_empty()) {
            timeout(IDLE_TIMEOUT, writer.write_all(&framed(&response)?)).await??;
        }
        // Unless another query is there, the connection is closed too, and so is free for other destinations.
        patience = if is_abandoned { Duration::ZERO } else { IDLE_TIMEOUT };
    }
}

/// Returns the response to any message; it is empty if the message gets none. `None`: the query has lost its slot, or timed out.
/// A panic costs only its own query.
fn respond(
    responder: &Arc<dyn Respond>,
    slots: &WaitingSlots,
    client: SocketAddr,
    transport: Transport,
    message: &[u8],
) -> impl Future<Output = Option<Vec<u8>>> + Unpin + Send + use<> {
    let ready = |response| std::future::ready(Some(response)).left_future();
    let request = match accept(message) {
        Accepted::Query(request) => request,
        Accepted::Rejected(response) => return ready(response),
        Accepted::Ignored => return ready(Vec::new()),
    };
    let waiter = Waiter::new(Destination::Local);
    let response = Arc::clone(responder).respond(client, transport, message.to_vec(), request);
    // A response that takes more than a turn, for a service with thousands of instances, is built on the pool for costly calls.
    let response = Work::write(0, 0).complete(Arc::clone(&waiter).scope(response).boxed()).boxed();
    let mut response = std::panic::AssertUnwindSafe(response).catch_unwind().map(Result::unwrap_or_default);
    if let Some(response) = (&mut response).now_or_never() {
        return ready(response);
    }
    let waiting = waiter.wait(slots, Some(client.ip()), timeout(WAITING_TIMEOUT, response));
    let finished = waiting.map(|outcome| {
        if outcome.is_none() {
            metrics::counter!(metric::DNS_REJECTED.name, "limit" => "waiting").increment(1);
        }
        outcome?.ok()
    });
    finished.boxed().right_future()
}
