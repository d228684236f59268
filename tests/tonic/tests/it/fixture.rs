//! A service that obeys commands, and clients of it.
use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use proconsul_rpc::{
    BoxError, Certificates, Channel, Context, Listener, Server, ServerBuilder,
    rustls::{
        ClientConfig, RootCertStore,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, pem::PemObject},
    },
};
pub(crate) use proconsul_tonic_tests::{
    Pki,
    echo::{
        Text,
        echo_client::EchoClient,
        echo_server::{Echo, EchoServer},
    },
};
use prost::Message;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
    time::sleep,
};
use tonic::{Request, Response, Status, Streaming, body::Body, client::GrpcService, transport::server::UdsConnectInfo};
use tracing::Instrument;

pub(crate) const ANY_PORT: &str = "127.0.0.1:0";
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);
pub(crate) const MARKS: [&str; 2] = ["proconsul-not-run", "proconsul-aborted"];
pub(crate) const CORRUPT: &str = "failed to decode Protobuf message: stored record 7";

#[derive(Clone, Default)]
pub(crate) struct Scripted {
    /// The server of the command `onward`.
    pub(crate) next: Option<Channel>,
    /// Each stream of the command `flood` holds a receiver.
    pub(crate) floods: watch::Sender<()>,
}

type Texts = BoxStream<'static, Result<Text, Status>>;

#[tonic::async_trait]
impl Echo for Scripted {
    type SplitStream = Texts;
    type ChatStream = Texts;

    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        let command = &request.get_ref().text;
        let text = match command.split_once(' ').unwrap_or((command, "")) {
            ("addresses", _) => format!("{} {}", request.remote_addr().unwrap().ip(), request.local_addr().unwrap()),
            ("certificates", _) => format!("{:?}", request.peer_certs()),
            ("process", _) => {
                request.extensions().get::<UdsConnectInfo>().unwrap().peer_cred.unwrap().pid().unwrap().to_string()
            }
            ("header", key) => request.metadata().get(key).map_or("", |value| value.to_str().unwrap()).to_owned(),
            ("onward", rest) => say(self.next.clone().unwrap(), rest).instrument(tracing::info_span!("onward")).await?,
            ("sleep", _) => {
                sleep(SECOND).await;
                String::new()
            }
            ("hang", _) => std::future::pending().await,
            ("bloat", _) => {
                let mut status = Status::not_found("");
                status.metadata_mut().insert("long", "x".repeat(3 << 20).parse().unwrap());
                return Err(status);
            }
            ("panic", _) => panic!("on purpose"),
            ("corrupt", _) => {
                let mut status = Status::internal(CORRUPT);
                for key in MARKS.into_iter().chain(["hint"]) {
                    status.metadata_mut().insert(key, 1.into());
                }
                return Err(status);
            }
            (word, _) => word.to_owned(),
        };
        Ok(Response::new(Text { text }))
    }

    async fn split(&self, request: Request<Text>) -> Result<Response<Texts>, Status> {
        let ticks = stream::repeat(()).then(|()| sleep(SECOND)).map(|()| Ok(Text::default()));
        Ok(Response::new(match request.get_ref().text.as_str() {
            "ten" => ticks.take(10).boxed(),
            "until the stop" => ticks.take_until(request.extensions().get::<Context>().unwrap().stopping()).boxed(),
            "flood" => stream::repeat(self.floods.subscribe()).map(|_| Ok(Text { text: "x".repeat(50_000) })).boxed(),
            "silence" => stream::pending().boxed(),
            _ => {
                let this = self.clone();
                stream::once(async move { this.say(request).await.map(Response::into_inner) }).boxed()
            }
        }))
    }

    /// Responds as a generated server does to an unknown method, as far as a handler can.
    async fn join(&self, _: Request<Streaming<Text>>) -> Result<Response<Text>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn chat(&self, request: Request<Streaming<Text>>) -> Result<Response<Texts>, Status> {
        Ok(Response::new(request.into_inner().boxed()))
    }
}

