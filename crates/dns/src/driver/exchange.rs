//! One query to another DNS server, and its response.
use std::{
    hash::{BuildHasher, Hasher, RandomState},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
};

use crate::{RecursorReply, Transport};

/// Longest datagram that is read from a recursor.
const DATAGRAM_BYTES_MAX: usize = 65535;

/// Sends `query` from a new socket, and waits for a message that `read` accepts.
pub(super) async fn exchange(
    address: SocketAddr,
    transport: Transport,
    query: &[u8],
    read: impl Fn(&[u8]) -> Option<RecursorReply>,
) -> io::Result<RecursorReply> {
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
pub(super) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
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
