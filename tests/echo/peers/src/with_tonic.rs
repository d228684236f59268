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
    codec::CompressionEncoding::Gzip,
    codegen::{
        self, BoxFuture, Service, StdError,
        http::{self, uri::PathAndQuery},
    },
    server::{ClientStreamingService, Grpc, NamedService, ServerStreamingService, StreamingService, UnaryService},
    transport::{
        Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig, server::TcpIncoming,
    },
};
use tonic_prost::ProstCodec;

use crate::{
    interfaces::{Call, ITEMS},
    load::{EchoClient, Load, follow_commands},
    message::{Message, Record, STREAM_ITEMS},
    net::{ANY_PORT, Pem, SERVER_NAME, is_tuned},
    shop::{Basket, is_served},
    transfer,
};

pub const PATH: &str = "/echo.Echo/Echo";
pub const RECORD_PATH: &str = "/echo.Echo/Record";
const REPEAT_PATH: &str = "/echo.Echo/Repeat";
const FETCH_PATH: &str = "/echo.Echo/Fetch";
const DOWNLOAD_PATH: &str = "/echo.Echo/Download";
const UPLOAD_PATH: &str = "/echo.Echo/Upload";
const RECORDS_PATH: &str = "/echo.Echo/Records";
const COUNT_PATH: &str = "/echo.Echo/Count";
const RELAY_PATH: &str = "/echo.Echo/Relay";

/// Large enough that flow control never holds a call back.
pub const WINDOW_BYTES: u32 = 16 << 20;

/// Large enough for a message in one frame.
pub const FRAME_BYTES: u32 = 1 << 20;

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
        Box::pin(async { Ok(Response::new(transfer::receipt(sum(request.into_inner(), Bytes::len).await?))) })
    }
}

struct Records;

impl ServerStreamingService<Record> for Records {
    type Response = Record;
    type ResponseStream = BoxStream<'static, Result<Record, Status>>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Record>) -> Self::Future {
        ready(Ok(Response::new(stream::repeat(request.into_inner()).take(ITEMS).map(Ok).boxed())))
    }
}

impl ClientStreamingService<Record> for Records {
    type Response = u64;
    type Future = BoxFuture<Response<u64>, Status>;

    fn call(&mut self, request: Request<Streaming<Record>>) -> Self::Future {
        Box::pin(async { Ok(Response::new(sum(request.into_inner(), |_| 1).await? as u64)) })
    }
}

impl StreamingService<Record> for Records {
    type Response = Record;
    type ResponseStream = Streaming<Record>;
    type Future = Ready<Result<Response<Streaming<Record>>, Status>>;

    fn call(&mut self, request: Request<Streaming<Record>>) -> Self::Future {
        ready(Ok(Response::new(request.into_inner())))
    }
}

/// Returns a server of records, which uses gzip if its client does.
fn of_records<Reply: prost::Message + 'static>() -> Grpc<ProstCodec<Reply, Record>> {
    Grpc::new(ProstCodec::default()).accept_compressed(Gzip).send_compressed(Gzip)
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
            RECORD_PATH => Box::pin(async { Ok(of_records().unary(Mirror, request).await) }),
            RECORDS_PATH => Box::pin(async { Ok(of_records().server_streaming(Records, request).await) }),
            COUNT_PATH => Box::pin(async { Ok(of_records().client_streaming(Records, request).await) }),
            RELAY_PATH => Box::pin(async { Ok(of_records().streaming(Records, request).await) }),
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
        Ok(sum(items.into_inner(), Bytes::len).await?)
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
        let Self(client) = Self::to(load.address).await?;
        let has_gzip = matches!(load.message, Message::Other(exchange) if exchange.has_gzip);
        Ok(Self(if has_gzip { client.accept_compressed(Gzip).send_compressed(Gzip) } else { client }))
    }

    fn echo(&mut self, payload: Bytes) -> impl Future<Output = Result<Bytes>> + Send {
        self.unary(PATH, payload)
    }

    fn echo_record(&mut self, record: Record) -> impl Future<Output = Result<Record>> + Send {
        self.unary(RECORD_PATH, record)
    }

    async fn stream_records(&mut self, call: Call, record: Record) -> Result<usize> {
        self.ready().await?;
        let (path, codec) = (PathAndQuery::from_static, ProstCodec::<Record, Record>::default());
        let copies = |record| Request::new(stream::repeat(record).take(ITEMS));
        let replies = match call {
            Call::ServerStream => self.0.server_streaming(Request::new(record), path(RECORDS_PATH), codec).await?,
            Call::BidiStream => self.0.streaming(copies(record), path(RELAY_PATH), codec).await?,
            _ => {
                let count = self.0.client_streaming(copies(record), path(COUNT_PATH), ProstCodec::<_, u64>::default());
                return Ok(count.await?.into_inner() as usize);
            }
        };
        Ok(sum(replies.into_inner(), |_| 1).await?)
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

/// Returns the sum of the items' sizes.
async fn sum<T>(mut items: Streaming<T>, size: fn(&T) -> usize) -> Result<usize, Status> {
    let mut sum = 0;
    while let Some(item) = items.message().await? {
        sum += size(&item);
    }
    Ok(sum)
}
