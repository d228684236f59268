//! The other side of a call gets only the text of an error. Its sources go to the log.
use std::{error::Error, fmt, io, sync::Arc};

use futures_util::{TryStreamExt, stream};
use proconsul_rpc::{BoxError, Client, Incoming, Outgoing, Result, Server, Streaming, Watched};
use tempfile::NamedTempFile;
use tonic::{Request, Status, body::Body, service::InterceptorLayer};
use tower::{filter::FilterLayer, layer::layer_fn, service_fn};

use crate::fixture::*;

const SECRET: &str = "example-password";

#[derive(Debug)]
struct Internal(io::Error);

impl fmt::Display for Internal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("internal error")
    }
}

impl Error for Internal {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

fn internal(place: &str) -> BoxError {
    Internal(io::Error::other(format!("{SECRET} in {place}"))).into()
}

fn status(place: &str) -> Status {
    let mut status = Status::internal("internal error");
    status.set_source(Arc::from(internal(place)));
    status
}

#[proconsul_rpc::service]
trait Orders {
    async fn fail(&self, place: String) -> Result<()> {
        Err(internal(&place))
    }

    async fn fail_with_status(&self) -> Result<()> {
        Err(status("a status").into())
    }

    async fn list(&self) -> Streaming<u8> {
        Streaming::new(stream::iter([Ok(1), Err(internal("a stream"))]))
    }

    async fn import(&self, rows: Streaming<u8>) -> Result<Vec<u8>> {
        rows.try_collect().await
    }

    #[rpc(watch)]
    async fn count(&self) -> Result<Watched<u8>> {
        Err(internal("a watch"))
    }
}

impl Orders for () {}

/// The tests share the limit of the process's log, so they are one test.
#[tokio::test(start_paused = true)]
async fn the_sources_of_an_error_go_to_the_log_at_a_limited_rate_and_not_to_the_peer() {
    // With a single dispatcher, tracing would let the thread of another test decide that nobody wants these events.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let log = NamedTempFile::new().unwrap();
    let _logging =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish());
    let lines_with = |place: &str| {
        std::fs::read_to_string(log.path())
            .unwrap()
            .lines()
            .filter(|line| line.contains(&format!("{SECRET} in {place}")))
            .count()
    };
    let check = |place: &str, error: &dyn Error| {
        assert!(error.to_string().contains("internal error"), "{place}: {error}");
        assert!(!error.to_string().contains(SECRET), "{place}: {error}");
        assert_eq!(lines_with(place), 1, "{place}");
    };
    let start = async |builder: proconsul_rpc::ServerBuilder| {
        let server = builder.service(OrdersServer::new(())).in_memory().await.unwrap();
        (server.client().await.unwrap(), server)
    };

    let (client, server) = start(builder()).await;
    let orders = OrdersClient::new(&client);
    check("a handler", &orders.fail("a handler".into()).await.unwrap_err());
    check("a status", &orders.fail_with_status().await.unwrap_err());
    check("a stream", &orders.list().await.unwrap().try_collect::<Vec<_>>().await.unwrap_err());
    check("a watch", &orders.count().changed().await.unwrap_err());
    let rows = Streaming::new(stream::iter([Ok(1), Err(internal("an upload"))]));
    check("an upload", &orders.import(rows).await.unwrap_err());

    let layer = FilterLayer::new(|call: Incoming| {
        let is_grpc = call.context().method().starts_with('/');
        Err::<Incoming, _>(internal(if is_grpc { "a layer of gRPC" } else { "a layer of net/rpc" }))
    });
    let (client, _server) = start(builder().layer(layer)).await;
    check("a layer of gRPC", &say(client.channel(), "").await.unwrap_err());
    check("a layer of net/rpc", &OrdersClient::new(&client).fail(String::new()).await.unwrap_err());
    let failing = service_fn(async |_: http::Request<Body>| Err::<http::Response<Body>, _>(internal("a grpc_layer")));
    let (client, _server) = start(builder().grpc_layer(layer_fn(move |_| failing))).await;
    check("a grpc_layer", &say(client.channel(), "").await.unwrap_err());
    let interceptor = InterceptorLayer::new(|_: Request<()>| Err(status("a gRPC service")));
    let (client, _server) =
        start(Server::builder().grpc(tonic::service::LayerExt::named_layer(&interceptor, echo()))).await;
    check("a gRPC service", &say(client.channel(), "").await.unwrap_err());

    // A handler may return the text of its own call's error, so that text lacks the sources of a client's layer too.
    let layer = FilterLayer::new(|_: Outgoing| Err::<Outgoing, _>(internal("a client's layer")));
    let client = Client::builder().in_memory(&server).layer(layer).build().await.unwrap();
    check("a client's layer", &say(client.channel(), "").await.unwrap_err());
    let error = OrdersClient::new(&client).fail(String::new()).await.unwrap_err();
    assert_eq!(error.to_string(), "the call has not run: internal error");
    assert!(error.source().unwrap().is::<Internal>());

    for number in 0..200 {
        orders.fail("a repeated call".into()).await.unwrap_err();
        orders.fail(format!("call {number}")).await.unwrap_err();
    }
    assert_eq!(lines_with("a repeated call"), 1);
    assert!(lines_with("call ") < 100);
}
