//! tonic with its own transport. Server and client do what its generated code does. A byte string is a `google.protobuf.BytesValue`.
pub mod shop; // the service of applications

use std::{
    convert::Infallible,
    future::{Ready, ready},
    net::SocketAddr,
    task::{Context, Poll},
};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::runtime::Runtime;
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    client::GrpcService,
    codegen::{
        self, BoxFuture, Service, StdError,
        http::{self, uri::PathAndQuery},
    },
    server::{ClientStreamingService, Grpc, NamedService, ServerStreamingService, UnaryService},
    transport::{
        Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig, server::TcpIncoming,
    },
};
use tonic_prost::ProstCodec;

use crate::{
    load::{EchoClient, Load, follow_commands},
    message::{Record, STREAM_ITEMS},
    net::{ANY_PORT, Pem, SERVER_NAME, is_tuned},
    shop::{Basket, is_served},
    transfer,
};

pub const PATH: &str = "/echo.Echo/Echo";
const RECORD_PATH: &str = "/echo.Echo/Record";
const REPEAT_PATH: &str = "/echo.Echo/Repeat";
const FETCH_PATH: &str = "/echo.Echo/Fetch";
const DOWNLOAD_PATH: &str = "/echo.Echo/Download";
const UPLOAD_PATH: &str = "/echo.Echo/Upload";

/// Large enough that flow control never holds a call back.
const WINDOW_BYTES: u32 = 16 << 20;

/// Large enough for a message in one frame.
const FRAME_BYTES: u32 = 1 << 20;

type BytesCodec = ProstCodec<Bytes, Bytes>;

struct Mirror;

impl<M> UnaryService<M> for Mirror {
    type Response = M;
    type Future = Ready<Result<Response<M>, Status>>;

    fn call(&mut self, request: Request<M>) -> Self::Future {
        ready(Ok(Response::new(request.into_inner())))
    }
}

impl ServerStreamingService<Bytes> for Mirror {
    type Response = Bytes;
    type ResponseStream = BoxStream<'static, Result<Bytes, Status>>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        ready(Ok(Response::new(stream::repeat(request.into_inner()).take(STREAM_ITEMS).map(Ok).boxed())))
    }
}

struct Transfers;

impl UnaryService<Bytes> for Transfers {
    type Response = Bytes;
    type Future = Ready<Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        ready(Ok(Response::new(transfer::reply_to(request.get_ref()))))
    }
}

impl ServerStreamingService<Bytes> for Transfers {
    type Response = Bytes;
    type ResponseStream = BoxStream<'static, Result<Bytes, Status>>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let chunks = transfer::chunks(transfer::count_in(request.get_ref()));
        ready(Ok(Response::new(stream::iter(chunks).map(Ok).boxed())))
    }
}

impl ClientStreamingService<Bytes> for Transfers {
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        Box::pin(async { Ok(Response::new(transfer::receipt(count_bytes(request.into_inner()).await?))) })
    }
}

#[derive(Clone)]
pub struct EchoServer;

impl NamedService for EchoServer {
    const NAME: &str = "echo.Echo";
}

impl Service<http::Request<Body>> for EchoServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match request.uri().path() {
            PATH => Box::pin(async { Ok(Grpc::new(BytesCodec::default()).unary(Mirror, request).await) }),
            RECORD_PATH => {
                Box::pin(async { Ok(Grpc::new(ProstCodec::<Record, Record>::default()).unary(Mirror, request).await) })
            }
            REPEAT_PATH => {
                Box::pin(async { Ok(Grpc::new(ProstCodec::default()).server_streaming(Mirror, request).await) })
            }
            FETCH_PATH => Box::pin(async { Ok(Grpc::new(BytesCodec::default()).unary(Transfers, request).await) }),
            DOWNLOAD_PATH => {
                Box::pin(async { Ok(Grpc::new(BytesCodec::default()).server_streaming(Transfers, request).await) })
            }
            UPLOAD_PATH => {
                Box::pin(async { Ok(Grpc::new(BytesCodec::default()).client_streaming(Transfers, request).await) })
            }
            _ => Box::pin(ready(Ok(Status::unimplemented("").into_http()))),
        }
    }
}

