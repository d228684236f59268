//! The servers and clients of `cargo xtask faults links`, with default settings, except for timeouts and the size of a reply.
//!
//! `links_peer SYSTEM server IP [CA_FILE]` prints its address. `links_peer SYSTEM client ADDRESS [CA_FILE]` reads orders.
//! `SYSTEM` is `netrpc` or `grpc` of proconsul-rpc, or `tonic`. With `CA_FILE` they use TLS, and the server writes that file.
//! The variable `KEEPALIVE`, such as `30,10`, gives proconsul-rpc the interval and the timeout of its keepalives, in seconds.
//!
//! An order is the line `ID CLIENT METHOD BYTES`. Each `CLIENT` is a separate client, and `METHOD` is one of `reply`, `request`,
//! `download` and `upload`, or `build`, which only builds the client. Orders run concurrently. Each ends with the line `ID SECONDS`,
//! followed by the error if it has failed.
use std::{
    collections::HashMap,
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    future::ok,
    stream::{self, BoxStream},
};
use proconsul_rpc::{BoxError, Certificates, Client, GrpcClientSettings, Server, Streaming};
use proconsul_tonic_tests::{
    Pki,
    echo::{
        Text,
        echo_client::EchoClient,
        echo_server::{Echo, EchoServer},
    },
};
use tokio::{net::TcpSocket, task::spawn_blocking};
use tonic::{
    Request, Response, Status,
    body::Body,
    transport::{self, Certificate, ClientTlsConfig, Identity, ServerTlsConfig, server::TcpIncoming},
};
use tower::{ServiceExt, util::BoxCloneSyncService};

type Channel = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;
type Texts = BoxStream<'static, Result<Text, Status>>;

/// The backlog of `ServerBuilder::bind`, for every system. Beyond tokio's 128, Linux sends SYN cookies, and a lost packet can then
/// reset a new connection.
const BACKLOG: u32 = 1024;
const CHUNK_BYTES: usize = 64 << 10;
const REPLY_BYTES_MAX: usize = 16 << 20;
const SERVER_NAME: &str = "echo.example";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let ca_file = arguments.get(3).map(String::as_str);
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [system @ ("netrpc" | "grpc" | "tonic"), "server", ip, ..] => serve(system, ip, ca_file).await,
        [system @ ("netrpc" | "grpc" | "tonic"), "client", address, ..] => take_orders(system, address, ca_file).await,
        _ => Err("usage: links_peer netrpc|grpc|tonic server|client ADDRESS [CA_FILE]".into()),
    }
}

fn keepalive() -> Result<Option<(Duration, Duration)>, BoxError> {
    let Ok(text) = std::env::var("KEEPALIVE") else { return Ok(None) };
    let (interval, timeout) = text.split_once(',').ok_or("KEEPALIVE is INTERVAL,TIMEOUT")?;
    Ok(Some((Duration::from_secs(interval.parse()?), Duration::from_secs(timeout.parse()?))))
}

async fn serve(system: &str, ip: &str, ca_file: Option<&str>) -> Result<(), BoxError> {
    let mut identity = None;
    if let Some(file) = ca_file {
        let pki = Pki::new()?;
        std::fs::write(file, pki.ca)?;
        identity = Some(pki.server);
    }
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(ip.parse()?, 0))?;
    let listener = socket.listen(BACKLOG)?;
    println!("{}", listener.local_addr()?);
    if system == "tonic" {
        let mut server = transport::Server::builder();
        if let Some(pair) = identity {
            server =
                server.tls_config(ServerTlsConfig::new().identity(Identity::from_pem(pair.cert_pem, pair.key_pem)))?;
        }
        // `serve` would turn Nagle's algorithm off too.
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        return Ok(server.serve_with_incoming(EchoServer::new(Filler), incoming).await?);
    }
    let mut server = Server::builder().grpc(EchoServer::new(Filler)).service(TransfersServer::new(Filler));
    if let Some(pair) = identity {
        server = server.tls(Certificates::server_pem(pair.cert_pem, pair.key_pem));
    }
    if let Some((interval, timeout)) = keepalive()? {
        server = server.netrpc_keepalive(interval, timeout);
    }
    let _server = server.listen(listener).await?;
    std::future::pending().await
}

#[proconsul_rpc::service]
trait Transfers {
    async fn reply(&self, bytes: usize) -> proconsul_rpc::Result<Bytes>;
    async fn request(&self, data: Bytes) -> proconsul_rpc::Result<usize>;
    async fn download(&self, bytes: usize) -> proconsul_rpc::Result<Streaming<Bytes>>;
    async fn upload(&self, chunks: Streaming<Bytes>) -> proconsul_rpc::Result<usize>;
}

/// Sends as many bytes as a request asks for, or replies with the number of bytes that it has received.
struct Filler;

impl Transfers for Filler {
    async fn reply(&self, bytes: usize) -> proconsul_rpc::Result<Bytes> {
        Ok(data(bytes))
    }

    async fn request(&self, data: Bytes) -> proconsul_rpc::Result<usize> {
        Ok(data.len())
    }

    async fn download(&self, bytes: usize) -> proconsul_rpc::Result<Streaming<Bytes>> {
        Ok(Streaming::new(chunks(bytes, data).map(Ok)))
    }

    async fn upload(&self, chunks: Streaming<Bytes>) -> proconsul_rpc::Result<usize> {
        sum(chunks.map_ok(|chunk| chunk.len())).await
    }
}

#[tonic::async_trait]
impl Echo for Filler {
    type SplitStream = Texts;
    type ChatStream = Texts;

