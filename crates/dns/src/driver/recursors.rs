//! Exchanges with the servers in `recursors`.
use std::{
    hash::{BuildHasher, Hasher, RandomState},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use proconsul_types::metric;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket, lookup_host},
    sync::Semaphore,
    time::timeout,
};

use crate::{
    ExternalRecord, ListenerSettings, Question, RecursorReply, RecursorStrategy, Request, Transport, shuffle::Shuffle,
};

/// Queries that wait for recursors at one time; each has a socket. Further ones get SERVFAIL, so silent recursors cannot use up the
/// file descriptors or the slots that lookups in the catalog need.
pub const RECURSIONS_MAX: usize = 512;

/// Longest datagram that is read from a recursor.
const DATAGRAM_BYTES_MAX: usize = 65535;

pub(super) struct Recursors {
    in_flight: Semaphore,
}

impl Recursors {
    pub(super) fn new() -> Self {
        Self { in_flight: Semaphore::new(RECURSIONS_MAX) }
    }

    /// Forwards a client's query by the transport on which it came, and returns the response.
    pub(super) async fn forward(
        &self,
        settings: &ListenerSettings,
        transport: Transport,
        query: &[u8],
        request: &Request,
    ) -> Vec<u8> {
        let reply = match &request.question {
            Some(question) => self.ask(settings, transport, query.to_vec(), question).await,
            None => None,
        };
        reply.map_or_else(|| RecursorReply::failure(request), |reply| reply.into_response(request, transport))
    }

    /// Returns the aliases and IPv4 addresses of a name; none if no recursor answers.
    pub(super) async fn resolve(&self, settings: &ListenerSettings, name: &str) -> Vec<ExternalRecord> {
        let Some((query, question)) = RecursorReply::address_query(name) else { return Vec::new() };
        let reply = self.ask(settings, Transport::Udp, query, &question).await;
        reply.map(RecursorReply::into_records).unwrap_or_default()
    }

    /// Tries each recursor in turn, until one gives a final response.
    async fn ask(
        &self,
        settings: &ListenerSettings,
        transport: Transport,
        mut query: Vec<u8>,
        question: &Question,
    ) -> Option<RecursorReply> {
        let Ok(_permit) = self.in_flight.try_acquire() else {
            metrics::counter!(metric::DNS_REJECTED.name, "limit" => "recursions").increment(1);
            return None;
        };
        let mut recursors: Vec<&str> = settings.recursors.iter().map(String::as_str).collect();
        if settings.recursor_strategy == RecursorStrategy::Random {
            Shuffle::new(random()).list(&mut recursors);
        }
        for recursor in recursors {
            let id = random() as u16;
            *query.first_chunk_mut()? = id.to_be_bytes();
            let exchange = exchange(recursor, transport, &query, |message| RecursorReply::read(message, id, question));
            match timeout(settings.recursor_timeout, exchange).await {
                Ok(Ok(reply)) if reply.is_final() => return Some(reply),
                Ok(Ok(_)) => tracing::debug!(recursor, name = question.name, "the recursor returned an error code"),
                Ok(Err(error)) => tracing::debug!(recursor, name = question.name, %error, "the recursor failed"),
                Err(_) => tracing::debug!(recursor, name = question.name, "the recursor did not respond in time"),
            }
        }
        metrics::counter!(metric::DNS_RECURSION_FAILED.name).increment(1);
        None
    }
}

async fn exchange(
    recursor: &str,
    transport: Transport,
    query: &[u8],
    read: impl Fn(&[u8]) -> Option<RecursorReply>,
) -> io::Result<RecursorReply> {
    let address = lookup_host(recursor).await?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    if transport == Transport::Tcp {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(&framed(query)?).await?;
        let message = read_frame(&mut stream).await?;
        return read(&message).ok_or_else(|| io::Error::other("its response does not belong to the query"));
    }
    // A new socket for each query has a random port, and a connected socket receives only from the recursor.
    let local: SocketAddr =
        if address.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() };
    let socket = UdpSocket::bind(local).await?;
    socket.connect(address).await?;
    socket.send(query).await?;
    let mut message = Vec::with_capacity(DATAGRAM_BYTES_MAX);
    loop {
        message.clear();
        socket.recv_buf(&mut message).await?;
        // A forged or late datagram must not end the wait for the true response.
        if let Some(reply) = read(&message) {
            return Ok(reply);
        }
    }
}

/// Puts a message's length before it, as DNS over TCP has it.
pub(super) fn framed(message: &[u8]) -> io::Result<Vec<u8>> {
    let len = u16::try_from(message.len()).map_err(|_| io::Error::other("the message is too long for TCP"))?;
    Ok([&len.to_be_bytes(), message].concat())
}

/// Reads one message of DNS over TCP. The buffer grows with the bytes that arrive, not with the declared length.
pub(super) async fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let (len, mut message) = (stream.read_u16().await?, Vec::new());
    stream.take(len.into()).read_to_end(&mut message).await?;
    if message.len() < len.into() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(message)
}

/// Returns a number that nobody else can predict: the standard hasher is keyed by the operating system's randomness.
pub(super) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}
