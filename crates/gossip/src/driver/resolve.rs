//! Parsing and resolving of join addresses, which have the form `[NODE/]HOST[:PORT]`.
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use tokio::net::lookup_host;

/// An address, before its host is resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
struct JoinAddress<'a> {
    node: Option<&'a str>,
    host: &'a str,
    port: u16,
}

fn read(text: &str, default_port: u16) -> Result<JoinAddress<'_>, String> {
    let (node, address) = match text.split_once('/') {
        Some(("", _)) => return Err("empty node name provided".into()),
        Some((node, address)) => (Some(node), address),
        None => (None, text),
    };
    // More than one colon outside of brackets is an IPv6 address without a port.
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (host, port.parse().map_err(|_| format!("{port:?} is not a port"))?)
        }
        _ => (address, default_port),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() { Err("it names no host".into()) } else { Ok(JoinAddress { node, host, port }) }
}

/// Resolves a join address to socket addresses. A host name may resolve to several.
pub(super) async fn resolve(text: &str, default_port: u16) -> Result<(Option<Arc<str>>, Vec<SocketAddr>), String> {
    let JoinAddress { node, host, port } = read(text, default_port)?;
    let addresses = match host.parse::<IpAddr>() {
        Ok(address) => vec![SocketAddr::new(address, port)],
        Err(_) => lookup_host((host, port)).await.map_err(|error| error.to_string())?.collect(),
    };
    Ok((node.map(Into::into), addresses))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_have_a_name_and_a_port() {
        for (text, node, host, port) in [
            ("10.0.0.1", None, "10.0.0.1", 8301),
            ("web:1", None, "web", 1),
            ("a/10.0.0.1:7", Some("a"), "10.0.0.1", 7),
            ("::1", None, "::1", 8301),
            ("[::1]", None, "::1", 8301),
            ("[::1]:9", None, "::1", 9),
        ] {
            assert_eq!(read(text, 8301), Ok(JoinAddress { node, host, port }), "{text}");
        }
        for text in ["/a", "", ":1", "a:x", "a:65536"] {
            assert!(read(text, 8301).is_err(), "{text}");
        }
    }
}
