//! Requests that the client forwards for the callers of a net/rpc server.
use std::{future::ready, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{CallError, Fault, MultiplexedClient, Request, Server, encoded};
use proconsul_router::{Balance, Client, DialError, Dialler, Io, Route};
use proconsul_yamux::{Config, Connection, Side};
use tokio::{io::duplex, time::timeout};

const NOT_UTF8: &[u8] = b"no key \"Z\xfcrich\"";

/// Servers in memory. They reply with the request's method and body, and `crashes` loses its connection during `Test.Slow`.
struct Echoes;

impl Dialler for Echoes {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let echo = Server::builder().fallback(async |request| {
            match request.method() {
                "Test.Fail" => return Err(Fault::answer(GoStr::from(NOT_UTF8.to_vec())).into()),
                "Test.Slow" => tokio::time::sleep(Duration::from_secs(2)).await,
                _ => {}
            }
            Ok(encoded(&(request.method(), request.body()))?)
        });
        let (here, there) = duplex(64 * 1024);
        let lifetime = Duration::from_secs(if server == "crashes" { 1 } else { 3600 });
        tokio::spawn(timeout(lifetime, echo.build().serve_session(there, ([127, 0, 0, 1], 1).into())));
        Box::pin(ready(Ok(Box::new(here) as Box<dyn Io>)))
    }
}

/// Returns a caller of a gateway to these servers.
fn through_gateway(servers: &[&str], is_repeatable: bool) -> MultiplexedClient {
    proconsul_testkit::ensure_seeded();
    let client = Client::builder().servers(servers).dialler(Echoes).balance(Balance::FirstListed).build().unwrap();
    let gateway = Server::builder().fallback(async move |request| Ok(client.forward(&request, is_repeatable).await?));
    let (here, there) = duplex(64 * 1024);
    tokio::spawn(gateway.build().serve_session(there, ([127, 0, 0, 1], 1).into()));
    MultiplexedClient::new(here)
}

async fn error_of(caller: &MultiplexedClient, method: &str) -> Vec<u8> {
    match caller.call_raw(method, &[0x80]).await {
        Err(CallError::Answered(text)) => text.as_bytes().to_vec(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn any_method_its_body_and_the_servers_error_pass_unchanged() {
    let caller = through_gateway(&["a"], false);
    // A number in a longer form than an encoder would choose.
    let body = Bytes::from_static(&[0xcd, 0, 7]);
    let reply = caller.call_raw("Job.Register", &body).await.unwrap();
    assert_eq!(reply, encoded(&("Job.Register", &body)).unwrap());
    assert_eq!(error_of(&caller, "Test.Fail").await, NOT_UTF8);
}

#[tokio::test(start_paused = true)]
async fn only_a_repeatable_request_is_sent_again_and_a_loss_has_consuls_text() {
    through_gateway(&["crashes", "b"], true).call_raw("Test.Slow", &[0x80]).await.unwrap();
    let error = error_of(&through_gateway(&["crashes", "b"], false), "Test.Slow").await;
    assert_eq!(error, b"rpc error making call: EOF");
}

/// A server that replies with the number of the call's stream.
struct CountsStreams;

impl Dialler for CountsStreams {
    fn dial<'a>(&'a self, _: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let server = Server::builder().fallback(async |request| Ok(encoded(&request.extension::<u32>())?)).build();
        let (here, there) = duplex(64 * 1024);
        let (control, mut streams, driver) = Connection::new(there, Side::Server, Config::default());
        tokio::spawn(driver);
        tokio::spawn(async move {
            let (_control, mut number) = (control, 0_u32);
            while let Some(stream) = streams.accept().await {
                number += 1;
                tokio::spawn(server.with_extension(number).serve_single(stream, ([127, 0, 0, 1], 1).into()));
            }
        });
        Box::pin(ready(Ok(Box::new(here) as Box<dyn Io>)))
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_follows_a_forwarded_body_on_its_stream() {
    let client = Client::builder().servers(["a"]).dialler(CountsStreams).build().unwrap();
    let own = async || client.write::<u32>("Test.Stream", &()).await.unwrap();
    assert_eq!(own().await, own().await);
    let forwarded = client.forward(&Request::new("Test.Stream", &()).unwrap(), false).await.unwrap();
    assert_ne!(forwarded, encoded(&own().await).unwrap());
}
