//! Determines the address at which Envoy reaches the agent's gRPC port, and how Envoy verifies that port's certificate.
use std::{fs, io, net::IpAddr, path::PathBuf, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use tokio::net::{TcpStream, UnixStream, lookup_host};

use super::{Arguments, flags::flag_or_variable};
use crate::api::{Client, Fields, HttpError, Request};

const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Address of the xDS service.
pub(super) struct XdsAddress {
    pub(super) place: XdsSocket,
    pub(super) is_tls: bool,
}

/// Envoy's cluster for the agent is static, so it has an IP address and no name.
pub(super) enum XdsSocket {
    Tcp(IpAddr, u16),
    Unix(String),
}

impl XdsAddress {
    /// Takes the address from the flags, or asks the agent.
    pub(super) async fn find(client: &Client, flags: &Arguments) -> Result<Self> {
        let address = match flags.grpc_address() {
            Some(address) => address,
            None => {
                reported(client, ca_sources(flags, true) != (None, None)).await.context("Error looking up xDS port")?
            }
        };
        if let Some(path) = address.strip_prefix("unix://") {
            return Ok(Self { place: XdsSocket::Unix(path.to_owned()), is_tls: flags.grpc_ca() != (None, None) });
        }
        let (scheme, rest) = address.split_once("://").unwrap_or(("http", &address));
        let (host, port) = split_host_port(rest).context("Invalid -grpc-addr")?;
        let ip = resolve(host).await.context("Failed to resolve agent address")?;
        Ok(Self { place: XdsSocket::Tcp(ip, port), is_tls: scheme.eq_ignore_ascii_case("https") })
    }

    /// Opens a connection and closes it.
    pub(super) async fn dial(&self) -> io::Result<()> {
        let dial = async {
            match &self.place {
                XdsSocket::Tcp(ip, port) => TcpStream::connect((*ip, *port)).await.map(drop),
                XdsSocket::Unix(path) => UnixStream::connect(path).await.map(drop),
            }
        };
        tokio::time::timeout(DIAL_TIMEOUT, dial).await?
    }

    /// Returns the CA certificates in PEM.
    pub(super) fn ca(&self, flags: &Arguments) -> Result<String> {
        let files = match ca_sources(flags, self.is_tls) {
            (Some(file), _) => vec![PathBuf::from(file)],
            (None, Some(folder)) => {
                let entries =
                    fs::read_dir(&folder).with_context(|| format!("Error loading the CA directory {folder}"))?;
                let mut files: Vec<_> =
                    entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()).collect();
                ensure!(!files.is_empty(), "the CA directory {folder} has no files");
                files.sort();
                files
            }
            (None, None) => Vec::new(),
        };
        let read = |path: &PathBuf| {
            fs::read_to_string(path).with_context(|| format!("Error loading CA File {}", path.display()))
        };
        files.iter().map(read).collect()
    }
}

/// Returns the file and the directory of CA certificates. With TLS, the HTTP API's are used where gRPC has none of its own.
fn ca_sources(flags: &Arguments, is_tls: bool) -> (Option<String>, Option<String>) {
    let (file, folder) = flags.grpc_ca();
    let http = &flags.http.agent.connection;
    let of_http = |flag, variable| flag_or_variable(flag, variable).filter(|_| is_tls);
    (file.or(of_http(&http.ca_file, "CONSUL_CACERT")), folder.or(of_http(&http.ca_path, "CONSUL_CAPATH")))
}

/// Returns the gRPC port that the agent reports. Of two ports it is the TLS port, unless there is no CA to verify it with: Envoy
/// would not start then.
async fn reported(client: &Client, has_ca: bool) -> Result<String> {
    let agent = match client.json(Request::get("/v1/agent/self")).await {
        // A proxy's token seldom has agent:read.
        Err(HttpError::Status { code: 403, body }) if body.contains("Permission denied") => {
            eprintln!(
                "-grpc-addr not provided and unable to discover a gRPC address for xDS. Defaulting to localhost:8502"
            );
            return Ok("localhost:8502".to_owned());
        }
        other => other?,
    };
    let ports = &agent["xDS"]["Ports"];
    match (ports["TLS"].number(), ports["Plaintext"].number()) {
        (0, 0) => bail!("agent has grpc disabled: set ports.grpc or ports.grpc_tls"),
        (tls, port) if tls == 0 || (port != 0 && !has_ca) => Ok(format!("http://localhost:{port}")),
        (port, _) => Ok(format!("https://localhost:{port}")),
    }
}

/// Splits `HOST:PORT` or `[HOST]:PORT`.
pub(super) fn split_host_port(address: &str) -> Result<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').with_context(|| format!("{address:?} has no port: write HOST:PORT"))?;
    let port = port.parse().with_context(|| format!("{port:?} is not a port"))?;
    Ok((host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host), port))
}

/// Returns an IP address of a host. Like Go, it prefers IPv4.
pub(super) async fn resolve(host: &str) -> Result<IpAddr> {
    let found = lookup_host((host, 0)).await?.map(|address| address.ip());
    found.min_by_key(IpAddr::is_ipv6).with_context(|| format!("{host} has no address"))
}
