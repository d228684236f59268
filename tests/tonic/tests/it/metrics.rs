//! The metrics of gRFC A66, on both RPC systems, as Prometheus reads them.
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use metrics::LocalRecorderGuard;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use proconsul_rpc::{BoxError, CallOptions, Channel, Client, Denied, Incoming, Result, Server, Streaming};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Status, service::interceptor::InterceptedService};
use tower::filter::FilterLayer;

use crate::fixture::*;

/// Records what the current thread emits. That is everything in a test with one thread.
struct Recorded {
    handle: PrometheusHandle,
    _guard: LocalRecorderGuard<'static>,
}

impl Recorded {
    fn start() -> Self {
        let recorder = Box::leak(Box::new(PrometheusBuilder::new().set_buckets(&[0.5, 2.0]).unwrap().build_recorder()));
        Self { handle: recorder.handle(), _guard: metrics::set_default_local_recorder(recorder) }
    }

    /// Returns the series of a metric, each as its method, its status if it has one, and its value. Health checks are left out.
    fn series(&self, name: &str) -> Vec<String> {
        let text = self.handle.render();
        let lines = text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.split_once("} "));
        let mut series =
            Vec::from_iter(lines.filter(|(labels, _)| !labels.contains("grpc.health")).map(|(labels, value)| {
                let labels: BTreeMap<_, _> = labels.split(',').filter_map(|label| label.split_once('=')).collect();
                let shown =
                    ["grpc_method", "grpc_status"].iter().filter_map(|key| Some(labels.get(key)?.trim_matches('"')));
                Vec::from_iter(shown.chain([value])).join(" ")
            }));
        series.sort();
        series
    }

    /// Asserts the calls that the server has finished, and that it has started no others.
    async fn assert_served(&self, expected: &[&str]) {
        // The clock is paused, so this ends when every cancellation has arrived.
        sleep(SECOND).await;
        assert_eq!(self.series("grpc_server_call_duration_count"), expected);
        assert_eq!(self.series("grpc_server_call_started"), totals(expected));
    }

    /// Asserts the attempts and the calls that clients have finished, and that they have started no others.
    fn assert_called(&self, attempts: &[&str], calls: &[&str]) {
        assert_eq!(self.series("grpc_client_attempt_duration_count"), attempts);
        assert_eq!(self.series("grpc_client_attempt_started"), totals(attempts));
        assert_eq!(self.series("grpc_client_call_duration_count"), calls);
    }
}

/// Adds up the series of each method.
fn totals(series: &[&str]) -> Vec<String> {
    let mut totals = BTreeMap::<&str, u32>::new();
    for words in series.iter().map(|series| Vec::from_iter(series.split(' '))) {
        *totals.entry(words[0]).or_default() += words[2].parse::<u32>().unwrap();
    }
    totals.iter().map(|(method, total)| format!("{method} {total}")).collect()
}

#[derive(Debug, Serialize, Deserialize)]
struct SoldOut;

impl std::fmt::Display for SoldOut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("sold out")
    }
}

#[proconsul_rpc::service]
trait Shop {
    async fn run(&self, command: String) -> Result<()> {
        match command.as_str() {
            "fail" => return Err("on purpose".into()),
            "panic" => panic!("on purpose"),
            "sleep" => sleep(SECOND).await,
            "hang" => std::future::pending().await,
            _ => {}
        }
        Ok(())
    }

    #[rpc(typed_error)]
    async fn buy(&self) -> Result<(), SoldOut> {
        Err(SoldOut)
    }

    /// Sends one item, and then obeys the command.
    async fn list(&self, command: String) -> Result<Streaming<()>> {
        Ok(Streaming::new(stream::iter([String::new(), command]).then(async |command| {
            sleep(SECOND / 10).await;
            ().run(command).await
        })))
    }

