//! Controls `TCP_USER_TIMEOUT` on a connection that another task owns.
use std::{
    io,
    ops::Range,
    sync::{Arc, Weak},
    time::Duration,
};

use socket2::{SockRef, Socket};
use tokio::net::TcpStream;

use super::{Dialled, Io};

/// A handle that sets how long a connection's sent data may stay unacknowledged. After that time, the kernel drops the connection and
/// discards its undelivered bytes.
///
/// This is Linux's `TCP_USER_TIMEOUT`, which gRPC also sets (gRFC A18). It has no effect on other systems. Holding this handle does not
/// keep the connection open.
#[derive(Clone, Debug)]
pub struct UserTimeout(Weak<SecondDescriptor>);

impl UserTimeout {
    /// Returns a handle for setting the connection's user timeout. The handle still works after the connection has moved to another
    /// task.
    ///
    /// The first call for a connection duplicates its file descriptor. That call's `after_close` becomes the timeout when the
    /// connection is dropped. Later calls ignore `after_close`.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub fn of(dialled: &mut Dialled, after_close: Duration) -> io::Result<Self> {
        let descriptor = match (dialled.second_descriptor.take(), &mut dialled.io) {
            (Some(descriptor), _) => descriptor,
            (None, Io::Plain(socket)) => SecondDescriptor::of(socket, after_close)?,
            #[cfg(feature = "tls")]
            (None, Io::Tls(io)) => SecondDescriptor::of(io.socket_mut(), after_close)?,
        };
        Ok(dialled.second_descriptor.insert(descriptor).user_timeout())
    }

    /// Sets the timeout, which also applies to data that is already in flight. `None` restores the system's default.
    ///
    /// # Errors
    /// The kernel has rejected the option.
    pub fn set(&self, limit: Option<Duration>) -> io::Result<()> {
        self.0.upgrade().map_or(Ok(()), |descriptor| set(&descriptor.socket, limit))
    }

    /// Returns the range of stream offsets that have been written but not yet acknowledged, or `None` if it is unknown, as outside
    /// Linux.
    ///
    /// These are the only bytes that the timeout can still keep from reaching the peer.
    pub fn undelivered(&self) -> Option<Range<u64>> {
        undelivered(&self.0.upgrade()?.socket)
    }

    /// Returns true if the connection has been dropped.
    pub fn is_closed(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// A duplicate of a connection's descriptor, which lives as long as the connection.
#[derive(Debug)]
pub(super) struct SecondDescriptor {
    socket: Socket,
    after_close: Duration,
}

impl SecondDescriptor {
    fn of(stream: &TcpStream, after_close: Duration) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { socket: SockRef::from(stream).try_clone()?, after_close }))
    }

    fn user_timeout(self: &Arc<Self>) -> UserTimeout {
        UserTimeout(Arc::downgrade(self))
    }
}

impl Drop for SecondDescriptor {
    fn drop(&mut self) {
        // The kernel keeps retransmitting unacknowledged data after a socket is closed. This is the last chance to limit how long it
        // does so.
        if let Err(error) = set(&self.socket, Some(self.after_close)) {
            tracing::debug!(%error, "TCP_USER_TIMEOUT could not be set");
        }
    }
}

#[cfg(target_os = "linux")]
fn set(socket: &Socket, limit: Option<Duration>) -> io::Result<()> {
    socket.set_tcp_user_timeout(limit)
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "it can fail on Linux")]
fn set(_socket: &Socket, _limit: Option<Duration>) -> io::Result<()> {
    Ok(())
}