pub fn serve(runtime: &Runtime) -> Result<SocketAddr> {
    let _entered = runtime.enter();
    let incoming = TcpIncoming::bind(ANY_PORT)?.with_nodelay(Some(true));
    let address = incoming.local_addr()?;
    let mut server = Server::builder();
    if is_tuned() {
        server = server
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES);
    }
    if let Some(pem) = Pem::from_environment() {
        let tls = ServerTlsConfig::new().client_ca_root(Certificate::from_pem(pem.ca));
        server = server.tls_config(tls.identity(Identity::from_pem(pem.certificate, pem.key)))?;
    }
    if is_served() {
        tokio::spawn(server.serve_with_incoming(shop::service::<Tonic>(), incoming));
    } else {
        tokio::spawn(server.serve_with_incoming(EchoServer, incoming));
    }
    Ok(address)
}

pub fn load(load: Load) -> Result<()> {
    follow_commands::<Client<Tonic>>(load, 1)
}

/// A library whose channels carry tonic's generated clients.
pub trait Transport: Clone + 'static {
    type Channel: GrpcService<
            Body,
            Error: Send,
            Future: Send,
            ResponseBody: codegen::Body<Data = Bytes, Error: Into<StdError> + Send> + Send,
        > + Clone
        + Send
        + Sync;

    fn connect(address: SocketAddr) -> impl Future<Output = Result<Self::Channel>> + Send;
}

#[derive(Clone)]
struct Tonic;

impl Transport for Tonic {
    type Channel = Channel;

    async fn connect(address: SocketAddr) -> Result<Channel> {
        let pem = Pem::from_environment();
        let scheme = if pem.is_some() { "https" } else { "http" };
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))?;
        if is_tuned() {
            endpoint = endpoint
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(WINDOW_BYTES)
                .max_frame_size(FRAME_BYTES);
        }
        if let Some(pem) = pem {
            let tls = ClientTlsConfig::new().domain_name(SERVER_NAME).ca_certificate(Certificate::from_pem(pem.ca));
            endpoint = endpoint.tls_config(tls.identity(Identity::from_pem(pem.certificate, pem.key)))?;
        }
        Ok(endpoint.connect().await?)
    }
}

#[derive(Clone)]
pub struct Client<T: Transport>(tonic::client::Grpc<T::Channel>);

impl<T: Transport> Client<T> {
    async fn to(address: SocketAddr) -> Result<Self> {
        Ok(Self(tonic::client::Grpc::new(T::connect(address).await?)))
    }

    async fn ready(&mut self) -> Result<()> {
        self.0.ready().await.map_err(|error| anyhow!(Into::<StdError>::into(error)))
    }

    async fn read_stream(&mut self, path: &'static str, request: Bytes) -> Result<usize> {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        let items = self.0.server_streaming(Request::new(request), path, BytesCodec::default()).await?;
        Ok(count_bytes(items.into_inner()).await?)
    }

    async fn unary<M: prost::Message + Default + 'static>(&mut self, path: &'static str, message: M) -> Result<M> {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        Ok(self.0.unary(Request::new(message), path, ProstCodec::default()).await?.into_inner())
    }
}

impl<T: Transport> EchoClient for Client<T> {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        Self::to(load.address).await
    }

    fn echo(&mut self, payload: Bytes) -> impl Future<Output = Result<Bytes>> + Send {
        self.unary(PATH, payload)
    }

    fn echo_record(&mut self, record: Record) -> impl Future<Output = Result<Record>> + Send {
        self.unary(RECORD_PATH, record)
    }

    fn place(&mut self, basket: Basket) -> impl Future<Output = Result<Basket>> + Send {
        shop::place(self, basket)
    }

    fn repeat(&mut self, payload: Bytes) -> impl Future<Output = Result<usize>> + Send {
        self.read_stream(REPEAT_PATH, payload)
    }

    fn fetch(&mut self, request: Bytes) -> impl Future<Output = Result<Bytes>> + Send {
        self.unary(FETCH_PATH, request)
    }

    fn download(&mut self, request: Bytes) -> impl Future<Output = Result<usize>> + Send {
        self.read_stream(DOWNLOAD_PATH, request)
    }

    async fn upload(&mut self, bytes: usize) -> Result<Bytes> {
        self.ready().await?;
        let request = Request::new(stream::iter(transfer::chunks(bytes)));
        let path = PathAndQuery::from_static(UPLOAD_PATH);
        Ok(self.0.client_streaming(request, path, BytesCodec::default()).await?.into_inner())
    }
}

/// Returns the sum of the items' lengths.
async fn count_bytes(mut items: Streaming<Bytes>) -> Result<usize, Status> {
    let mut bytes = 0;
    while let Some(item) = items.message().await? {
        bytes += item.len();
    }
    Ok(bytes)
}
