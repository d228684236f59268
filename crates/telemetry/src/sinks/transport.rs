//! Sockets of the sinks. They are used on a sink's own thread only, and may block it.
use std::{
    io::{self, Write},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket},
    os::unix::net::UnixDatagram,
    time::{Duration, Instant},
};

use cadence::{BufferedUdpMetricSink, BufferedUnixMetricSink, MetricSink};

/// Most bytes of a datagram, so that it is not fragmented; go-metrics' number.
const DATAGRAM_BYTES_MAX: usize = 1400;

/// Time limit of connecting, and of a write.
const IO_TIME_MAX: Duration = Duration::from_secs(5);

/// Age at which a UDP sink's name is resolved again. Nothing else would show that the sink has moved.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(60);

/// Port of Datadog's agent.
const DOGSTATSD_PORT: u16 = 8125;

/// Adds the usual port to an address of DogStatsD that has only a host, as datadog-go does.
pub(super) fn with_dogstatsd_port(address: &str) -> String {
    match address.trim_matches(['[', ']']).parse() {
        Ok(ip) => SocketAddr::new(ip, DOGSTATSD_PORT).to_string(),
        Err(_) if address.is_empty() || address.contains(':') => address.to_owned(),
        Err(_) => format!("{address}:{DOGSTATSD_PORT}"),
    }
}

/// Connection to a sink, made when it is needed and again after a failure.
pub(super) struct Transport {
    address: String,
    is_tcp: bool,
    socket: Option<Socket>,
}

enum Socket {
    Datagrams { sink: Box<dyn MetricSink + Send>, opened: Instant },
    Stream(TcpStream),
}

impl Transport {
    pub(super) fn new(address: &str, is_tcp: bool) -> Self {
        // Go takes an address without a host for this machine.
        let address = if address.starts_with(':') { format!("127.0.0.1{address}") } else { address.to_owned() };
        Self { address, is_tcp, socket: None }
    }

    fn unix_path(&self) -> Option<&str> {
        self.address.strip_prefix("unix://")
    }

    /// Resolves the address, preferring IPv4 as Go does; `None`: it is the path of a unix socket.
    pub(super) fn resolve(&self) -> io::Result<Option<SocketAddr>> {
        if self.unix_path().is_some() {
            return Ok(None);
        }
        let address = self.address.to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6);
        address.map(Some).ok_or_else(|| io::Error::other("the name has no address"))
    }

    /// Sends lines. After an error, any line may be lost.
    pub(super) fn send(&mut self, lines: &[String]) -> io::Result<()> {
        let mut socket = match self.socket.take() {
            Some(Socket::Datagrams { opened, .. }) if opened.elapsed() >= RESOLVE_INTERVAL => self.open()?,
            Some(socket) => socket,
            None => self.open()?,
        };
        match &mut socket {
            Socket::Datagrams { sink, .. } => {
                lines.iter().try_for_each(|line| sink.emit(line).map(drop))?;
                sink.flush()?;
            }
            Socket::Stream(stream) => stream.write_all((lines.join("\n") + "\n").as_bytes())?,
        }
        self.socket = Some(socket);
        Ok(())
    }

    fn open(&self) -> io::Result<Socket> {
        let sink: Box<dyn MetricSink + Send> = match self.resolve()? {
            None => {
                let (path, socket) = (self.unix_path().unwrap_or_default(), UnixDatagram::unbound()?);
                socket.set_write_timeout(Some(IO_TIME_MAX))?;
                Box::new(BufferedUnixMetricSink::with_capacity(path, socket, DATAGRAM_BYTES_MAX))
            }
            Some(address) if self.is_tcp => {
                let stream = TcpStream::connect_timeout(&address, IO_TIME_MAX)?;
                stream.set_write_timeout(Some(IO_TIME_MAX))?;
                return Ok(Socket::Stream(stream));
            }
            Some(address) => {
                let any = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
                let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
                Box::new(
                    BufferedUdpMetricSink::with_capacity(address, socket, DATAGRAM_BYTES_MAX)
                        .map_err(io::Error::other)?,
                )
            }
        };
        Ok(Socket::Datagrams { sink, opened: Instant::now() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_host_gets_the_port_of_dogstatsd() {
        for (written, expected) in
            [("10.0.0.1", "10.0.0.1:8125"), ("dd", "dd:8125"), ("::1", "[::1]:8125"), ("[::1]", "[::1]:8125")]
        {
            assert_eq!(with_dogstatsd_port(written), expected);
        }
        for complete in ["", "dd:1", ":1", "[::1]:1", "unix:///run/dd.sock"] {
            assert_eq!(with_dogstatsd_port(complete), complete);
        }
    }
}
