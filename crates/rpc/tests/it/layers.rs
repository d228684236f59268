//! tower's layers and the user's own, on both sides and for both RPC systems.
use std::{
    future::Ready,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_rpc::{
    BoxError, CallerRates, Client, Denied, Incoming, LimitCallers, Outgoing, Response,
    trace::{self, Span, TraceParent},
};
use tonic::Code;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{
    filter::FilterLayer,
    limit::ConcurrencyLimitLayer,
    load_shed::LoadShedLayer,
    retry::{Policy, RetryLayer},
    timeout::TimeoutLayer,
};

use crate::fixture::*;

#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WithToken {
    token: String,
}

fn authenticate(mut call: Incoming) -> Result<Incoming, Denied> {
    let token = call.context().token().map(String::from).or_else(|| Some(call.argument::<WithToken>()?.token));
    let user = token
        .and_then(|token| Some(token.strip_prefix("token-of-")?.to_owned()))
        .ok_or(Denied::new("unknown token"))?;
    call.context_mut().insert(User(user));
    Ok(call)
}

#[tokio::test(start_paused = true)]
async fn one_authentication_layer_covers_both_systems_but_not_ping_and_health() {
    let node = Node::new("alpha");
    let server = node.builder().layer(FilterLayer::new(authenticate)).in_memory().await.unwrap();
    let known = Client::builder().in_memory(&server).token("token-of-admin").build().await.unwrap();
    assert_eq!(LaboratoryClient::new(&known).seen().await.unwrap().user.unwrap(), "admin");
    assert_eq!(query::<Seen>(known.channel(), "seen").await.unwrap().user.unwrap(), "admin");

    let anonymous = server.client().await.unwrap();
    assert_not_run(LaboratoryClient::new(&anonymous).sleep(MINUTE).await, "permission denied: unknown token");
    assert_not_run(LaboratoryClient::new(&anonymous).value("a".into()).changed().await, "permission denied");
    let refused = query::<String>(anonymous.channel(), "name").await;
    assert_eq!(refused.as_ref().unwrap_err().code(), Code::PermissionDenied);
    assert_not_run(refused, "unknown token");
    assert_eq!(crate::grpc::reflect(anonymous.channel(), None).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(node.begun(), 0);

    let as_go_does = std::collections::BTreeMap::from([("Token", "token-of-gopher")]);
    assert_eq!(anonymous.call::<Seen>("Lab.Seen", &as_go_does).await.unwrap().user.unwrap(), "gopher");
    anonymous.call::<()>("Status.Ping", &()).await.unwrap();
    HealthClient::new(anonymous.channel()).check(HealthCheckRequest::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_concurrency_limit_is_shared_by_both_systems_and_shed_load_has_not_run() {
    let node = Node::new("alpha");
    let server =
        node.builder().layer(LoadShedLayer::new()).layer(ConcurrencyLimitLayer::new(1)).in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    let others = async {
        node.until_sleeping(1).await;
        assert_not_run(lab.sleep(Duration::ZERO).await, "overloaded");
        let shed = query::<String>(client.channel(), "name").await;
        assert_eq!(shed.as_ref().unwrap_err().code(), Code::ResourceExhausted);
        assert_not_run(shed, "overloaded");
    };
    tokio::join!(lab.sleep(MINUTE / 2), others).0.unwrap();
    assert_eq!(node.begun(), 1);
}

#[tokio::test(start_paused = true)]
async fn without_load_shedding_calls_wait_for_their_permit() {
    let server = Node::new("alpha").builder().layer(ConcurrencyLimitLayer::new(1)).in_memory().await.unwrap();
    let lab = LaboratoryClient::new(&server.client().await.unwrap());
    let began = tokio::time::Instant::now();
    tokio::try_join!(lab.sleep(MINUTE / 6), lab.sleep(MINUTE / 6), lab.sleep(MINUTE / 6)).unwrap();
    assert_eq!(began.elapsed().as_secs(), 30);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_on_either_side_cancels_the_handler_and_leaves_the_outcome_unknown() {
    let timeout = || TimeoutLayer::new(Duration::from_secs(1));
    for is_on_server in [true, false] {
        let node = Node::new("alpha");
        let server =
            if is_on_server { node.builder().layer(timeout()) } else { node.builder() }.in_memory().await.unwrap();
        let builder = Client::builder().in_memory(&server);
        let client = if is_on_server { builder } else { builder.layer(timeout()) }.build().await.unwrap();
        let began = tokio::time::Instant::now();
        assert_unknown(LaboratoryClient::new(&client).sleep(MINUTE).await, "request timed out");
        let late = query::<String>(client.channel(), "sleep").await;
        assert_eq!(late.as_ref().unwrap_err().code(), Code::DeadlineExceeded);
        assert_unknown(late, "request timed out");
        node.until_sleeping(0).await;
        assert_eq!(began.elapsed().as_secs(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn the_layers_of_a_client_run_in_their_order_and_can_refuse_a_call() {
    let log = Arc::new(Mutex::new(Vec::new()));
    let logged = Arc::clone(&log);
    let record = move |call: Outgoing| {
        logged.lock().push((call.method().to_owned(), call.is_repeatable()));
        Ok::<_, BoxError>(call)
    };
    let only_reads = |call: Outgoing| if call.is_repeatable() { Ok(call) } else { Err(Denied::new("read only")) };
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let builder =
        Client::builder().in_memory(&server).layer(FilterLayer::new(record)).layer(FilterLayer::new(only_reads));
    let client = builder.build().await.unwrap();
    assert_eq!(LaboratoryClient::new(&client).name().await.unwrap(), "alpha");
    assert_not_run(LaboratoryClient::new(&client).sleep(MINUTE).await, "read only");
    assert_eq!(query::<String>(client.channel().repeatable(), "name").await.unwrap(), "alpha");
    assert_not_run(query::<String>(client.channel(), "name").await, "read only");
    let grpc = "/hashicorp.consul.dns.DNSService/Query";
    let expected = [("Lab.Name", true), ("Lab.Sleep", false), (grpc, true), (grpc, false)];
    assert_eq!(*log.lock(), expected.map(|(method, is_repeatable)| (method.to_owned(), is_repeatable)));
}

#[derive(Clone)]
struct OnceMore(bool);

impl Policy<Outgoing, Response, BoxError> for OnceMore {
    type Future = Ready<()>;

    fn retry(&mut self, _: &mut Outgoing, result: &mut Result<Response, BoxError>) -> Option<Ready<()>> {
        (result.is_err() && std::mem::take(&mut self.0)).then(|| std::future::ready(()))
    }

    fn clone_request(&mut self, call: &Outgoing) -> Option<Outgoing> {
        call.try_clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_reaches_no_server_does_not_hide_the_attempt_before_it() {
    let node = Node::new("alpha");
    let server = node.builder().in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).layer(RetryLayer::new(OnceMore(true))).build().await.unwrap();
    let lose = async {
        node.until_sleeping(1).await;
        drop(server);
    };
    let lab = LaboratoryClient::new(&client);
    assert_unknown(tokio::join!(lab.sleep(MINUTE), lose).0, "connection refused");
}

#[tokio::test(start_paused = true)]
async fn a_retry_sends_the_whole_argument_again() {
    let passes = Arc::new(AtomicUsize::new(0));
    let deny_every_other = FilterLayer::new(move |call: Incoming| match passes.fetch_add(1, Relaxed) % 2 {
        0 => Err(Denied::new("try again")),
        _ => Ok(call),
    });
    let server = Node::new("alpha").builder().layer(deny_every_other).in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).layer(RetryLayer::new(OnceMore(true))).build().await.unwrap();
    for bytes in [1, 5_000, 100_000] {
        let shape = Shape::Labelled([(1, Some("x".repeat(bytes)))].into());
        assert_eq!(LaboratoryClient::new(&client).pair(shape.clone(), 7).await.unwrap(), (7, shape));
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_beyond_its_rate_is_refused_in_both_systems_and_others_are_not() {
    let node = Node::new("alpha");
    let limits = LimitCallers::by(CallerRates::enforcing(1e6, 1e6).with_override("greedy", 1e6, 0.0), |call| {
        call.get::<User>().map(|user| user.0.clone()).unwrap_or_default()
    });
    let server = node.builder().layer(FilterLayer::new(authenticate)).layer(limits.clone()).in_memory().await.unwrap();
    let client = async |token: &str| Client::builder().in_memory(&server).token(token).build().await.unwrap();
    let greedy = client("token-of-greedy").await;
    assert_not_run(LaboratoryClient::new(&greedy).sleep(Duration::ZERO).await, "rate limit is exceeded");
    let refused = query::<String>(greedy.channel(), "name").await;
    assert_eq!(refused.as_ref().unwrap_err().code(), Code::ResourceExhausted);
    assert_not_run(refused, "rate limit is exceeded");
    assert_eq!(node.begun(), 0);
    LaboratoryClient::new(&greedy).name().await.expect("reads have their own rate");
    LaboratoryClient::new(&client("token-of-modest").await).sleep(Duration::ZERO).await.unwrap();

    limits.set_rates(CallerRates::default());
    LaboratoryClient::new(&greedy).sleep(Duration::ZERO).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_handler_of_either_system_continues_its_callers_trace() {
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let both = async || {
        let by_netrpc = LaboratoryClient::new(&client).seen().await.unwrap();
        [by_netrpc.trace, query::<Seen>(client.channel(), "seen").await.unwrap().trace]
    };
    assert_eq!(both().await, [None, None]);
    let parent = TraceParent::parse(b"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01").unwrap();
    let traces = Span::carrying(trace::Context::remote(parent, false)).instrument(both()).await;
    assert_eq!(traces.each_ref().map(Option::as_deref), [Some("4bf92f3577b34da6a3ce929d0e0e4736"); 2]);
}
