//! Binds the listening sockets for all ports of an agent.
//!
//! As in Go, `0.0.0.0` and `::` both mean every IPv4 and IPv6 address. Such a dual-stack socket reports an IPv4 peer as
//! `::ffff:a.b.c.d`, so pass every peer's address through [`canonical`] before it is counted, compared or logged.
//!
//! Applications built on these crates use [`tcp_exactly`] instead, for which `0.0.0.0` means IPv4 only.
use std::{
    io,
    net::{Ipv6Addr, SocketAddr, TcpListener, UdpSocket},
};

use socket2::{Domain, Socket, Type};

/// Returns a non-blocking listener whose kernel queue holds `backlog` connections.
///
/// # Errors
/// An error of the operating system.
pub fn tcp(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    listening(bind(address, open_tcp)?, backlog)
}

/// Like [`tcp`], but `0.0.0.0` listens on IPv4 alone.
///
/// # Errors
/// An error of the operating system.
pub fn tcp_exactly(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    listening(bind_exactly(address, open_tcp)?, backlog)
}

fn open_tcp(domain: Domain) -> io::Result<Socket> {
    let socket = Socket::new(domain, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    Ok(socket)
}

fn listening(socket: Socket, backlog: i32) -> io::Result<TcpListener> {
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Returns a non-blocking UDP socket.
///
/// # Errors
/// An error of the operating system.
pub fn udp(address: SocketAddr) -> io::Result<UdpSocket> {
    bind(address, |domain| Socket::new(domain, Type::DGRAM, None)).map(Into::into)
}

/// Converts an IPv4-mapped IPv6 address (`::ffff:a.b.c.d`) to plain IPv4. Any other address is returned unchanged.
pub fn canonical(peer: SocketAddr) -> SocketAddr {
    match peer.ip().to_canonical() {
        ip if ip.is_ipv4() => SocketAddr::new(ip, peer.port()),
        _ => peer,
    }
}

/// Converts the destination `to` for a UDP socket that is bound to `local`. An IPv6 socket needs an IPv4 destination in IPv4-mapped
/// form.
pub fn destination(local: SocketAddr, to: SocketAddr) -> SocketAddr {
    match to {
        SocketAddr::V4(to) if local.is_ipv6() => (to.ip().to_ipv6_mapped(), to.port()).into(),
        _ => to,
    }
}

/// Binds a socket that `open` creates. An unspecified address is bound dual-stack. If that fails, as on a machine without IPv6, the
/// address is bound as given.
fn bind(address: SocketAddr, open: impl Fn(Domain) -> io::Result<Socket>) -> io::Result<Socket> {
    if address.ip().is_unspecified() {
        match bind_exactly((Ipv6Addr::UNSPECIFIED, address.port()).into(), &open) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
    bind_exactly(address, open)
}

/// Binds a socket in the IP family of `address`. `::` also accepts IPv4, regardless of the system's default for `IPV6_V6ONLY`.
fn bind_exactly(address: SocketAddr, open: impl Fn(Domain) -> io::Result<Socket>) -> io::Result<Socket> {
    let socket = open(Domain::for_address(address))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    const ANY: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

    #[test]
    fn the_unspecified_address_has_every_family_of_the_machine() {
        let listener = tcp(ANY, 8).unwrap();
        listener.set_nonblocking(false).unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert_eq!(canonical(listener.accept().unwrap().1), client.local_addr().unwrap());
        let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), has_ipv6);
    }

    #[test]
    fn a_machine_without_ipv6_gets_ipv4() {
        let open = |domain| match domain {
            Domain::IPV6 => Err(io::ErrorKind::Unsupported.into()),
            _ => Socket::new(domain, Type::DGRAM, None),
        };
        assert_eq!(UdpSocket::from(bind(ANY, open).unwrap()).local_addr().unwrap().ip(), ANY.ip());
    }

    #[test]
    fn a_datagram_reaches_an_ipv4_peer() {
        let (socket, peer) = (udp(ANY).unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        socket.send_to(b"a", destination(socket.local_addr().unwrap(), peer.local_addr().unwrap())).unwrap();
        assert_eq!(peer.recv(&mut [0; 2]).unwrap(), 1);
    }
}