/// Queries the socket's acknowledged and queued byte counts over netlink, as `ss` does (see `sock_diag(7)`). An ioctl on the socket
/// would need `unsafe`.
#[cfg(target_os = "linux")]
fn undelivered(socket: &Socket) -> Option<Range<u64>> {
    use std::{io::Read, net::IpAddr};

    const AF_NETLINK: i32 = 16;
    const NETLINK_SOCK_DIAG: i32 = 4;
    const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
    const NLM_F_REQUEST: [u8; 2] = 1_u16.to_ne_bytes();
    const IPPROTO_TCP: u8 = 6;
    const INET_DIAG_INFO: u16 = 2;
    const REQUEST_BYTES: u32 = 72;
    // Byte offsets in the kernel's netlink `sock_diag` response: of the field `idiag_wqueue`, and of the list of netlink attributes. The
    // third is the offset of `tcpi_bytes_acked` within the attribute `INET_DIAG_INFO`.
    const QUEUED_AT: usize = 76;
    const ATTRIBUTES_AT: usize = 88;
    const ACKNOWLEDGED_AT: usize = 124;

    let own = socket.local_addr().ok()?;
    let ends = [own.as_socket()?, socket.peer_addr().ok()?.as_socket()?];
    // A `nlmsghdr`, and an `inet_diag_req_v2` without an interface or a cookie.
    let mut request = [&REQUEST_BYTES.to_ne_bytes()[..], &SOCK_DIAG_BY_FAMILY, &NLM_F_REQUEST, &[0; 8]].concat();
    request.extend([u8::try_from(own.family()).ok()?, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0, 0, 0, 0, 0]);
    request.extend(ends.iter().flat_map(|end| end.port().to_be_bytes()));
    for end in ends {
        match end.ip() {
            IpAddr::V4(ip) => request.extend(ip.octets().into_iter().chain([0; 12])),
            IpAddr::V6(ip) => request.extend(ip.octets()),
        }
    }
    request.extend([0; 4].into_iter().chain([0xff; 8]));

    // Send the netlink `sock_diag` request. The kernel queues the answer before `send` returns, so a non-blocking read finds it.
    let kind = socket2::Type::DGRAM.nonblocking();
    let mut kernel = Socket::new(AF_NETLINK.into(), kind, Some(NETLINK_SOCK_DIAG.into())).ok()?;
    let mut buffer = [0; 1024];
    let length = kernel.send(&request).and_then(|_| kernel.read(&mut buffer)).ok()?;
    let response = buffer.get(..length).filter(|_| buffer[4..6] == SOCK_DIAG_BY_FAMILY)?;

    let queued = u32::from_ne_bytes(*response.get(QUEUED_AT..)?.first_chunk()?);
    let mut attributes = response.get(ATTRIBUTES_AT..)?;
    loop {
        let length = usize::from(u16::from_ne_bytes(*attributes.first_chunk()?)).max(4);
        if attributes.get(2..4)? == INET_DIAG_INFO.to_ne_bytes() {
            let acknowledged = u64::from_ne_bytes(*attributes.get(ACKNOWLEDGED_AT..length)?.first_chunk()?);
            return Some(acknowledged..acknowledged + u64::from(queued));
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(not(target_os = "linux"))]
fn undelivered(_socket: &Socket) -> Option<Range<u64>> {
    None
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_limit_follows_its_handle_and_then_the_close() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let current = || SockRef::from(&stream).tcp_user_timeout().unwrap();
        let descriptor = SecondDescriptor::of(&stream, Duration::from_secs(1)).unwrap();
        let handle = descriptor.user_timeout();
        for limit in [Some(Duration::from_secs(7)), None] {
            handle.set(limit).unwrap();
            assert_eq!((current(), handle.is_closed()), (limit, false));
        }
        drop(descriptor);
        handle.set(None).unwrap();
        assert_eq!((current(), handle.is_closed()), (Some(Duration::from_secs(1)), true));
    }

    #[tokio::test]
    async fn bytes_behind_a_closed_window_are_not_delivered_until_the_peer_reads() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let descriptor = SecondDescriptor::of(&stream, Duration::from_secs(1)).unwrap();
        let handle = descriptor.user_timeout();
        let Range { start, end } = handle.undelivered().unwrap();
        assert_eq!(start, end);
        let written: usize = std::iter::from_fn(|| descriptor.socket.send(&[0; 1 << 16]).ok()).sum();
        assert!(!handle.undelivered().unwrap().is_empty());
        let (mut peer, _) = listener.accept().unwrap();
        io::Read::read_exact(&mut peer, &mut vec![0; written]).unwrap();
        // Send one byte back. Its TCP segment also acknowledges all the data, so once it is readable, nothing is left unacknowledged.
        io::Write::write_all(&mut peer, &[0]).unwrap();
        stream.readable().await.unwrap();
        let end = end + written as u64;
        assert_eq!(handle.undelivered(), Some(end..end));
    }
}