    /// A request that is a number asks for so many bytes.
    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        let request = request.into_inner().text;
        Ok(request.parse().map_or_else(|_| number(request.len()), text).into())
    }

    async fn split(&self, request: Request<Text>) -> Result<Response<Texts>, Status> {
        let bytes = request.into_inner().text.parse().map_err(|_| Status::invalid_argument("not a number"))?;
        Ok(chunks(bytes, text).map(Ok).boxed().into())
    }

    async fn join(&self, request: Request<tonic::Streaming<Text>>) -> Result<Response<Text>, Status> {
        Ok(number(sum(request.into_inner().map_ok(|chunk| chunk.text.len())).await?).into())
    }

    async fn chat(&self, _: Request<tonic::Streaming<Text>>) -> Result<Response<Texts>, Status> {
        Err(Status::unimplemented("no order makes this call"))
    }
}

async fn take_orders(system: &str, address: &str, ca_file: Option<&str>) -> Result<(), BoxError> {
    let ca = ca_file.map(std::fs::read_to_string).transpose()?;
    let mut callers: HashMap<String, Caller> = HashMap::new();
    while let Some(line) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        let words: Vec<_> = line?.split(' ').map(str::to_owned).collect();
        let [id, client, method, bytes] = <[String; 4]>::try_from(words).map_err(|_| "an order has four words")?;
        let caller = match callers.get(&client) {
            Some(caller) => caller.clone(),
            None => Caller::new(system, address, ca.as_deref()).await?,
        };
        callers.insert(client, caller.clone());
        let bytes = bytes.parse()?;
        tokio::spawn(async move {
            let began = Instant::now();
            let error = match caller.transfer(&method, bytes).await {
                Ok(arrived) if arrived == bytes => String::new(),
                Ok(arrived) => format!("{arrived} of {bytes} bytes have arrived"),
                Err(error) => format!("{:?}", error.to_string()),
            };
            println!("{id} {} {error}", began.elapsed().as_secs_f64());
        });
    }
    Ok(())
}

#[derive(Clone)]
enum Caller {
    Netrpc(TransfersClient),
    Grpc(EchoClient<Channel>),
}

impl Caller {
    async fn new(system: &str, address: &str, ca: Option<&str>) -> Result<Self, BoxError> {
        let grpc = |channel| Self::Grpc(EchoClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX));
        if system == "tonic" {
            let scheme = if ca.is_some() { "https" } else { "http" };
            let mut endpoint = transport::Endpoint::from_shared(format!("{scheme}://{address}"))?;
            if let Some(ca) = ca {
                let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)).domain_name(SERVER_NAME);
                endpoint = endpoint.tls_config(tls)?;
            }
            return Ok(grpc(Channel::new(endpoint.connect_lazy().map_err(|error| Status::from_error(error.into())))));
        }
        // The harness gives all systems the same deadline.
        let mut builder = Client::builder().servers([address]).timeout(None);
        if let Some(ca) = ca {
            builder = builder.tls(Certificates::ca_pem(ca).domain_name(SERVER_NAME));
        }
        if let Some((interval, timeout)) = keepalive()? {
            let grpc = GrpcClientSettings::default().keepalive(interval, timeout);
            builder = builder.netrpc_keepalive(interval, timeout).grpc_settings(grpc);
        }
        let client = builder.build().await?;
        Ok(if system == "grpc" {
            grpc(Channel::new(client.channel()))
        } else {
            Self::Netrpc(TransfersClient::new(&client))
        })
    }

    /// Makes one call, and returns the number of bytes that have arrived at the other end.
    async fn transfer(self, method: &str, bytes: usize) -> Result<usize, BoxError> {
        Ok(match (self, method) {
            (_, "build") => 0,
            (Self::Netrpc(client), "reply") => client.reply(bytes).await?.len(),
            (Self::Netrpc(client), "request") => client.request(data(bytes)).await?,
            (Self::Netrpc(client), "download") => {
                sum(client.download(bytes).await?.map_ok(|chunk| chunk.len())).await?
            }
            (Self::Netrpc(client), "upload") => client.upload(Streaming::new(chunks(bytes, data).map(Ok))).await?,
            (Self::Grpc(mut client), "reply") => client.say(number(bytes)).await?.get_ref().text.len(),
            (Self::Grpc(mut client), "request") => client.say(text(bytes)).await?.get_ref().text.parse()?,
            (Self::Grpc(mut client), "download") => {
                sum(client.split(number(bytes)).await?.into_inner().map_ok(|chunk| chunk.text.len())).await?
            }
            (Self::Grpc(mut client), "upload") => client.join(chunks(bytes, text)).await?.get_ref().text.parse()?,
            _ => return Err(format!("there is no method {method}").into()),
        })
    }
}

fn number(number: usize) -> Text {
    Text { text: number.to_string() }
}

fn text(bytes: usize) -> Text {
    Text { text: "x".repeat(bytes) }
}

fn data(bytes: usize) -> Bytes {
    text(bytes).text.into()
}

fn chunks<T: 'static>(bytes: usize, chunk: fn(usize) -> T) -> impl Stream<Item = T> + Send {
    stream::iter((0..bytes).step_by(CHUNK_BYTES).map(move |sent| chunk(CHUNK_BYTES.min(bytes - sent))))
}

async fn sum<E>(lengths: impl Stream<Item = Result<usize, E>>) -> Result<usize, E> {
    lengths.try_fold(0, |sum, length| ok(sum + length)).await
}
