//! Connections to the gRPC ports of peered clusters.
use std::{
    convert::Infallible,
    error::Error,
    io,
    net::{self, Shutdown},
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use parking_lot::Mutex;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions};
use proconsul_grpc::{Handler, PeerNetwork};
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
    internal::connect_from,
};
use proconsul_router::{Dialler, Io};
use proconsul_tls::Dial;
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, pem::PemObject},
    },
};
use tonic::{Status, body::Body};
use tower_service::Service;

/// Time limit for connecting, the TLS handshake included.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The machine's network.
pub(crate) struct TcpPeers {
    pub(crate) has_tls_port: bool,
}

impl PeerNetwork for TcpPeers {
    fn accepts_tls(&self) -> bool {
        self.has_tls_port
    }

    fn connect(
        &self,
        address: &str,
        server_name: &str,
        roots: &[String],
    ) -> BoxFuture<'static, Result<Box<dyn Handler>, Status>> {
        let tls = (!roots.is_empty()).then(|| trusting(server_name, roots)).transpose();
        let tls =
            tls.map_err(|cause| Status::unknown(format!("failed to build TLS dial option from peering: {cause}")));
        let address = address.to_owned();
        Box::pin(async move {
            let options = GrpcOptions { dial_timeout: DIAL_TIMEOUT, retries: false, ..GrpcOptions::default() };
            let channel = GrpcChannel::new(address, PeerDialler { tls: tls?, socket: Mutex::default() }, options);
            channel.connect().await?;
            Ok(Box::new(Peer(channel)) as Box<dyn Handler>)
        })
    }
}

/// TLS that trusts the peer's roots only, and shows no certificate.
fn trusting(server_name: &str, roots: &[String]) -> Result<Dial, Box<dyn Error>> {
    let mut trusted = RootCertStore::empty();
    for root in roots.iter().flat_map(|pem| CertificateDer::pem_slice_iter(pem.as_bytes())) {
        trusted.add(root?)?;
    }
    let mut config = ClientConfig::builder_with_provider(Arc::clone(proconsul_tls::provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(trusted)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Dial { config: Arc::new(config), name: server_name.to_owned().try_into()? })
}

struct Peer(GrpcChannel);

impl Handler for Peer {
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let answer = Service::call(&mut self.0.clone(), request);
        Box::pin(async { Ok(answer.await.map_or_else(Status::into_http, |response| response.map(Body::new))) })
    }
}

/// Dialler that closes its connection when its channel is dropped. HTTP/2 would keep it for as long as the peer leaves data unread.
struct PeerDialler {
    tls: Option<Dial>,
    socket: Mutex<Option<net::TcpStream>>,
}

impl PeerDialler {
    async fn tcp(&self, server: &str) -> io::Result<TcpStream> {
        let socket = connect_from(None, server).await?.into_std()?;
        *self.socket.lock() = Some(socket.try_clone()?);
        TcpStream::from_std(socket)
    }
}

impl Dialler for PeerDialler {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let failed = |step, error| DialError { server: server.to_owned(), step, cause: Cause::Io(error) };
            let tcp = self.tcp(server).await.map_err(|error| failed(Step::Connect, error))?;
            let Some(Dial { config, name }) = self.tls.clone() else { return Ok(Box::new(tcp) as Box<dyn Io>) };
            let tls = TlsConnector::from(config).connect(name, tcp).await;
            Ok(Box::new(tls.map_err(|error| failed(Step::Handshake, error))?) as Box<dyn Io>)
        })
    }
}

impl Drop for PeerDialler {
    fn drop(&mut self) {
        if let Some(socket) = self.socket.get_mut() {
            let _closed_already = socket.shutdown(Shutdown::Both);
        }
    }
}
