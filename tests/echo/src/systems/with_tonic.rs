//! tonic with its own transport. Server and client do what its generated code does, for the message `google.protobuf.BytesValue`.
use std::{
    convert::Infallible,
    future::{Ready, ready},
    net::SocketAddr,
    task::{Context, Poll},
};

use anyhow::Result;
use bytes::Bytes;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::UnaryService,
    transport::{Channel, Endpoint, Server, server::TcpIncoming},
};
use tonic_prost::ProstCodec;

pub const PATH: &str = "/echo.Echo/Echo";

/// Large enough that flow control never holds a call back.
const WINDOW_BYTES: u32 = 16 << 20;

/// Large enough for a message in one frame.
const FRAME_BYTES: u32 = 1 << 20;

struct Mirror;

impl UnaryService<Bytes> for Mirror {
    type Response = Bytes;
    type Future = Ready<Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        ready(Ok(Response::new(request.into_inner())))
    }
}

#[derive(Clone)]
pub struct EchoServer;

impl Service<http::Request<Body>> for EchoServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(async move {
            Ok(match request.uri().path() {
                PATH => tonic::server::Grpc::new(ProstCodec::default()).unary(Mirror, request).await,
                _ => Status::unimplemented("").into_http(),
            })
        })
    }
}

pub fn serve() -> Result<SocketAddr> {
    let incoming = TcpIncoming::bind(super::ANY_PORT)?.with_nodelay(Some(true));
    let address = incoming.local_addr()?;
    let server = Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES);
    tokio::spawn(server.serve_with_incoming(EchoServer, incoming));
    Ok(address)
}

#[derive(Clone)]
pub struct Client(tonic::client::Grpc<Channel>);

impl crate::load::EchoClient for Client {
    async fn connect(address: SocketAddr) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES);
        Ok(Self(tonic::client::Grpc::new(endpoint.connect().await?)))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        self.0.ready().await?;
        let path = http::uri::PathAndQuery::from_static(PATH);
        Ok(self.0.unary(Request::new(payload), path, ProstCodec::default()).await?.into_inner())
    }
}
