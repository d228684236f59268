//! Binds a member's UDP socket and TCP listener to the same port, and sends, receives and connects through them.
use std::{
    future::poll_fn,
    io,
    net::{IpAddr, SocketAddr},
    task::{Context, Poll},
};

use parking_lot::Mutex;
use proconsul_mux::internal::listen;
use socket2::SockRef;
use tokio::{
    io::ReadBuf,
    net::{TcpListener, TcpSocket, TcpStream, UdpSocket},
};

/// Receive buffer of the UDP socket, in bytes: packets of a large pool come in bursts.
const RECEIVE_BYTES: usize = 2 * 1024 * 1024;

/// Attempts to find a port that is free for both TCP and UDP.
const ATTEMPTS: usize = 10;

/// Length of the listener's accept queue.
const BACKLOG: i32 = 128;

/// A member's UDP socket and TCP listener.
///
/// Tasks borrow them for one poll at a time and own neither, so that [`close`](Self::close) frees the port before it returns.
pub(super) struct Sockets {
    open: Mutex<Option<(UdpSocket, TcpListener)>>,
    /// Local address of the UDP socket. It is `::` if the socket serves both IPv4 and IPv6.
    bound: SocketAddr,
}

impl Sockets {
    pub(super) fn bind(address: SocketAddr) -> io::Result<Self> {
        let (udp, tcp) = bind(address)?;
        Ok(Self { bound: udp.local_addr()?, open: Mutex::new(Some((udp, tcp))) })
    }

    pub(super) fn port(&self) -> u16 {
        self.bound.port()
    }

    /// Closes both sockets. This wakes no task that waits for them: the member's stop signal does that.
    pub(super) fn close(&self) {
        *self.open.lock() = None;
    }

    /// Receives a packet, and returns its length and its sender.
    pub(super) async fn receive(&self, packet: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let mut packet = ReadBuf::new(packet);
        let from = self.poll_while_open(|(udp, _), context| udp.poll_recv_from(context, &mut packet)).await?;
        Ok((packet.filled().len(), from))
    }

    /// As [`receive`](Self::receive), but fails with `WouldBlock` if no packet is waiting.
    pub(super) fn try_receive(&self, packet: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.open.lock().as_ref().ok_or(io::ErrorKind::WouldBlock)?.0.try_recv_from(packet)
    }

    pub(super) async fn send(&self, packet: &[u8], to: SocketAddr) -> io::Result<usize> {
        let to = listen::destination(self.bound, to);
        self.poll_while_open(|(udp, _), context| udp.poll_send_to(context, packet, to)).await
    }

    pub(super) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.poll_while_open(|(_, tcp), context| tcp.poll_accept(context)).await
    }

    /// Polls a socket until it is ready. Once the sockets are closed, the future stays pending.
    async fn poll_while_open<T>(
        &self,
        mut poll: impl FnMut(&(UdpSocket, TcpListener), &mut Context<'_>) -> Poll<T>,
    ) -> T {
        poll_fn(|context| self.open.lock().as_ref().map_or(Poll::Pending, |sockets| poll(sockets, context))).await
    }
}

/// Binds both protocols to one port.
fn bind(address: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let mut attempt = 1;
    loop {
        let tcp = TcpListener::from_std(listen::tcp(address, BACKLOG)?)?;
        let port = tcp.local_addr()?.port();
        match open_udp(SocketAddr::new(address.ip(), port)) {
            Ok(udp) => return Ok((udp, tcp)),
            // The operating system chose a port that is taken for the other protocol.
            Err(error) if address.port() == 0 && error.kind() == io::ErrorKind::AddrInUse && attempt < ATTEMPTS => {
                attempt += 1;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Connects from the member's bind address, which is the address that firewalls know. The operating system chooses the source if that
/// address cannot reach the destination.
pub(super) async fn connect(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    let can_reach = from.is_ipv4() == to.is_ipv4() && (!from.is_loopback() || to.ip().is_loopback());
    if can_reach && !from.is_unspecified() {
        socket.bind(SocketAddr::new(from, 0))?;
    }
    socket.connect(to).await
}

fn open_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = listen::udp(address)?;
    // The member also works with a smaller buffer, so a failure is ignored.
    let _ = SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BYTES);
    UdpSocket::from_std(socket)
}

// These tests need several loopback addresses, and systems other than Linux have only one.
#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::{Config, Pool, PoolOptions, SerfConfig, Tags};

    #[tokio::test]
    async fn streams_come_from_the_bind_address() {
        let bind = SocketAddr::from(([127, 0, 0, 7], 0));
        let options = PoolOptions { bind, advertise: None, snapshot: None, rejoin_after_leave: false, label: "lan" };
        let (pool, _events) = Pool::start(SerfConfig::new("a", Tags::new(), Config::lan()), options).await.unwrap();
        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [peer.local_addr().unwrap().to_string()];
        let (_, source) = tokio::join!(pool.join(&addresses, true), async { peer.accept().await.unwrap().1 });
        assert_eq!(source.ip(), bind.ip());
    }

    #[tokio::test]
    async fn a_member_on_the_unspecified_address_is_joined_over_every_family_of_the_machine() {
        let start = async |name: &str, bind: &str, advertise| {
            let bind = bind.parse().unwrap();
            let options = PoolOptions { bind, advertise, snapshot: None, rejoin_after_leave: false, label: "lan" };
            Pool::start(SerfConfig::new(name, Tags::new(), Config::lan()), options).await
        };
        let (pool, _events) = start("a", "0.0.0.0:0", Some([127, 0, 0, 1].into())).await.unwrap();
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for (name, host) in [("b", "127.0.0.1"), ("c", if has_ipv6 { "[::1]" } else { "127.0.0.2" })] {
            let (other, _events) = start(name, &format!("{host}:0"), None).await.unwrap();
            assert_eq!(other.join(&[format!("{host}:{}", pool.address().port())], true).await.unwrap(), 1);
        }
    }
}
