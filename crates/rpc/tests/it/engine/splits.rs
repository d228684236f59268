//! Splits get their weights whatever their servers respond, and failover follows what the client can reach.
use std::{
    future::ready,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{future::BoxFuture, stream};
use proconsul_router::{
    Balance, Cause, DialError, DialStep, Directory, Order, Peer, Policy, Router, RouterOptions, ServerMeta, TcpConnect,
    grpc::Http2Settings,
    internal::{Http1Body, Http1Connection, Http1Transport, HttpChannel},
};
use proconsul_rpc::{CallOptions, Client, Code, MethodConfig, Priority, RetryPolicy, Split};
use tokio::time::sleep;
use tonic::body::Body;

use super::{stores::*, world::*};

pub(super) fn priority(servers: &[usize]) -> Priority {
    Priority::new(servers.iter().map(|number| (address(*number), 1)))
}

fn split(weight: u32, priorities: &[&[usize]]) -> Split {
    Split::new(weight, priorities.iter().map(|servers| priority(servers)))
}

async fn client_of(stores: &Stores, splits: Vec<Split>) -> Client {
    stores.connecting().discover_splits(stream::iter([splits])).build().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn neither_answers_nor_faults_nor_keys_move_calls_to_a_canary() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 2]).await;
        let client = client_of(&stores, vec![split(49, &[&[0]]), split(1, &[&[1]])]).await;
        for defect in [Defect::MissesAtOnce, Defect::UNAVAILABLE, Defect::Refuses, Defect::Hangs] {
            stores.set(0, defect);
            ask_many(&client, system, 50, 10, |_| Ask::Miss).await;
            assert_eq!(stores.take_counts(), [49, 1], "{system:?}, {defect:?}");
        }
        stores.set(0, Defect::None);
        for key in 0..50_u8 {
            Ask::Hit.send(&client.with_options(CallOptions::new().key([key])), system, 0).await;
        }
        assert_eq!(stores.take_counts(), [49, 1], "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_stays_in_its_split() {
    let stores = Stores::new(&[Defect::UNAVAILABLE, Defect::None]).await;
    let retries = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable]));
    let splits = stream::iter([vec![split(1, &[&[0]]), split(1, &[&[1]])]]);
    let client = stores.connecting().discover_splits(splits).method_config("", retries).build().await.unwrap();
    ask_many(&client, System::Grpc, 4, 1, |_| Ask::Hit).await;
    assert_eq!(stores.take_counts(), [6, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_stays_in_its_priority_after_an_answer_and_leaves_it_after_a_fault() {
    let policy = RetryPolicy::on([Code::NotFound, Code::FailedPrecondition, Code::ResourceExhausted]);
    for system in SYSTEMS {
        for (near, defect, attempts, expected) in [
            (&[0][..], Defect::MissesAtOnce, 3, [12, 0, 0]),
            (&[0, 1], Defect::MissesAtOnce, 2, [4, 4, 0]),
            (&[0], Defect::Refuses, 3, [4, 0, 8]),
        ] {
            let stores = Stores::new(&[defect, defect, Defect::None]).await;
            let builder = stores.connecting().discover_splits(stream::iter([vec![split(1, &[near, &[2]])]]));
            let builder = builder.method_config("", MethodConfig::new().retry(policy.max_attempts(attempts)));
            ask_many(&builder.build().await.unwrap(), system, 4, 1, |_| Ask::Miss).await;
            assert_eq!(stores.take_counts(), expected, "{system:?}, {defect:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_target_that_cannot_be_reached_is_passed_over_until_it_returns() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 4]).await;
        let client = client_of(&stores, vec![split(1, &[&[], &[0, 1], &[2], &[3]])]).await;
        let counts = async || {
            // The client leaves a server out after three refused connections, and no call fails meanwhile.
            assert_eq!(ask_many(&client, system, 30, 1, |_| Ask::Hit).await, [Ending::Found; 30]);
            sleep(SECOND * 12).await;
            stores.take_counts();
            ask_many(&client, system, 40, 10, |_| Ask::Hit).await;
            stores.take_counts()
        };
        assert!(matches!(counts().await[..], [19..=21, 19..=21, 0, 0]), "{system:?}");
        stores.0[0].kill();
        assert!(matches!(counts().await[..], [0, 27..=29, 11..=13, 0]), "{system:?}");
        stores.0[1].kill();
        stores.0[2].kill();
        assert_eq!(counts().await, [0, 0, 0, 40]);
        stores.0[0].start().await;
        stores.0[1].start().await;
        assert!(matches!(counts().await[..], [19..=21, 19..=21, 0, 0]), "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_split_without_a_usable_server_gives_up_its_calls_unless_it_keeps_its_share() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 2]).await;
        stores.0[0].kill();
        let client = client_of(&stores, vec![split(9, &[&[0]]), split(9, &[]), split(1, &[&[1]])]).await;
        assert_eq!(ask_many(&client, system, 20, 1, |_| Ask::Hit).await, [Ending::Found; 20]);
        stores.take_counts();

        let kept = [split(1, &[&[0]]), split(1, &[])].map(|split| split.keeping_share("the gateway is down"));
        let client = client_of(&stores, [&kept[..], &[split(1, &[&[1]])]].concat()).await;
        ask_many(&client, system, 9, 1, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts(), [0, 3], "{system:?}");
        let client = client_of(&stores, kept[1..].to_vec()).await;
        let (result, time) = timed(Job::write(0).send(&client, system)).await;
        let error = result.unwrap_err();
        assert!(
            !error.may_have_run() && error.to_string().contains("the gateway is down") && time.is_zero(),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_keeps_its_connection_and_its_record_when_it_changes_its_split() {
    let world = World::new(2).await;
    let (lists, mut received) = tokio::sync::mpsc::channel(1);
    let builder = world.connecting().discover_splits(stream::poll_fn(move |cx| received.poll_recv(cx)));
    let client = builder.start_empty().build().await.unwrap();
    for (splits, calls_to_second) in [
        (vec![split(3, &[&[0]]), split(1, &[&[1], &[0]])], 2),
        (vec![split(3, &[&[1]]), split(1, &[&[0]])], 6),
        (vec![split(1, &[&[0, 1]])], 4),
        (vec![split(1, &[&[0]]), split(0, &[&[1]])], 0),
    ] {
        lists.send(splits).await.unwrap();
        sleep(MS).await;
        let mut sum = 0;
        for _ in 0..8 {
            sum += Job::write(1).send(&client, System::NetRpc).await.unwrap();
        }
        assert_eq!(sum, calls_to_second);
    }
    assert!(world.machines.iter().all(|machine| machine.state.lock().dials == 1));
    assert!(client.servers().iter().all(|view| !view.latency.is_zero()));
}

/// HTTP/1 servers whose connections serve one request each. Server 3 is silent.
struct Http1Servers;

struct Connection;

impl Http1Connection for Connection {
    fn send(self: Box<Self>, _: http::Request<Body>) -> BoxFuture<'static, Result<http::Response<Http1Body>, Cause>> {
        Box::pin(ready(Ok(http::Response::new(Box::pin(NoBody) as Http1Body))))
    }
}

struct NoBody;

impl http_body::Body for NoBody {
    type Data = bytes::Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Self::Data>, Self::Error>>> {
        Poll::Ready(None)
    }
}

impl Http1Transport for Http1Servers {
    fn idle(&self, _: &Peer) -> Option<Box<dyn Http1Connection>> {
        None
    }

    fn dial<'a>(&'a self, server: &'a Peer) -> BoxFuture<'a, Result<Box<dyn Http1Connection>, Cause>> {
        Box::pin(async {
            sleep(if server.address == address(3) { SECOND * 3600 } else { MS }).await;
            Ok(Box::new(Connection) as _)
        })
    }
}

/// Returns a router with these splits, and its channel.
fn http_channel(splits: &[Split]) -> (Router, HttpChannel) {
    let directory = Directory::new("dc1", "", Order::Balanced, 7).with_balance(Balance::RoundRobin);
    let router =
        Router::with_policy(directory, TcpConnect::new("dc1", None), RouterOptions::default(), Policy::SERVICE);
    let server_at = |address: &SocketAddr| ServerMeta::at("dc1", &address.to_string(), *address);
    router.set_splits("dc1", &Vec::from_iter(splits.iter().map(|split| split.map(server_at))));
    (router.clone(), HttpChannel::new(router, Arc::new(Http1Servers), Http2Settings::default()))
}

#[tokio::test(start_paused = true)]
async fn an_http1_request_does_not_wait_for_a_server_that_has_never_connected() {
    let (_, channel) = http_channel(&[split(1, &[&[0, 1, 2, 3]])]);
    for _ in 0..8 {
        let (result, time) = timed(channel.send(http::Request::new(Body::empty()), None, Duration::ZERO)).await;
        assert!(result.is_ok() && time < MS * 10, "{time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_with_its_own_connections_has_the_same_stages() {
    let (router, channel) = http_channel(&[split(9, &[&[0], &[1, 2]]), split(1, &[&[3]])]);
    let dial = |server: Arc<Peer>| async move {
        if server.address != address(0) {
            return Ok(usize::from(server.address.port() - 1));
        }
        let cause = io::Error::from(io::ErrorKind::ConnectionRefused).into();
        Err(Cause::Dial(Arc::new(DialError { server: server.name.to_string(), step: DialStep::Connect, cause })))
    };
    let mut counts = [0; 4];
    for _ in 0..40 {
        counts[channel.connect(SECOND, dial).await.unwrap()] += 1;
    }
    assert_eq!(counts, [0, 18, 18, 4]);
    assert!(router.view().iter().all(|view| view.in_flight == 0));
}
