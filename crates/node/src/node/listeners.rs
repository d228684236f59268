//! The owner and mode of the unix sockets that the server has created for gRPC.
use proconsul_config::{Loaded, internal::HasParts};
use proconsul_server::{ListenAt, PortAt};

use crate::StartError;

/// Applies `unix_sockets` to the sockets of gRPC.
pub(super) fn restrict_grpc_sockets(config: &Loaded) -> Result<(), StartError> {
    let server = &config.server;
    let ports = [(server.grpc, &server.grpc_listen), (server.grpc_tls, &server.grpc_tls_listen)];
    for place in ports.into_iter().filter(|(port, _)| *port != PortAt::Off).flat_map(|(_, places)| places) {
        let ListenAt::Unix(path) = place else { continue };
        let applied = config.parts().http.unix_sockets.apply(path);
        applied.map_err(|source| StartError::SocketPermissions { path: path.clone(), source })?;
    }
    Ok(())
}
