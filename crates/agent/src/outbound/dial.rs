//! Resolves and connects.
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::{Semaphore, watch},
};

use super::go_error_text;

/// Lookups that run at once. Each occupies a thread until the system's resolver returns; further lookups wait.
const LOOKUPS_MAX: usize = 64;

/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

/// Time after which the next address is tried while earlier attempts continue.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(300);

type Lookup = Result<Vec<SocketAddr>, String>;

static LOOKUP_THREADS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// Lookups in flight, by name. Checks of one name share a lookup, so a name whose DNS server hangs occupies only one thread.
static LOOKUPS: Mutex<BTreeMap<String, watch::Receiver<Option<Lookup>>>> = Mutex::new(BTreeMap::new());

/// A connection of any kind.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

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
            number => number.parse().map_err(|_| invalid(number, "invalid port"))?,
        };
        Ok(Self { host, port })
    }

    /// Returns at least one address.
    pub(crate) async fn resolve(self, network: &str) -> Lookup {
        let with_port = |ip: IpAddr| SocketAddr::new(ip, self.port);
        if let Ok(ip) = self.host.parse() {
            return Ok(vec![with_port(ip)]);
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

async fn connect_to(address: SocketAddr) -> Result<TcpStream, String> {
    TcpStream::connect(address).await.map_err(|error| format!("dial tcp {address}: connect: {}", go_error_text(&error)))
}

async fn look_up(name: &str) -> Lookup {
    let in_flight = LOOKUPS.lock().get(name).cloned();
    let mut result = match in_flight {
        Some(result) => result,
        None => start_lookup(name).await,
    };
    let result = result.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.unwrap_or_else(|| Err("operation was canceled".into()))
}

/// Removes a lookup from [`LOOKUPS`], even if its thread never ran.
struct LookupEntry(String);

impl Drop for LookupEntry {
    fn drop(&mut self) {
        LOOKUPS.lock().remove(&self.0);
    }
}

async fn start_lookup(name: &str) -> watch::Receiver<Option<Lookup>> {
    let thread = LOOKUP_THREADS.acquire().await;
    let (sender, receiver) = watch::channel(None);
    let shared = LOOKUPS.lock().entry(name.to_owned()).or_insert_with(|| receiver.clone()).clone();
    if shared.same_channel(&receiver) {
        let entry = LookupEntry(name.to_owned());
        tokio::task::spawn_blocking(move || {
            let found =
                (entry.0.as_str(), 0).to_socket_addrs().map(|found| found.take(ADDRESSES_MAX).collect::<Vec<_>>());
            drop((entry, thread));
            sender.send_replace(Some(match found {
                Ok(addresses) if !addresses.is_empty() => Ok(addresses),
                Err(error) if error.to_string().contains("Temporary failure") => Err("server misbehaving".into()),
                _ => Err("no such host".into()),
            }));
        });
    }
    shared
}

#[cfg(test)]
mod tests {
    use super::*;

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
