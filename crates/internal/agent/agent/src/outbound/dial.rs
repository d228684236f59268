//! Resolves and connects.
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::LazyLock,
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
pub(crate) use proconsul_http_client::Stream;
use tokio::net::TcpStream;

use super::{
    go_error_text,
    lookup::{Lookup, look_up},
};

/// Time after which the next address is tried while earlier attempts continue.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(300);

/// The system's names of ports.
static SERVICES: LazyLock<String> = LazyLock::new(|| std::fs::read_to_string("/etc/services").unwrap_or_default());

/// Turns off Nagle's algorithm, because a handshake and its request are separate small writes.
pub(crate) fn without_delay(stream: TcpStream) -> TcpStream {
    let _ = stream.set_nodelay(true);
    stream
}

/// A host and a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint<'a> {
    /// A name or an IP address, without brackets. An empty host is this machine.
    pub(crate) host: &'a str,
    pub(crate) port: u16,
}

impl<'a> Endpoint<'a> {
    /// Parses `HOST:PORT` or `[IPV6]:PORT`. `network` is `tcp` or `udp`, for the error text.
    pub(crate) fn parse(network: &str, address: &'a str) -> Result<Self, String> {
        let invalid = |what: &str, why: &str| format!("dial {network}: address {what}: {why}");
        let split = address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
        let (host, port) = split.ok_or_else(|| invalid(address, "missing port in address"))?;
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(host) => host,
            None if host.contains(':') => return Err(invalid(address, "too many colons in address")),
            None => host,
        };
        let port = match port {
            "http" => 80,
            "https" => 443,
            "ssh" => 22,
            other => {
                let port = other.parse().ok().or_else(|| named_port(&SERVICES, network, other));
                port.ok_or_else(|| invalid(other, "invalid port"))?
            }
        };
        Ok(Self { host, port })
    }

    /// Returns at least one address.
    pub(crate) async fn resolve(self, network: &str) -> Lookup {
        let with_port = |ip: IpAddr| SocketAddr::new(ip, self.port);
        if let Ok(ip) = self.host.parse() {
            // A service that announces `[::]` may listen on IPv4 only, so Go tries both.
            if ip == IpAddr::V6(Ipv6Addr::UNSPECIFIED) {
                return Ok(vec![with_port(ip), with_port(Ipv4Addr::UNSPECIFIED.into())]);
            }
            return Ok(vec![with_port(ip)]);
        }
        // A zone matters only to a link-local address. Go ignores it on any other, where the system's resolver rejects it.
        if let Some(ip) = ip_before_zone(self.host).filter(|ip| !ip.is_unicast_link_local()) {
            return Ok(vec![with_port(ip.into())]);
        }
        // Most checks name this host, and asking the system's resolver would cost more than the check.
        if self.host.is_empty() || self.host.eq_ignore_ascii_case("localhost") {
            return Ok(vec![with_port(Ipv4Addr::LOCALHOST.into()), with_port(Ipv6Addr::LOCALHOST.into())]);
        }
        let found = look_up(self.host).await;
        let mut addresses = found.map_err(|why| format!("dial {network}: lookup {}: {why}", self.host))?;
        addresses.iter_mut().for_each(|address| address.set_port(self.port));
        Ok(addresses)
    }

    /// Connects to the first address that accepts. The error is the first that occurred.
    pub(crate) async fn connect(self) -> Result<TcpStream, String> {
        let addresses = self.resolve("tcp").await?;
        if let [only] = addresses.as_slice() {
            return connect_to(*only).await;
        }
        let mut remaining = addresses.into_iter();
        let mut attempts = FuturesUnordered::new();
        let mut first_error = None;
        loop {
            attempts.extend(remaining.next().map(connect_to));
            tokio::select! {
                attempt = attempts.next() => match attempt {
                    Some(Ok(stream)) => return Ok(stream),
                    Some(Err(error)) => first_error = first_error.or(Some(error)),
                    None => return Err(first_error.unwrap_or_default()),
                },
                () = tokio::time::sleep(NEXT_ADDRESS_DELAY), if remaining.len() > 0 => {}
            }
        }
    }
}

/// Returns the address of a host such as `fe80::1%eth0`; `None` if the host has no zone.
pub(super) fn ip_before_zone(host: &str) -> Option<Ipv6Addr> {
    host.split_once('%')?.0.parse().ok()
}

/// Finds a port by its name or an alias, in a text with the format of `/etc/services`.
fn named_port(services: &str, network: &str, name: &str) -> Option<u16> {
    services.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let (first, (port, protocol)) = (words.next()?, words.next()?.split_once('/')?);
        let is_named = protocol == network && words.chain([first]).any(|word| word.eq_ignore_ascii_case(name));
        port.parse().ok().filter(|_| is_named)
    })
}

async fn connect_to(address: SocketAddr) -> Result<TcpStream, String> {
    TcpStream::connect(address).await.map_err(|error| format!("dial tcp {address}: connect: {}", go_error_text(&error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_may_have_a_name_of_the_system() {
        let services = "# comment\nsyslog 514/udp\npostgresql\t5432/tcp  postgres # database\n";
        let ports = ["postgresql", "Postgres", "syslog", "database"].map(|name| named_port(services, "tcp", name));
        assert_eq!(ports, [Some(5432), Some(5432), None, None]);
    }

    /// Only the address is compared; nothing is sent.
    #[tokio::test]
    async fn a_link_local_address_keeps_its_zone() {
        let endpoint = Endpoint::parse("tcp", "[fe80::1%1]:80").unwrap();
        assert_eq!(endpoint.resolve("tcp").await.unwrap(), ["[fe80::1%1]:80".parse().unwrap()]);
    }

    #[test]
    fn addresses_are_split_as_go_splits_them() {
        let parse = |address| Endpoint::parse("tcp", address).map(|endpoint| (endpoint.host, endpoint.port));
        assert_eq!(parse("db:5432"), Ok(("db", 5432)));
        assert_eq!(parse("[::1]:https"), Ok(("::1", 443)));
        assert_eq!(parse(":22"), Ok(("", 22)));
        assert_eq!(parse("db"), Err("dial tcp: address db: missing port in address".into()));
        assert_eq!(parse("[::1]"), Err("dial tcp: address [::1]: missing port in address".into()));
        assert_eq!(parse("::1:80"), Err("dial tcp: address ::1:80: too many colons in address".into()));
        assert_eq!(parse("db:70000"), Err("dial tcp: address 70000: invalid port".into()));
    }
}
