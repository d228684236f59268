//! Parses the server addresses of the command line, and fills in a default host or port.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Default port for RPC.
const RPC_PORT: u16 = 8300;

/// Default port for plain gRPC.
pub(crate) const GRPC_PORT: u16 = 8502;

/// Default port for gRPC in TLS.
pub(crate) const GRPC_TLS_PORT: u16 = 8503;

/// Consul's other ports, each with its protocol.
const OTHER_PORTS: [(u16, &str); 7] = [
    (8500, "the HTTP API"),
    (8501, "the HTTP API in TLS"),
    (GRPC_PORT, "gRPC"),
    (GRPC_TLS_PORT, "gRPC in TLS"),
    (8301, "gossip"),
    (8302, "gossip"),
    (8600, "DNS"),
];

/// Parses a server port: `HOST:PORT`, 8300 by default.
///
/// # Errors
/// The text is no address; the message says what to write.
pub(crate) fn server(text: &str) -> Result<String, String> {
    read(text, RPC_PORT)
}

/// Checks a gRPC port and returns the text unchanged: the default port depends on TLS, see [`read`].
///
/// # Errors
/// As [`read`].
pub(crate) fn grpc(text: &str) -> Result<String, String> {
    read(text, GRPC_PORT).map(|_| text.to_owned())
}

/// Completes an address to `HOST:PORT`: a host with or without a port, an IPv6 address with or without brackets, or a port number
/// alone, which means a port of 127.0.0.1.
///
/// # Errors
/// The text is none of these; the message says what to write.
pub(crate) fn read(text: &str, port: u16) -> Result<String, String> {
    let text = text.trim();
    if let Some((scheme, rest)) = text.split_once("://") {
        return Err(url(scheme, rest, port));
    }
    let text = text.strip_suffix('/').unwrap_or(text);
    // A zone may follow an IPv6 address.
    if text.split('%').next().unwrap_or_default().parse::<IpAddr>().is_ok() {
        return Ok(joined(text, port));
    }
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']').ok_or("the IPv6 address lacks its closing bracket")?;
        host.split('%')
            .next()
            .unwrap_or_default()
            .parse::<Ipv6Addr>()
            .map_err(|_| format!("{host} is not an IPv6 address"))?;
        let given = if after.is_empty() { Some("") } else { after.strip_prefix(':') };
        let given = given.ok_or_else(|| format!("{after} is not a port: write [{host}]:{port}"))?;
        return Ok(joined(host, number(given, port)?));
    }
    let (host, given) = text.split_once(':').unwrap_or((text, ""));
    if !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_digit()) && given.is_empty() {
        return Ok(joined(&Ipv4Addr::LOCALHOST.to_string(), number(host, port)?));
    }
    if host.is_empty() && given.is_empty() {
        return Err(format!("there is no host in it: write HOST or HOST:{port}"));
    }
    if host.contains(|c: char| c.is_whitespace() || matches!(c, '/' | '@' | ',')) {
        return Err(format!("{host:?} is not a host: write HOST or HOST:{port}"));
    }
    let host = if host.is_empty() { Ipv4Addr::LOCALHOST.to_string() } else { host.to_owned() };
    Ok(joined(&host, number(given, port)?))
}

/// Explains an unanswered call to a port that belongs to another of Consul's protocols.
pub(crate) fn hint(server: &str) -> Option<String> {
    let (host, port) = server.rsplit_once(':')?;
    let (_, what) = OTHER_PORTS.iter().find(|(other, _)| port.parse() == Ok(*other))?;
    Some(format!("port {port} is for {what}; RPC is on port {RPC_PORT}: {host}:{RPC_PORT}"))
}

fn url(scheme: &str, rest: &str, port: u16) -> String {
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let authority = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let is_http = matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https");
    // The port in an HTTP URL belongs to the HTTP API, so it is dropped.
    let host = match authority.rsplit_once(':') {
        Some((host, _)) if is_http && !host.is_empty() => host,
        _ => authority,
    };
    let write = read(host, port).unwrap_or_else(|_| format!("HOST:{port}"));
    if is_http {
        format!("this is a URL, as for the HTTP API (port 8500); the port needed here is {port}: write {write}")
    } else {
        format!("this is a URL: write {write}")
    }
}

/// Parses a port; empty text means the usual one.
fn number(text: &str, usual: u16) -> Result<u16, String> {
    match text.parse::<u16>() {
        _ if text.is_empty() => Ok(usual),
        Ok(port) if port > 0 => Ok(port),
        _ => Err(format!("{text} is not a port: a port is a number from 1 to 65535, and {usual} if it is left out")),
    }
}

fn joined(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_enough() {
        for (text, expected) in [
            ("10.0.0.1", "10.0.0.1:8300"),
            ("10.0.0.1:", "10.0.0.1:8300"),
            ("10.0.0.1:9300", "10.0.0.1:9300"),
            ("consul-1.example", "consul-1.example:8300"),
            ("consul_1:8300/", "consul_1:8300"),
            ("::1", "[::1]:8300"),
            ("fe80::1%2", "[fe80::1%2]:8300"),
            ("[::1]", "[::1]:8300"),
            ("[::1]:", "[::1]:8300"),
            ("[2001:db8::7]:9300", "[2001:db8::7]:9300"),
            ("[fe80::1%2]:9300", "[fe80::1%2]:9300"),
            ("9300", "127.0.0.1:9300"),
            (":9300", "127.0.0.1:9300"),
            (" localhost ", "localhost:8300"),
        ] {
            assert_eq!(server(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn what_is_no_address_is_told_what_to_write() {
        for (text, expected) in [
            ("http://127.0.0.1:8500", "write 127.0.0.1:8300"),
            ("HTTPS://consul.example/v1/kv/a", "write consul.example:8300"),
            ("http://user:secret@[::1]:8501/", "write [::1]:8300"),
            ("tcp://10.0.0.1:9300", "write 10.0.0.1:9300"),
            ("http://", "write HOST:8300"),
            ("", "no host"),
            ("a:b", "b is not a port"),
            ("a:0", "0 is not a port"),
            ("a:99999", "99999 is not a port"),
            ("70000", "70000 is not a port"),
            ("[::1", "lacks its closing bracket"),
            ("[a]:1", "a is not an IPv6 address"),
            ("[::1]8300", "write [::1]:8300"),
            ("a b", "is not a host"),
            ("a,b", "is not a host"),
        ] {
            let error = server(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(server("http://127.0.0.1:8500").is_err_and(|error| error.contains("HTTP API")));
    }

    #[test]
    fn ports_that_are_not_for_rpc_are_known() {
        assert!(hint("[::1]:8502").is_some_and(|hint| hint.contains("gRPC") && hint.ends_with("[::1]:8300")));
        assert!(hint("10.0.0.1:8500").is_some_and(|hint| hint.ends_with("10.0.0.1:8300")));
        assert_eq!(hint("10.0.0.1:8300"), None);
    }
}
