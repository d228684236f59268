//! SRV records, from the name servers of `/etc/resolv.conf`. The C library's resolver returns only addresses.
pub(crate) mod message; // a query, and the records of its response

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use crate::{Environment, Error, Result, entry::Arguments, environment::read_commented};

/// Time that one name server has for its response.
const QUERY_TIME_MAX: Duration = Duration::from_secs(5);

/// Times that each name server is asked for a name, because a datagram may be lost.
const ATTEMPTS: usize = 2;

/// Most name servers that are used, as in the C library.
const SERVERS_MAX: usize = 3;

/// Most domains of `search` that are used.
const SEARCH_DOMAINS_MAX: usize = 32;

/// Largest response over UDP that is read.
const DATAGRAM_BYTES_MAX: usize = 4096;

const DNS_PORT: u16 = 53;

pub(crate) fn check(arguments: &Arguments) -> Result<()> {
    message::query(0, &name(arguments)?)
        .map(drop)
        .ok_or_else(|| Error::new("service, proto and domain make no valid DNS name"))
}

fn name(arguments: &Arguments) -> Result<String> {
    let parts = arguments.get("service").zip(arguments.get("domain"));
    let (service, domain) = parts.ok_or_else(|| Error::new("the provider srv needs service and domain"))?;
    Ok(format!("_{service}._{}.{domain}", arguments.get("proto").unwrap_or("tcp")))
}

pub(crate) async fn addresses(arguments: &Arguments, environment: &Environment) -> Result<Vec<String>> {
    let mut resolver =
        Resolver::parse(&read_commented(environment.system_file("etc/resolv.conf")).await.unwrap_or_default());
    resolver.servers.retain(|server| environment.permits(Some(server.ip())));
    let name = name(arguments)?;
    let mut failure = Error::new("it has no SRV records");
    for candidate in resolver.candidates(&name) {
        match resolver.ask(&candidate).await {
            Ok(found) if found.is_empty() => {}
            Ok(found) => return Ok(found),
            Err(cause) => failure = cause,
        }
    }
    Err(failure.during(&name))
}

/// The settings of `resolv.conf`.
struct Resolver {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// A name with fewer dots is first tried in the domains of `search`.
    ndots: usize,
}

impl Resolver {
    fn parse(file: &str) -> Self {
        let mut resolver = Self { servers: Vec::new(), search: Vec::new(), ndots: 1 };
        let server =
            |word: &str| word.parse().map(|ip: IpAddr| SocketAddr::new(ip, DNS_PORT)).or_else(|_| word.parse()).ok();
        for line in file.lines() {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
            match words.next() {
                Some("nameserver") => resolver.servers.extend(words.next().and_then(server)),
                Some("search" | "domain") => {
                    resolver.search = words.take(SEARCH_DOMAINS_MAX).map(str::to_owned).collect()
                }
                Some("options") => {
                    resolver.ndots =
                        words.find_map(|word| word.strip_prefix("ndots:")?.parse().ok()).unwrap_or(resolver.ndots);
                }
                _ => {}
            }
        }
        resolver.servers.truncate(SERVERS_MAX);
        resolver
    }

    /// Returns the full names to try, in order.
    fn candidates(&self, name: &str) -> Vec<String> {
        let domains = self.search.iter().filter(|domain| *domain != "." && !name.ends_with('.'));
        let mut names: Vec<String> = domains.map(|domain| format!("{name}.{domain}")).collect();
        names.insert(if name.matches('.').count() >= self.ndots { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// Returns the targets of a name; none if it does not exist.
    async fn ask(&self, name: &str) -> Result<Vec<String>> {
        let Some(query) = message::query(fastrand::u16(..), name) else { return Ok(Vec::new()) };
        let mut failure = Error::new("/etc/resolv.conf has no nameserver");
        for server in (0..ATTEMPTS).flat_map(|_| self.servers.clone()).collect::<Vec<_>>() {
            let cause = match timeout(QUERY_TIME_MAX, exchange(server, &query)).await {
                Ok(Ok(response)) => match message::records(&response) {
                    Some(found) => return Ok(found),
                    None => "it reported a failure, or sent a malformed response".to_owned(),
                },
                Ok(Err(cause)) => cause.to_string(),
                Err(_) => format!("no response within {QUERY_TIME_MAX:?}"),
            };
            failure = Error::new(format!("the name server {server}: {cause}"));
        }
        Err(failure)
    }
}

/// Sends a query over UDP, and again over TCP if the response is truncated.
async fn exchange(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut response = vec![0; DATAGRAM_BYTES_MAX];
    let header = loop {
        let length = socket.recv(&mut response).await?;
        if let Some(header) = message::header_of_response(&response[..length], query) {
            response.truncate(length);
            break header;
        }
    };
    if !header.truncation {
        return Ok(response);
    }
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    if message::header_of_response(&response, query).is_some() {
        Ok(response)
    } else {
        Err(io::Error::other("it responded to another query"))
    }
}
