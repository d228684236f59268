//! The address and the TLS settings of an agent's HTTP API, as the commands and `proconsul-mesh` take them.
mod tls; // verification of the agent, and the client certificate

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};

pub use self::tls::{SettingNames, TlsSettings};

/// The address of an agent if nothing names another.
pub const ADDRESS_DEFAULT: &str = "127.0.0.1:8500";

/// Location of an HTTP API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The API is served over HTTPS.
    pub is_tls: bool,
    /// Value of the `Host` header.
    pub authority: String,
    /// Unix socket to dial in place of the authority.
    pub socket: Option<PathBuf>,
    /// Path in front of `/v1`, for an agent behind a reverse proxy.
    pub prefix: String,
}

impl Endpoint {
    /// Parses an address. As in Consul, `http://` does not turn off the TLS that `CONSUL_HTTP_SSL` asks for.
    pub fn parse(address: &str, is_tls: bool) -> Result<Self> {
        let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
        let is_tls = match scheme {
            "http" => is_tls,
            "https" => true,
            "unix" => {
                ensure!(!rest.is_empty(), "unix:// must be followed by the path of a socket");
                let (authority, prefix) = ("localhost".to_owned(), String::new());
                return Ok(Self { is_tls, authority, socket: Some(rest.into()), prefix });
            }
            _ => bail!("Unknown protocol scheme: {scheme}"),
        };
        let (authority, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        ensure!(!authority.contains('@'), "the address must not have a user name: set CONSUL_HTTP_AUTH=USER:PASSWORD");
        let prefix = prefix.trim_end_matches('/').to_owned();
        let endpoint = Self { is_tls, authority: authority.to_owned(), socket: None, prefix };
        ensure!(
            authority.parse::<hyper::http::uri::Authority>().is_ok() && endpoint.host_and_port().1.is_some(),
            "{address:?} is not an address: write HOST:PORT, https://HOST:PORT or unix://PATH"
        );
        Ok(endpoint)
    }

    /// Returns the host without brackets, and the port if it is valid. An empty host is this machine, as in Go.
    pub fn host_and_port(&self) -> (&str, Option<u16>) {
        let (host, port) = without_port(&self.authority);
        let port = port.map_or(Some(if self.is_tls { 443 } else { 80 }), |port| port.parse().ok());
        (if host.is_empty() { "localhost" } else { host }, port)
    }
}

/// Splits `HOST[:PORT]`, and removes the brackets of an IPv6 address.
pub fn without_port(authority: &str) -> (&str, Option<&str>) {
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (authority, None),
    };
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_the_forms_of_consuls() {
        for (address, asks_tls, is_tls, host, port, prefix) in [
            ("a:8500", false, false, "a", 8500, ""),
            ("a:8501", true, true, "a", 8501, ""),
            ("http://a:8501/", true, true, "a", 8501, ""),
            ("http://a", false, false, "a", 80, ""),
            ("https://a/consul/", false, true, "a", 443, "/consul"),
            ("[::1]:9", false, false, "::1", 9, ""),
            ("https://[::1]", false, true, "::1", 443, ""),
            (":9", false, false, "localhost", 9, ""),
        ] {
            let endpoint = Endpoint::parse(address, asks_tls).unwrap();
            let found = (endpoint.is_tls, endpoint.host_and_port(), endpoint.prefix.as_str());
            assert_eq!(found, (is_tls, (host, Some(port)), prefix), "{address}");
        }
        assert_eq!(Endpoint::parse("unix:///run/a.sock", false).unwrap().socket, Some("/run/a.sock".into()));
        for address in ["ftp://a", "a:99999", "a b:1", "unix://", "http://", "/run/a.sock", "https://me:secret@a"] {
            let error = Endpoint::parse(address, false).expect_err(address).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
