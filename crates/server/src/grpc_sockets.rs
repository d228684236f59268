//! gRPC over unix sockets, with TLS and without. Their connections are not in the port's registry, which needs network addresses.
use std::{io, path::PathBuf, sync::Arc, time::Duration};

use proconsul_admin::{OwnSocket, bind_unix};
use proconsul_mux::driver::close_after_certificate_alert;
use proconsul_tls::{Incoming, Tls};
use tokio::{
    net::{UnixListener, UnixStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::{LazyConfigAcceptor, rustls::server::Acceptor};

use crate::{GRPC_HANDSHAKE_TIMEOUT, ListenAt, PortAt, StartError, grpc_routes::GrpcRoutes};

/// Delay before the next accept after a failed one, for example when the system has no more descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A bound unix socket.
pub(crate) struct GrpcSocket {
    listener: UnixListener,
    path: PathBuf,
    pub(crate) in_tls: bool,
    _own: OwnSocket,
}

impl GrpcSocket {
    /// Binds the unix sockets among `places`, unless the port is off.
    pub(crate) fn bind_all(
        port: PortAt,
        key: &'static str,
        places: &[ListenAt],
        in_tls: bool,
    ) -> Result<Vec<Self>, StartError> {
        let paths = places.iter().filter_map(|place| if let ListenAt::Unix(path) = place { Some(path) } else { None });
        let bind = |path: &PathBuf| {
            let (listener, own) = bind_unix(path, None).map_err(|source| StartError::BindGrpcSocket { key, source })?;
            Ok(Self { listener, path: path.clone(), in_tls, _own: own })
        };
        paths.filter(|_| port != PortAt::Off).map(bind).collect()
    }

    /// Accepts until `stopping` becomes true, and then waits until the connections have ended.
    pub(crate) async fn serve(self, tls: Tls, routes: Arc<GrpcRoutes>, mut stopping: watch::Receiver<bool>) {
        tracing::info!(path = %self.path.display(), tls = self.in_tls, "gRPC over a unix socket");
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                biased;
                // A sender that is gone is a server that is gone.
                _ = stopping.wait_for(|stopping| *stopping) => break,
                Some(_ended) = connections.join_next() => continue,
                accepted = self.listener.accept() => accepted,
            };
            match accepted {
                Ok((io, _)) => {
                    let (tls, routes) = (self.in_tls.then(|| tls.clone()), Arc::clone(&routes));
                    connections.spawn(async move {
                        if let Err(error) = serve_connection(io, tls, &routes).await {
                            tracing::debug!(%error, "a connection of a gRPC socket was refused");
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, path = %self.path.display(), "no connection can be accepted");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
        while connections.join_next().await.is_some() {}
    }
}

async fn serve_connection(io: UnixStream, tls: Option<Tls>, routes: &GrpcRoutes) -> io::Result<()> {
    let Some(tls) = tls else {
        routes.serve_socket(io, None).await;
        return Ok(());
    };
    let config = tls.incoming(Incoming::Grpc).ok_or_else(|| io::Error::other("there is no certificate"))?;
    let handshake = async {
        let start = LazyConfigAcceptor::new(Acceptor::default(), io).await?;
        let config = tls.incoming_peering(start.client_hello().server_name()).unwrap_or(config);
        io::Result::Ok(start.into_stream(config).into_fallible().await)
    };
    let session = match timeout(GRPC_HANDSHAKE_TIMEOUT, Box::pin(handshake)).await?? {
        Ok(session) => session,
        Err((error, io)) => {
            close_after_certificate_alert(io, &[]).await;
            return Err(error);
        }
    };
    let facts = session.get_ref().1;
    proconsul_tls::check_resumed(facts, std::time::SystemTime::now()).map_err(io::Error::other)?;
    let sni = facts.server_name().map(str::to_owned);
    routes.serve_socket(session, sni.as_deref()).await;
    Ok(())
}
