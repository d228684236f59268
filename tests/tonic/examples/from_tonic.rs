//! One program on tonic's transport and on proconsul-rpc, in all four pairings. Only the functions that build a server or a channel differ.
use std::time::Duration;

use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use proconsul_rpc::{BoxError, Certificates, Channel, Client, Result, Server};
use proconsul_tonic_tests::{
    Pki,
    echo::{
        Text,
        echo_client::EchoClient,
        echo_server::{Echo, EchoServer},
    },
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Request, Response, Status, Streaming,
    body::Body,
    transport::{self, Certificate, ClientTlsConfig, Identity, ServerTlsConfig, server::TcpIncoming},
};
use tower_http::trace::TraceLayer;

async fn serve_on_tonic(listener: TcpListener, pki: &Pki, signal: impl Future<Output = ()>) -> Result<()> {
    let identity = Identity::from_pem(&pki.server.cert_pem, &pki.server.key_pem);
    transport::Server::builder()
        .tls_config(ServerTlsConfig::new().identity(identity))?
        .layer(TraceLayer::new_for_grpc())
        .add_service(EchoServer::with_interceptor(Words, check_token))
        .serve_with_incoming_shutdown(TcpIncoming::from(listener), signal)
        .await?;
    Ok(())
}

async fn channel_of_tonic(url: String, pki: &Pki) -> Result<transport::Channel> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&pki.ca)).domain_name("echo.example");
    Ok(transport::Channel::from_shared(url)?.tls_config(tls)?.connect().await?)
}

async fn serve(listener: TcpListener, pki: &Pki, signal: impl Future<Output = ()>) -> Result<()> {
    let server = Server::builder()
        .tls(Certificates::server_pem(&pki.server.cert_pem, &pki.server.key_pem))
        .grpc_layer(TraceLayer::new_for_grpc())
        .grpc(EchoServer::with_interceptor(Words, check_token))
        .listen(listener)
        .await?;
    signal.await;
    server.stop(Duration::from_secs(30)).await;
    Ok(())
}

async fn channel(url: String, pki: &Pki) -> Result<Channel> {
    let tls = Certificates::ca_pem(&pki.ca).domain_name("echo.example");
    Ok(Client::builder().servers([url]).tls(tls).build().await?.channel())
}

const TOKEN: &str = "Bearer example";

fn check_token(request: Request<()>) -> Result<Request<()>, Status> {
    let is_known = request.metadata().get("authorization").is_some_and(|token| token == TOKEN);
    if is_known { Ok(request) } else { Err(Status::unauthenticated("unknown token")) }
}

fn add_token(mut request: Request<()>) -> Result<Request<()>, Status> {
    request.metadata_mut().insert("authorization", tonic::metadata::MetadataValue::from_static(TOKEN));
    Ok(request)
}

struct Words;

#[tonic::async_trait]
impl Echo for Words {
    type SplitStream = BoxStream<'static, Result<Text, Status>>;
    type ChatStream = Streaming<Text>;

    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        Ok(request.into_inner().into())
    }

    async fn split(&self, request: Request<Text>) -> Result<Response<Self::SplitStream>, Status> {
        let words: Vec<_> = request.get_ref().text.split(' ').map(Text::from).collect();
        Ok(stream::iter(words).map(Ok).boxed().into())
    }

    async fn join(&self, request: Request<Streaming<Text>>) -> Result<Response<Text>, Status> {
        Ok(Text { text: request.into_inner().map_ok(|word| word.text).try_collect().await? }.into())
    }

    async fn chat(&self, request: Request<Streaming<Text>>) -> Result<Response<Self::ChatStream>, Status> {
        Ok(request.into_inner().into())
    }
}

/// Makes each kind of call. The last one goes on after the server has begun to stop.
async fn call<C>(channel: C, begin_stop: impl Future<Output = ()>) -> Result<()>
where
    C: tower::Service<http::Request<Body>, Response = http::Response<Body>, Error: Into<BoxError> + Send + Sync>
        + Clone,
{
    let refused = EchoClient::new(channel.clone()).say(Text::default()).await;
    assert!(refused.is_err_and(|status| status.code() == Code::Unauthenticated));

    let mut echo = EchoClient::with_interceptor(channel, add_token);
    assert_eq!(echo.say(Text::from("hello")).await?.get_ref().text, "hello");
    let words: Vec<_> = echo.split(Text::from("a b c")).await?.into_inner().try_collect().await?;
    assert_eq!(echo.join(stream::iter(words)).await?.get_ref().text, "abc");

    let (lines, outgoing) = mpsc::channel(1);
    let mut replies = echo.chat(ReceiverStream::new(outgoing)).await?.into_inner();
    begin_stop.await;
    lines.send(Text::from("goodbye")).await?;
    assert_eq!(replies.message().await?, Some(Text::from("goodbye")));
    drop(lines);
    assert_eq!(replies.message().await?, None);
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let pki = Pki::new()?;
    for (client, server) in
        [("tonic", "tonic"), ("tonic", "proconsul"), ("proconsul", "tonic"), ("proconsul", "proconsul")]
    {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://{}", listener.local_addr()?);
        let (stop, stopping) = oneshot::channel::<oneshot::Sender<()>>();
        let signal = async { drop(stopping.await) };
        let begin_stop = async {
            let (receipt, received) = oneshot::channel();
            drop(stop.send(receipt));
            let _dropped_by_the_signal = received.await;
        };
        let serving = async {
            if server == "tonic" {
                serve_on_tonic(listener, &pki, signal).await
            } else {
                serve(listener, &pki, signal).await
            }
        };
        let calling = async {
            if client == "tonic" {
                call(channel_of_tonic(url, &pki).await?, begin_stop).await
            } else {
                call(channel(url, &pki).await?, begin_stop).await
            }
        };
        tokio::try_join!(Box::pin(serving), Box::pin(calling))?;
        println!("{client}'s client has called {server}'s server");
    }
    Ok(())
}

#[test]
fn the_program_runs_in_all_four_pairings() -> Result<()> {
    main()
}

#[test]
fn the_page_shows_this_program() {
    let blocks: Vec<_> = include_str!("../../../docs/develop/from-tonic.md")
        .split("```")
        .filter_map(|part| part.strip_prefix("rust\n"))
        .collect();
    assert!(!blocks.is_empty() && blocks.iter().all(|block| include_str!("from_tonic.rs").contains(block)));
}
