//! Opens the listeners of HTTP and DNS, and decides which failures a node starts with.
use std::io;

use proconsul_config::Loaded;
use proconsul_dns::ListenerSettings;
use proconsul_http::{HttpPorts, ListenError};
use proconsul_server::{ListenAt, PortAt};

use crate::{StartError, dns::DnsPorts};

/// True if the node starts without a listener that the configuration asks for. Released versions of `server` opened no such listener,
/// so they started with a port that needs privileges, or a socket in a missing directory. An address that is in use stays an error:
/// clients would reach another program there.
fn is_tolerated(config: &Loaded, cause: Option<&io::Error>) -> bool {
    !config.is_agent && cause.is_none_or(|cause| cause.kind() != io::ErrorKind::AddrInUse)
}

pub(super) fn bind_http(config: &Loaded) -> Result<HttpPorts, StartError> {
    let mut settings = config.http.clone();
    loop {
        let error = match HttpPorts::bind(&settings) {
            Ok(ports) => return Ok(ports),
            Err(error) => error,
        };
        let (address, cause) = match &error {
            ListenError::Bind { address, cause } => (Some(address), Some(cause)),
            _ => (None, None),
        };
        let endpoints = settings.endpoints.len();
        // An invalid setting concerns every endpoint.
        settings.endpoints.retain(|endpoint| {
            let has_failed = address.is_none_or(|address| *address == endpoint.address);
            !(has_failed && (endpoint.is_optional || is_tolerated(config, cause)))
        });
        if settings.endpoints.len() == endpoints {
            return Err(error.into());
        }
        tracing::warn!(%error, "a listener of the HTTP API is NOT IN EFFECT");
    }
}

pub(super) fn bind_dns(config: &Loaded) -> Result<DnsPorts, StartError> {
    match DnsPorts::bind(&config.dns) {
        Err(error) if is_tolerated(config, Some(&error)) => {
            tracing::warn!(%error, "ports.dns is NOT IN EFFECT");
            DnsPorts::bind(&ListenerSettings::default())
        }
        bound => bound,
    }
    .map_err(StartError::Dns)
}

/// Applies `unix_sockets` to the sockets of gRPC, which the server has created.
pub(super) fn restrict_grpc_sockets(config: &Loaded) -> Result<(), StartError> {
    let server = &config.server;
    let ports = [(server.grpc, &server.grpc_listen), (server.grpc_tls, &server.grpc_tls_listen)];
    for place in ports.into_iter().filter(|(port, _)| *port != PortAt::Off).flat_map(|(_, places)| places) {
        let ListenAt::Unix(path) = place else { continue };
        match config.http.unix_sockets.apply(path) {
            Ok(()) => {}
            Err(error) if is_tolerated(config, None) => {
                tracing::warn!(%error, socket = %path.display(), "unix_sockets is NOT IN EFFECT");
            }
            Err(source) => return Err(StartError::SocketPermissions { path: path.clone(), source }),
        }
    }
    Ok(())
}
