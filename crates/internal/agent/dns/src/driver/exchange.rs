//! One query to another DNS server, and its response.
use std::{
    hash::{BuildHasher, Hasher, RandomState},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::sleep,
};

use crate::{RecursorReply, Transport};

/// Longest datagram that is read from a recursor.
const DATAGRAM_BYTES_MAX: usize = 65535;

/// Time after which the next address of a recursor is asked, while the earlier ones may still respond.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(200);

/// Asks the addresses of one recursor in turn, and returns the first response with its address. The error is the last that occurred.
pub(super) async fn exchange_with_any(
    addresses: Vec<SocketAddr>,
    transport: Transport,
    query: &[u8],
    read: impl Fn(&[u8]) -> Option<RecursorReply> + Copy,
) -> io::Result<(SocketAddr, RecursorReply)> {
    let ask = |address| async move { io::Result::Ok((address, exchange(address, transport, query, read).await?)) };
    let mut remaining = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        attempts.extend(remaining.next().map(ask));
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(response)) => return Ok(response),
                Some(Err(error)) => last_error = error,
                None => return Err(last_error),
            },
            () = sleep(NEXT_ADDRESS_DELAY), if remaining.len() > 0 => {}
        }
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Request;

    #[tokio::test]
    async fn a_closed_and_a_silent_address_are_passed_over() {
        let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let sockets = [bind().await, bind().await, bind().await];
        let addresses = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        // A socket that is connected to another peer keeps its port, and rejects the query.
        sockets[0].connect(addresses[0]).await.unwrap();
        let (query, question) = RecursorReply::address_query("a.org.").unwrap();
        let read = |message: &[u8]| RecursorReply::read(message, 0, &question);
        let respond = async {
            let (_, client) = sockets[2].recv_from(&mut [0; 512]).await.unwrap();
            sockets[2].send_to(&RecursorReply::failure(&Request::read(&query).unwrap()), client).await.unwrap();
        };
        let (response, ()) = tokio::join!(exchange_with_any(addresses.into(), Transport::Udp, &query, read), respond);
        assert_eq!(response.unwrap().0, addresses[2]);
    }
}
