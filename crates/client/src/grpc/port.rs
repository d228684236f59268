//! Opens connections to the dedicated gRPC ports of Consul's servers, in plaintext or with TLS. Unlike a server's multiplexed RPC port,
//! these ports expect no leading byte that selects the protocol.
use std::sync::Arc;

use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
    internal::{InWords, connect_from},
};
use proconsul_tls::Dial;
use tokio_rustls::TlsConnector;

use crate::{Dialler, Io};

/// The ALPN name of HTTP/2, which grpc-go requires on TLS connections.
const ALPN: &[u8] = b"h2";

/// Connects to gRPC ports (8502, or 8503 in TLS), for a [`GrpcChannel`](super::GrpcChannel).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum GrpcPort {
    /// Connects without TLS.
    Plain,
    /// Connects with TLS, using this configuration and server name.
    Tls(Dial),
}

impl GrpcPort {
    /// Uses TLS with this configuration and server name. The configuration's ALPN protocols are replaced with `h2`.
    pub fn tls(dial: Dial) -> Self {
        let mut config = (*dial.config).clone();
        config.alpn_protocols = vec![ALPN.to_vec()];
        Self::Tls(Dial { config: Arc::new(config), name: dial.name })
    }
}

impl Dialler for GrpcPort {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let failed = |step, error| DialError { server: server.to_owned(), step, cause: Cause::Io(error) };
            let tcp = connect_from(None, server).await.map_err(|error| failed(Step::Connect, error))?;
            let Self::Tls(dial) = self else { return Ok(Box::new(tcp) as Box<dyn Io>) };
            let connects = TlsConnector::from(Arc::clone(&dial.config)).connect(dial.name.clone(), tcp);
            let tls = connects.await.map_err(|error| failed(Step::Handshake, error))?;
            Ok(Box::new(InWords(tls)) as Box<dyn Io>)
        })
    }
}