    /// Fails before its stream opens, or in it.
    #[rpc(typed_error)]
    async fn offers(&self, is_open: bool) -> Result<Streaming<(), SoldOut>, SoldOut> {
        if is_open { Ok(Streaming::new(stream::iter([Err(SoldOut)]))) } else { Err(SoldOut) }
    }

    async fn audit(&self) {}
}

impl Shop for () {}

async fn shop() -> (Server, Client) {
    let guard = |call: Incoming| match call.context().method() {
        "Shop.Audit" => Err(BoxError::from(Denied::new("only for auditors"))),
        _ => Ok(call),
    };
    let builder = Server::builder().service(ShopServer::new(())).layer(FilterLayer::new(guard));
    let server = builder.netrpc_message_bytes_max(1000).in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    (server, client)
}

async fn call_path(channel: Channel, path: &str) -> Code {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<Text, Text>::default();
    let result = grpc.unary(Request::new(Text::default()), path.parse().unwrap(), codec).await;
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

fn text(text: &str) -> Text {
    Text { text: text.into() }
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_net_rpc_call_has_its_status() {
    let recorded = Recorded::start();
    let (_server, client) = shop().await;
    let shop = ShopClient::new(&client);
    for command in ["", "sleep", "fail", "panic", &"x".repeat(2000)] {
        let _any = shop.run(command.into()).await;
    }
    timeout(SECOND, shop.run("hang".into())).await.unwrap_err();
    client.call::<()>("Shop.Run", &[[1]]).await.unwrap_err();
    shop.buy().await.unwrap_err();
    shop.audit().await.unwrap_err();
    for unknown in ["Shop.Steal", "Bank.Rob"] {
        client.call::<()>(unknown, &()).await.unwrap_err();
    }
    let expected = [
        "Shop.Audit PERMISSION_DENIED 1",
        "Shop.Buy FAILED_PRECONDITION 1",
        "Shop.Run CANCELLED 1",
        "Shop.Run INTERNAL 1",
        "Shop.Run INVALID_ARGUMENT 1",
        "Shop.Run OK 2",
        "Shop.Run RESOURCE_EXHAUSTED 1",
        "Shop.Run UNKNOWN 1",
        "other UNIMPLEMENTED 2",
    ];
    recorded.assert_served(&expected).await;
    recorded.assert_called(&expected, &expected);
    assert!(recorded.series("grpc_server_call_duration_sum").iter().any(|sum| sum.starts_with("Shop.Run OK 1")));
    assert!(recorded.handle.render().contains(r#"rpc_server_call_count{method="Shop.Run",errored="false""#));
}

#[tokio::test(start_paused = true)]
async fn a_net_rpc_stream_is_one_call_with_the_status_of_its_end() {
    let recorded = Recorded::start();
    let (_server, client) = shop().await;
    let shop = ShopClient::new(&client);
    for command in ["", "fail", "panic"] {
        assert_eq!(shop.list(command.into()).await.unwrap().count().await, 2);
    }
    shop.list("hang".into()).await.unwrap().next().await.unwrap().unwrap();
    shop.offers(false).await.unwrap_err();
    shop.offers(true).await.unwrap().next().await.unwrap().unwrap_err();
    let expected = [
        "Shop.List CANCELLED 1",
        "Shop.List INTERNAL 1",
        "Shop.List OK 1",
        "Shop.List UNKNOWN 1",
        "Shop.Offers FAILED_PRECONDITION 2",
    ];
    recorded.assert_served(&expected).await;
    recorded.assert_called(&expected, &expected);
}

/// The callers keep their calls open, so the server's own timer ends them.
#[tokio::test(start_paused = true)]
async fn a_call_that_the_server_ends_at_its_deadline_is_no_cancellation() {
    let recorded = Recorded::start();
    let server = builder().service(ShopServer::new(())).in_memory().await.unwrap();
    let client = server.client().await.unwrap().with_options(CallOptions::new().timeout(SECOND * 5));
    let (shop, mut echo) = (ShopClient::new(&client), EchoClient::new(client.channel()));
    let _open = (shop.list("hang".into()).await.unwrap(), echo.split(text("silence")).await.unwrap());
    let (mut unary, mut echo) = (Box::pin(shop.run("hang".into())), echo.clone());
    let mut grpc_unary = Box::pin(echo.say(text("hang")));
    timeout(SECOND, futures_util::future::join(&mut unary, &mut grpc_unary)).await.unwrap_err();
    sleep(Duration::from_secs(10)).await;
    let methods = ["Shop.List", "Shop.Run", "echo.Echo/Say", "echo.Echo/Split"];
    let expected = methods.map(|method| format!("{method} DEADLINE_EXCEEDED 1"));
    recorded.assert_served(&expected.each_ref().map(String::as_str)).await;
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_grpc_call_has_its_status_from_the_head_or_the_trailers() {
    let recorded = Recorded::start();
    let (_server, channel) = in_memory(builder()).await;
    let mut echo = EchoClient::new(channel.clone());
    // The first call of each method fails, and has the method's label all the same.
    timeout(SECOND, echo.say(text("hang"))).await.unwrap_err();
    for command in ["corrupt", "panic", "hello", "sleep"] {
        let _any = echo.say(text(command)).await;
        let _any = echo.split(text(command)).await.unwrap().into_inner().count().await;
    }
    drop(echo.split(text("silence")).await.unwrap());
    for unknown in ["/echo.Echo/Shout", "/echo.Echo/Whisper", "/bank.Bank/Rob"] {
        assert_eq!(call_path(channel.clone(), unknown).await, Code::Unimplemented);
    }
    let expected = [
        "echo.Echo/Say CANCELLED 1",
        "echo.Echo/Say INTERNAL 2",
        "echo.Echo/Say OK 2",
        "echo.Echo/Split CANCELLED 1",
        "echo.Echo/Split INTERNAL 2",
        "echo.Echo/Split OK 2",
        "other UNIMPLEMENTED 3",
    ];
    recorded.assert_served(&expected).await;
    recorded.assert_called(&expected, &expected);
}

#[tokio::test(start_paused = true)]
async fn paths_that_an_interceptor_rejects_create_no_series() {
    let recorded = Recorded::start();
    let check = |request: Request<()>| match request.metadata().get("x-consul-token") {
        Some(_) => Ok(request),
        None => Err(Status::unauthenticated("no token")),
    };
    let (server, stranger) = in_memory(Server::builder().grpc(InterceptedService::new(echo(), check))).await;
    let friend = Client::builder().in_memory(&server).token("secret").build().await.unwrap();
    say(friend.channel(), "hello").await.unwrap();
    for path in ["/echo.Echo/Say", "/echo.Echo/Made", "/echo.Echo/Up"] {
        assert_eq!(call_path(stranger.clone(), path).await, Code::Unauthenticated);
    }
    recorded.assert_served(&["echo.Echo/Say OK 1", "echo.Echo/Say UNAUTHENTICATED 1", "other UNAUTHENTICATED 2"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_that_moves_to_another_server_is_two_attempts_and_one_call() {
    let recorded = Recorded::start();
    let is_full = Arc::new(AtomicBool::new(true));
    // Whichever server gets a call first refuses it.
    let refuse_every_other = FilterLayer::new(move |call: Incoming| match is_full.fetch_not(SeqCst) {
        true => Err(BoxError::from(tower::load_shed::error::Overloaded::new())),
        false => Ok(call),
    });
    let one = builder().layer(refuse_every_other.clone()).in_memory().await.unwrap();
    let other = builder().layer(refuse_every_other).in_memory().await.unwrap();
    // Each call has a new client, which holds no earlier refusal against a server.
    let client =
        async || Client::builder().in_memory(&one).in_memory(&other).service_name("lab").build().await.unwrap();
    SessionClient::new(&client().await).has_certificate().await.unwrap();
    say(client().await.channel(), "hello").await.unwrap();
    let attempts = [
        "Session.HasCertificate OK 1",
        "Session.HasCertificate RESOURCE_EXHAUSTED 1",
        "echo.Echo/Say OK 1",
        "echo.Echo/Say RESOURCE_EXHAUSTED 1",
    ];
    recorded.assert_called(&attempts, &["Session.HasCertificate OK 1", "echo.Echo/Say OK 1"]);
    assert!(recorded.handle.render().contains(r#"{grpc_method="echo.Echo/Say",grpc_target="lab",grpc_status="OK"}"#));
}

#[tokio::test(start_paused = true)]
async fn a_client_records_a_timeout_and_a_call_without_a_server() {
    let recorded = Recorded::start();
    let server = builder().service(ShopServer::new(())).in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let hasty = || client.with_options(CallOptions::new().timeout(SECOND));
    ShopClient::new(&hasty()).run("hang".into()).await.unwrap_err();
    say(hasty().channel(), "hang").await.unwrap_err();
    server.stop(Duration::ZERO).await;
    ShopClient::new(&client).audit().await.unwrap_err();
    call_path(client.channel(), "/echo.Echo/Split").await;
    let calls = [
        "Shop.Audit UNAVAILABLE 1",
        "Shop.Run DEADLINE_EXCEEDED 1",
        "echo.Echo/Say DEADLINE_EXCEEDED 1",
        "echo.Echo/Split UNAVAILABLE 1",
    ];
    assert_eq!(recorded.series("grpc_client_call_duration_count"), calls);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_outlives_its_client_has_an_end() {
    let recorded = Recorded::start();
    let (_server, channel) = in_memory(builder()).await;
    let replies = EchoClient::new(channel).split(text("hello")).await.unwrap().into_inner();
    sleep(SECOND).await;
    replies.count().await;
    recorded.assert_called(&["echo.Echo/Split OK 1"], &["echo.Echo/Split OK 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_reply_beyond_the_clients_limit_has_the_status_that_the_caller_sees() {
    let recorded = Recorded::start();
    let (_server, channel) = in_memory(builder()).await;
    for channel in [channel.clone(), channel.repeatable()] {
        let mut echo = EchoClient::new(channel).max_decoding_message_size(50_000);
        assert_eq!(echo.say(text(&"x".repeat(100_000))).await.unwrap_err().code(), Code::OutOfRange);
    }
    recorded.assert_called(&["echo.Echo/Say OUT_OF_RANGE 2"], &["echo.Echo/Say OUT_OF_RANGE 2"]);
}

/// A server drops a handler at its deadline, and with it the calls that have inherited that deadline.
#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_at_its_deadline_is_no_cancellation() {
    let recorded = Recorded::start();
    let server = builder().service(ShopServer::new(())).in_memory().await.unwrap();
    let client = server.client().await.unwrap().with_options(CallOptions::new().timeout(SECOND));
    let (shop, mut echo) = (ShopClient::new(&client), EchoClient::new(client.channel()));
    for patience in [SECOND / 2, SECOND - Duration::from_millis(2)] {
        let calls = Box::pin(async {
            let _open = (shop.list("hang".into()).await.unwrap(), echo.split(text("silence")).await.unwrap());
            futures_util::future::join(shop.run("hang".into()), echo.say(text("hang"))).await
        });
        timeout(patience, calls).await.unwrap_err();
    }
    let methods = ["Shop.List", "Shop.Run", "echo.Echo/Say", "echo.Echo/Split"];
    let expected = methods.map(|it| [format!("{it} CANCELLED 1"), format!("{it} DEADLINE_EXCEEDED 1")]).concat();
    let expected = Vec::from_iter(expected.iter().map(String::as_str));
    recorded.assert_called(&expected, &expected);
}
