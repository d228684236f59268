//! Ports that no other test gets.
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// A TCP port that refuses connections until a server that is given its number listens on it.
///
/// While this value lives, Linux gives the port to nobody who asks for a free one. A server can still bind it, also
/// repeatedly, because both sockets have `SO_REUSEADDR` and the reserving socket does not listen.
///
/// Other systems may refuse that second bind, or drop connection attempts in silence, so the port is released there.
#[derive(Debug)]
pub struct ReservedPort {
    /// The port on 127.0.0.1.
    pub address: SocketAddr,
    _socket: Option<TcpSocket>,
}

impl ReservedPort {
    /// Reserves a port on every IPv4 address, since a server may bind 0.0.0.0. It needs no runtime.
    #[expect(clippy::new_without_default, reason = "each value is another port")]
    pub fn new() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("a socket option");
        socket.bind((Ipv4Addr::UNSPECIFIED, 0).into()).expect("a free port");
        let address = (Ipv4Addr::LOCALHOST, socket.local_addr().expect("it is bound").port()).into();
        Self { address, _socket: cfg!(target_os = "linux").then_some(socket) }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::{
        io::ErrorKind,
        net::{Shutdown, TcpListener, TcpStream},
        os::fd::OwnedFd,
    };

    use super::*;

    #[test]
    fn a_port_stays_taken_and_refuses_connections_before_and_after_a_server() {
        let port = ReservedPort::new();
        for _ in 0..2 {
            assert_eq!(TcpSocket::new_v4().unwrap().bind(port.address).unwrap_err().kind(), ErrorKind::AddrInUse);
            assert_eq!(TcpStream::connect(port.address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
            let server = TcpListener::bind(port.address).unwrap();
            TcpStream::connect(port.address).unwrap();
            // A child process of another test holds a copy of the descriptor until its `exec`, so a close alone may leave the
            // socket listening.
            TcpStream::from(OwnedFd::from(server)).shutdown(Shutdown::Both).unwrap();
        }
    }
}
