//! The service of the tests, with every kind of call, and its callers.
use std::{
    convert::Infallible,
    future::{Ready, ready},
    net::SocketAddr,
    sync::Arc,
    task::{self, Poll},
};

use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::{HeaderMap, Request, Response};
use proconsul_mesh::{Instance, Mesh};
use proconsul_rpc::{Client, Context, OwnProtocol, Result, Server, ServerBuilder, Streaming, Watched};
use proconsul_tls::{internal::ServerVerifier, provider};
use rustls::{
    ClientConfig, ConfigBuilder,
    client::WantsClientCert,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{Status, body::Body, client::Grpc, server::NamedService};
use tonic_prost::ProstCodec;

use crate::datacenter::{Datacenter, response_head};

pub(crate) const ANY_PORT: &str = "127.0.0.1:0";
pub(crate) const OWN_BYTE: u8 = 42;

#[proconsul_rpc::service]
pub(crate) trait Probe {
    async fn caller(&self, context: &Context) -> Result<Option<String>>;

    async fn label(&self) -> Result<String>;

    async fn echo(&self, numbers: Streaming<u32>) -> Result<Streaming<u32>>;

    #[rpc(watch)]
    async fn value(&self) -> Result<Watched<u32>>;
}

struct Labelled(String, Watched<u32>);

impl Probe for Labelled {
    async fn caller(&self, context: &Context) -> Result<Option<String>> {
        Ok(context.calling_service().map(str::to_owned))
    }

    async fn label(&self) -> Result<String> {
        Ok(self.0.clone())
    }

    async fn echo(&self, numbers: Streaming<u32>) -> Result<Streaming<u32>> {
        Ok(numbers)
    }

    async fn value(&self) -> Result<Watched<u32>> {
        Ok(self.1.clone())
    }
}

/// Returns each request's body as it arrives, and the calling service in the header `caller`. It serves gRPC and plain HTTP.
#[derive(Clone)]
pub(crate) struct Echo;

impl NamedService for Echo {
    const NAME: &str = "test.Echo";
}

impl tower::Service<Request<Body>> for Echo {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let caller = request.extensions().get().and_then(Context::calling_service).unwrap_or_default();
        let can_upgrade = request.extensions().get::<hyper::upgrade::OnUpgrade>().is_some();
        let head = Response::builder().status(if can_upgrade { 101 } else { 200 });
        let head =
            request.headers().get("x-forwarded-client-cert").iter().fold(head, |head, it| head.header("claimed", *it));
        let head = head.header("content-type", "application/grpc").header("caller", caller);
        let mut trailers = HeaderMap::new();
        trailers.insert(Status::GRPC_STATUS, 0.into());
        let body = request.into_body().with_trailers(ready(Some(Ok(trailers))));
        ready(Ok(head.body(Body::new(body)).unwrap()))
    }
}

pub(crate) fn server(label: &str) -> ServerBuilder {
    let probe = ProbeServer::new(Labelled(label.to_owned(), Watched::new(1)));
    Server::builder().service(probe).grpc(Echo).http(Echo).public_http(["/public"], Echo).protocol(
        OwnProtocol::TypeByte(OWN_BYTE),
        async |connection| {
            let (mut from, mut to) = tokio::io::split(connection);
            tokio::io::copy(&mut from, &mut to).await.map(drop)
        },
    )
}

pub(crate) async fn serve(mesh: &Mesh, label: &str) -> Instance {
    mesh.register(server(label)).bind(ANY_PORT).await.unwrap()
}

/// Returns the labels of the instances that respond to `calls` calls, sorted. A failed call is `!`.
pub(crate) async fn labels(client: &Client, calls: usize) -> String {
    let mut labels = Vec::new();
    for _ in 0..calls {
        labels.push(ProbeClient::new(client).label().await.unwrap_or_else(|_| "!".into()));
    }
    labels.sort();
    labels.concat()
}