#[proconsul_rpc::service]
pub(crate) trait Session {
    async fn has_certificate(&self, context: &Context) -> proconsul_rpc::Result<bool> {
        Ok(context.certificate().is_some())
    }

    async fn tracestate(&self) -> proconsul_rpc::Result<Option<String>> {
        Ok(proconsul_rpc::trace::Context::current().and_then(|trace| trace.state().map(String::from)))
    }
}

impl Session for () {}

pub(crate) fn echo() -> EchoServer<Scripted> {
    EchoServer::new(Scripted::default())
}

/// Returns a builder with one service of each RPC system.
pub(crate) fn builder() -> ServerBuilder {
    proconsul_testkit::ensure_seeded();
    Server::builder().grpc(echo()).service(SessionServer::new(()))
}

pub(crate) async fn in_memory(builder: ServerBuilder) -> (Server, Channel) {
    let server = builder.in_memory().await.unwrap();
    let channel = server.client().await.unwrap().channel();
    (server, channel)
}

pub(crate) async fn say(
    channel: impl GrpcService<Body, ResponseBody = Body, Error: Into<BoxError>>,
    command: &str,
) -> Result<String, Status> {
    Ok(EchoClient::new(channel).say(Text::from(command)).await?.into_inner().text)
}

pub(crate) async fn split(channel: &Channel, command: &str) -> Streaming<Text> {
    EchoClient::new(channel.clone()).split(Text::from(command)).await.unwrap().into_inner()
}

pub(crate) async fn count(texts: Streaming<Text>) -> Result<usize, Status> {
    texts.try_fold(0, async |count, _| Ok(count + 1)).await
}

pub(crate) fn der(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
}

pub(crate) fn server_only(pki: &Pki) -> Certificates {
    Certificates::server_pem(&pki.server.cert_pem, &pki.server.key_pem)
}

pub(crate) fn mutual(pki: &Pki) -> Certificates {
    Certificates::from_pem(&pki.ca, &pki.server.cert_pem, &pki.server.key_pem)
}

pub(crate) fn rustls_client(pki: &Pki, alpn: Option<&str>) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(der(&pki.ca)).unwrap();
    let mut config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols.extend(alpn.map(Vec::from));
    Arc::new(config)
}

/// An HTTP/2 client that knows nothing of gRPC, so that only the server enforces its rules.
pub(crate) struct Http2(pub(crate) h2::client::SendRequest<Bytes>);

impl Http2 {
    pub(crate) async fn over(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (sender, connection) = h2::client::handshake(io).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    /// Starts a server whose listener yields one connection, which needs flushes.
    pub(crate) async fn to(builder: ServerBuilder) -> (Server, Self) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let listener = Listener::incoming(stream::iter([io::Result::Ok(tokio::io::BufWriter::new(far))]));
        (builder.listen(listener).await.unwrap(), Self::over(near).await)
    }

    pub(crate) async fn send(
        &mut self,
        request: http::request::Builder,
        body: Vec<u8>,
    ) -> http::Response<h2::RecvStream> {
        let (response, mut upload) = self.0.send_request(request.body(()).unwrap(), false).unwrap();
        upload.send_data(body.into(), true).unwrap();
        response.await.unwrap()
    }

    pub(crate) async fn call(
        &mut self,
        method: &str,
        command: &str,
        (key, value): (&'static str, &str),
    ) -> http::Response<h2::RecvStream> {
        let mut request =
            http::Request::post(format!("http://echo/echo.Echo/{method}")).header("content-type", "application/grpc");
        request.headers_mut().unwrap().insert(key, value.parse().unwrap());
        let message = Text::from(command).encode_to_vec();
        self.send(request, [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()).await
    }
}

pub(crate) async fn text_of(mut response: http::Response<h2::RecvStream>) -> String {
    let mut text = String::new();
    while let Some(data) = response.body_mut().data().await {
        text += &String::from_utf8_lossy(&data.unwrap());
    }
    text
}
