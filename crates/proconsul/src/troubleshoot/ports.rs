//! `proconsul troubleshoot ports`: which TCP ports of a host accept connections.
use std::{net::Ipv6Addr, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::{Value, json};
use tokio::{net::TcpStream, time::timeout};

use crate::{
    api::{flag_or_variable, without_port},
    print,
};

/// The default ports of a server.
const PORTS_DEFAULT: [u16; 8] = [8600, 8500, 8501, 8502, 8503, 8301, 8302, 8300];

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

/// Most ports that are dialled at once, so that a lack of file descriptors does not look like a closed port.
const DIALS_MAX: usize = 64;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Host to dial. Default: the host of CONSUL_HTTP_ADDR.
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Ports to dial, with commas between them. Default: 8300 to 8302, 8500 to 8503, and 8600.
    #[arg(long, value_name = "PORTS", default_value = "", hide_default_value = true)]
    ports: String,
}

pub(super) async fn run(flags: &Arguments, json: bool) -> Result<()> {
    let address = flag_or_variable(&flags.host, "CONSUL_HTTP_ADDR");
    let address = address.context("-host is required. or set environment variable CONSUL_HTTP_ADDR")?;
    ensure!(!address.starts_with("unix://"), "{address} is a unix socket, which has no ports: give -host");
    let host = host_of(&address);
    let port = |text: &str| text.trim().parse().with_context(|| format!("-ports has {text:?}, which is not a port"));
    let ports: Vec<u16> = match flags.ports.as_str() {
        "" => PORTS_DEFAULT.to_vec(),
        listed => listed.split(',').map(port).collect::<Result<_>>()?,
    };
    let mut results = Vec::new();
    for batch in ports.chunks(DIALS_MAX) {
        let dials: Vec<_> = batch.iter().map(|port| (port, tokio::spawn(dial(host.to_owned(), *port)))).collect();
        for (port, dial) in dials {
            let error = dial.await?.err();
            if !json {
                let state = if error.is_none() { "open" } else { "closed, unreachable, or the connection timed out" };
                print::line(&format!("TCP: Port {port} on {host} is {state}."));
            }
            results.push(json!({"host": host, "port": port, "open": error.is_none(), "error": error}));
        }
    }
    if json {
        print::value(&Value::Array(results), true);
    }
    Ok(())
}

async fn dial(host: String, port: u16) -> Result<(), String> {
    match timeout(CONNECT_TIME_MAX, TcpStream::connect((host, port))).await {
        Ok(connected) => connected.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err(format!("no connection in {CONNECT_TIME_MAX:?}")),
    }
}

/// Returns the host of an address, which may have a scheme, a port and a path as `CONSUL_HTTP_ADDR` does.
fn host_of(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or_default();
    if authority.parse::<Ipv6Addr>().is_ok() { authority } else { without_port(authority).0 }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_host_is_taken_from_any_form_of_address() {
        for (address, host) in [("a", "a"), ("a:8500", "a"), ("https://a:1/b", "a"), ("::1", "::1"), ("[::1]:1", "::1")]
        {
            assert_eq!(super::host_of(address), host);
        }
    }
}