/// Starts tonic's own server.
pub(crate) fn tonic_server() -> SocketAddr {
    let connections = tonic::transport::server::TcpIncoming::bind(ANY_PORT.parse().unwrap()).unwrap();
    let address = connections.local_addr().unwrap();
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(Echo, connections));
    address
}

/// Makes a unary gRPC call, and returns the calling service that the handler has seen.
pub(crate) async fn grpc_caller(client: &Client) -> Result<String, Status> {
    let path = "/test.Echo/Once".parse().unwrap();
    let response =
        Grpc::new(client.channel()).unary(tonic::Request::new(7), path, ProstCodec::<u32, u32>::default()).await?;
    assert_eq!(*response.get_ref(), 7);
    Ok(response.metadata().get("caller").unwrap().to_str().unwrap().to_owned())
}

/// A gRPC stream and a net/rpc stream that return the same numbers.
pub(crate) struct OpenStreams {
    number: tokio::sync::watch::Sender<u32>,
    pub(crate) grpc: tonic::Streaming<u32>,
    pub(crate) netrpc: Streaming<u32, proconsul_rpc::CallError>,
}

impl OpenStreams {
    pub(crate) async fn open(client: &Client) -> Self {
        let number = tokio::sync::watch::Sender::new(0);
        let numbers = || {
            let changes = stream::unfold(number.subscribe(), |mut number| async move {
                number.changed().await.ok()?;
                let current = *number.borrow();
                Some((current, number))
            });
            changes.boxed()
        };
        let path = "/test.Echo/Stream".parse().unwrap();
        let grpc =
            Grpc::new(client.channel()).streaming(tonic::Request::new(numbers()), path, ProstCodec::default()).await;
        let netrpc = ProbeClient::new(client).echo(Streaming::new(numbers().map(Ok))).await;
        let mut streams = Self { grpc: grpc.unwrap().into_inner(), netrpc: netrpc.unwrap(), number };
        streams.echo(1).await;
        streams
    }

    pub(crate) async fn echo(&mut self, number: u32) {
        self.number.send_replace(number);
        assert_eq!(self.grpc.message().await.unwrap(), Some(number));
        assert_eq!(self.netrpc.message().await.unwrap(), Some(number));
    }
}

/// A TLS client that sends what it likes.
pub(crate) struct RawCaller(pub(crate) ClientConfig);

impl RawCaller {
    pub(crate) async fn new(datacenter: &Datacenter, service: Option<&str>) -> Self {
        let Some(service) = service else { return Self(Self::accepting_any().with_no_client_auth()) };
        let leaf = datacenter.get(&format!("agent/connect/ca/leaf/{service}")).await;
        Self::with_certificate(leaf["CertPEM"].as_str().unwrap(), leaf["PrivateKeyPEM"].as_str().unwrap())
    }

    pub(crate) fn with_certificate(chain: &str, key: &str) -> Self {
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).map(Result::unwrap).collect();
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        Self(Self::accepting_any().with_client_auth_cert(chain, key).unwrap())
    }

    fn accepting_any() -> ConfigBuilder<ClientConfig, WantsClientCert> {
        let config =
            ClientConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions().unwrap();
        config.dangerous().with_custom_certificate_verifier(Arc::new(ServerVerifier::AcceptAny))
    }

    pub(crate) async fn connect(&self, address: SocketAddr) -> Option<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(address).await.ok()?;
        TlsConnector::from(Arc::new(self.0.clone())).connect(address.ip().into(), tcp).await.ok()
    }

    /// Returns the status of an HTTP/1 request such as `GET /`.
    pub(crate) async fn status(&self, address: SocketAddr, request: &str, headers: &[&str]) -> Option<u16> {
        let head = headers.iter().fold(format!("{request} HTTP/1.1"), |head, line| format!("{head}\r\n{line}"));
        Some(response_head(self.connect(address).await?, &head).await?.0)
    }
}
