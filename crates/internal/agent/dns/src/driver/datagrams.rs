//! A UDP socket that responds from the address to which the query was sent.
//!
//! On a socket that is bound to 0.0.0.0 or `::`, the kernel would choose the source address by the route to the client. On a host with
//! several addresses, such as a container bridge beside the LAN, that can be another address, and the client drops the response.
use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use nix::sys::socket::{getsockopt, setsockopt, sockopt::RcvBuf};
use proconsul_mux::internal::listen;
use tokio::net::UdpSocket;

/// Size that is requested for the receive buffer. When a destination is given up, all its queries are answered at once, and new queries
/// wait in the buffer meanwhile. Linux's default holds about 250 queries.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;

/// Both ends of a datagram.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) client: SocketAddr,
    /// Destination of the query; `None`: the socket has only one address.
    local: Option<IpAddr>,
}

#[derive(Debug)]
pub(super) struct Datagrams {
    socket: UdpSocket,
    address: SocketAddr,
    reports_destination: bool,
}

impl Datagrams {
    pub(super) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let reports_destination = address.ip().is_unspecified() && packet_info::enable(&socket, address)?;
        if getsockopt(&socket, RcvBuf).is_ok_and(|bytes| bytes < RECEIVE_BUFFER_BYTES) {
            let _the_default_works_too = setsockopt(&socket, RcvBuf, &RECEIVE_BUFFER_BYTES);
        }
        Ok(Self { socket: UdpSocket::from_std(socket)?, address, reports_destination })
    }

    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
        let (len, ends) = if self.reports_destination {
            packet_info::receive(&self.socket, buffer).await?
        } else {
            let (len, client) = self.socket.recv_from(buffer).await?;
            (len, Ends { client, local: None })
        };
        Ok((len, Ends { client: listen::canonical(ends.client), ..ends }))
    }

    pub(super) async fn send(&self, message: &[u8], ends: Ends) -> io::Result<usize> {
        let client = listen::destination(self.address, ends.client);
        match ends.local {
            Some(local) => packet_info::send(&self.socket, message, client, local).await,
            None => self.socket.send_to(message, client).await,
        }
    }
}

#[cfg(target_os = "linux")]
mod packet_info {
    use std::{
        io::{self, IoSlice, IoSliceMut},
        net::{IpAddr, Ipv4Addr, SocketAddr},
        os::fd::AsRawFd,
    };

    use nix::{
        libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo},
        sys::socket::{
            ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
        },
    };
    use tokio::{io::Interest, net::UdpSocket};

    use super::Ends;

    pub(super) fn enable(socket: &std::net::UdpSocket, address: SocketAddr) -> io::Result<bool> {
        match address {
            SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?,
            SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(true)
    }

    pub(super) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
        let mut control = nix::cmsg_space!(in6_pktinfo);
        let receive = || {
            let mut parts = [IoSliceMut::new(buffer)];
            let got =
                recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
            let client = got.address.and_then(|from| {
                let v4 = from.as_sockaddr_in().map(|from| SocketAddr::V4((*from).into()));
                v4.or_else(|| from.as_sockaddr_in6().map(|from| SocketAddr::V6((*from).into())))
            });
            let local = got.cmsgs()?.find_map(|message| match message {
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    Some(IpAddr::from(Ipv4Addr::from_bits(u32::from_be(info.ipi_spec_dst.s_addr))))
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::from(info.ipi6_addr.s6_addr)),
                _ => None,
            });
            Ok((got.bytes, Ends { client: client.ok_or(io::ErrorKind::InvalidData)?, local }))
        };
        socket.async_io(Interest::READABLE, receive).await
    }

    pub(super) async fn send(socket: &UdpSocket, message: &[u8], to: SocketAddr, from: IpAddr) -> io::Result<usize> {
        let send_with = |source: ControlMessage<'_>| {
            let (parts, to) = ([IoSlice::new(message)], SockaddrStorage::from(to));
            Ok(sendmsg(socket.as_raw_fd(), &parts, &[source], MsgFlags::empty(), Some(&to))?)
        };
        let send = || match from {
            IpAddr::V4(from) => send_with(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr { s_addr: from.to_bits().to_be() },
                ipi_addr: in_addr { s_addr: 0 },
            })),
            IpAddr::V6(from) => send_with(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr { s6_addr: from.octets() },
                ipi6_ifindex: 0,
            })),
        };
        socket.async_io(Interest::WRITABLE, send).await
    }
}

/// Elsewhere the kernel chooses the source address.
#[cfg(not(target_os = "linux"))]
mod packet_info {
    use super::{Ends, IpAddr, SocketAddr, UdpSocket, io};

    pub(super) fn enable(_: &std::net::UdpSocket, _: SocketAddr) -> io::Result<bool> {
        Ok(false)
    }

    pub(super) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
        socket.recv_from(buffer).await.map(|(len, client)| (len, Ends { client, local: None }))
    }

    pub(super) async fn send(socket: &UdpSocket, message: &[u8], to: SocketAddr, _: IpAddr) -> io::Result<usize> {
        socket.send_to(message, to).await
    }
}

// Other systems have only one loopback address.
#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_of_either_family_appears_as_itself_and_is_answered_from_the_address_that_it_asked() {
        let server = Datagrams::new(listen::udp(([0, 0, 0, 0], 0).into()).unwrap()).unwrap();
        let has_ipv6 = std::net::UdpSocket::bind("[::1]:0").is_ok();
        for (own, asked) in [("127.0.0.1", "127.0.0.5")].into_iter().chain(has_ipv6.then_some(("::1", "::1"))) {
            let client = UdpSocket::bind((own, 0)).await.unwrap();
            client.send_to(b"query", (asked, server.address.port())).await.unwrap();
            let (_, ends) = server.receive(&mut [0; 8]).await.unwrap();
            assert_eq!(ends.client, client.local_addr().unwrap());
            server.send(b"response", ends).await.unwrap();
            assert_eq!(client.recv_from(&mut [0; 8]).await.unwrap().1.ip().to_string(), asked);
        }
    }
}
