//! Streams of requests and of replies, and typed errors.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use proconsul_rpc::{
    CallError, CallOptions, Client, Denied, Incoming, Outgoing, Result, Server, ServerBuilder, Streaming, TypedError,
    Watched, internal::ServerExt,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tower::{filter::FilterLayer, timeout::TimeoutLayer};

use crate::{
    engine::link::{Link, relay},
    fixture::*,
};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
enum Trouble {
    #[error("rpc: refused: {0} are too many")]
    Full(u32),
    #[error("a newer trouble")]
    Newer,
    #[error("{0}")]
    Long(String),
}

#[proconsul_rpc::service]
trait Pipes {
    #[rpc(typed_error)]
    async fn fail(&self, trouble: Trouble) -> Result<(), Trouble> {
        Err(trouble)
    }
    #[rpc(typed_error, watch)]
    async fn fail_to_watch(&self, trouble: Trouble) -> Result<Watched<u8>, Trouble> {
        Err(trouble)
    }
    #[rpc(typed_error)]
    async fn fail_later(&self, trouble: Trouble) -> Result<Streaming<u8, Trouble>, Trouble> {
        Ok(Streaming::produce(async |items| {
            items.send(1).await;
            Err(trouble)
        }))
    }
    async fn echo(&self, items: Streaming<Bytes>) -> Result<Streaming<Bytes>> {
        Ok(items)
    }
    /// Counts up to ten, one in each second.
    #[rpc(repeatable)]
    async fn count(&self, panics_at: Option<u8>) -> Result<Streaming<u8>> {
        Ok(Streaming::new(stream::iter(0..10).then(move |number| async move {
            sleep(SECOND).await;
            assert_ne!(Some(number), panics_at, "on purpose");
            Ok(number)
        })))
    }
    /// Sums carelessly: it takes an error for the end.
    async fn sum(&self, pause: Duration, mut numbers: Streaming<u32>) -> Result<u32> {
        let mut sum = 0;
        while let Ok(Some(number)) = numbers.message().await {
            sum += number;
            sleep(pause).await;
        }
        Ok(sum)
    }
    async fn divide(&self, divisors: Vec<u8>) -> Result<Streaming<u8>> {
        Ok(Streaming::of(divisors.into_iter().map(|divisor| 60 / divisor)))
    }
    async fn ignore(&self, _items: Streaming<Bytes>) -> Result<Streaming<Bytes>> {
        Ok(Streaming::new(stream::pending()))
    }
    async fn flood(self: Arc<Self>, bytes: usize) -> Result<Streaming<Bytes>>;
    /// Gives the requests to the test, and waits.
    async fn hand_over(&self, items: Streaming<Bytes>) -> Result<()>;
}

#[derive(Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
enum OlderTrouble {
    #[error("full")]
    Full(u32),
}

#[proconsul_rpc::service(name = "Pipes")]
trait Mistaken {
    #[rpc(typed_error)]
    async fn fail(&self, trouble: Trouble) -> Result<(), OlderTrouble>;
    async fn count(&self) -> Result<Streaming<String>>;
    async fn sum(&self, pause: Duration, numbers: Streaming<String>) -> Result<u32>;
    async fn flood(&self, bytes: usize) -> Result<Bytes>;
}

#[derive(Default)]
struct Plumber {
    produced: AtomicUsize,
    handed_over: std::sync::Mutex<Option<Streaming<Bytes>>>,
}

impl Pipes for Plumber {
    async fn flood(self: Arc<Self>, bytes: usize) -> Result<Streaming<Bytes>> {
        Ok(Streaming::of(std::iter::repeat_with(move || {
            self.produced.fetch_add(bytes, SeqCst);
            vec![7; bytes].into()
        })))
    }

    async fn hand_over(&self, items: Streaming<Bytes>) -> Result<()> {
        *self.handed_over.lock().unwrap() = Some(items);
        std::future::pending().await
    }
}

async fn start(builder: ServerBuilder) -> (Arc<Plumber>, Server, PipesClient) {
    let plumber = Arc::new(Plumber::default());
    let server = builder.service(PipesServer::new(Arc::clone(&plumber))).in_memory().await.unwrap();
    let pipes = PipesClient::new(&server.client().await.unwrap());
    (plumber, server, pipes)
}

async fn all<T, E>(opened: Result<Streaming<T, E>, E>) -> Result<Vec<T>, E> {
    opened?.try_collect().await
}

#[tokio::test(start_paused = true)]
async fn a_typed_error_arrives_as_its_value_with_and_without_layers() {
    for builder in [Server::builder(), Server::builder().layer(TimeoutLayer::new(MINUTE))] {
        let (_, server, plain) = start(builder).await;
        let layered = Client::builder().in_memory(&server).layer(TimeoutLayer::new(MINUTE)).build().await.unwrap();
        for pipes in [plain, PipesClient::new(&layered)] {
            let full = Trouble::Full(3);
            assert_eq!(pipes.fail(full.clone()).await.unwrap_err().declared(), Some(&full));
            assert_eq!(pipes.fail_to_watch(full.clone()).changed().await.unwrap_err().declared(), Some(&full));
            let items: Vec<_> = pipes.fail_later(full).await.unwrap().collect().await;
            assert!(matches!(items[..], [Ok(1), Err(TypedError::Declared(Trouble::Full(3)))]), "{items:?}");
        }
        for padding in ["", "x", "xx"] {
            let long = Trouble::Long(format!("{padding}{}", "€".repeat(30_000)));
            assert!(PipesClient::new(&layered).fail(long.clone()).await.unwrap_err().declared() == Some(&long));
        }
        let unknown = MistakenClient::new(&layered).fail(Trouble::Newer).await;
        assert!(matches!(unknown, Err(TypedError::Call(CallError::Failed(text))) if text == "a newer trouble"));
        assert!(matches!(layered.call::<()>("Pipes.Fail", &Trouble::Full(3)).await, Err(CallError::Failed(_))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_of_every_size_pass_in_both_directions_on_many_streams() {
    let server = Server::builder().service(PipesServer::new(Plumber::default())).bind(ANY_PORT).await.unwrap();
    let pipes = &PipesClient::new(&Client::connect(server.address()).await.unwrap());
    let echo = async |seed: u8| {
        let items = [0, 1, 4091, 65_531, 262_144, 700_000, 2].map(|bytes| Bytes::from(vec![seed; bytes]));
        assert!(all(pipes.echo(Streaming::of(items.clone())).await).await.unwrap() == items);
    };
    futures_util::future::join_all((0..24).map(echo)).await;
}

#[tokio::test(start_paused = true)]
async fn a_conversation_takes_turns_and_outlasts_the_timeout_of_calls() {
    let pipes = PipesClient::mock(Plumber::default()).await.unwrap();
    let (sender, mut sent) = tokio::sync::mpsc::channel(1);
    let mut replies = pipes.echo(Streaming::new(stream::poll_fn(move |cx| sent.poll_recv(cx)))).await.unwrap();
    drop(pipes);
    for text in ["a", "b"] {
        sleep(MINUTE * 10).await;
        sender.send(Ok(Bytes::from(text))).await.unwrap();
        assert_eq!(replies.message().await.unwrap().unwrap(), text);
    }
    drop(sender);
    assert_eq!(replies.message().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn unread_streams_hold_little_delay_nothing_and_end_when_they_are_dropped() {
    const STREAMS: usize = 20;
    let (plumber, _server, pipes) = start(Server::builder().netrpc_streams_max(STREAMS)).await;
    let holders = Arc::strong_count(&plumber);
    let mut unread = futures_util::future::try_join_all((0..STREAMS).map(|_| pipes.flood(10_000))).await.unwrap();
    sleep(MINUTE * 10).await;
    assert!(plumber.produced.load(SeqCst) < STREAMS * 600_000);
    assert_not_run(pipes.flood(1).await, "netrpc_streams_max");

    let began = Instant::now();
    assert!(pipes.fail(Trouble::Newer).await.unwrap_err().declared().is_some());
    assert_eq!(unread.remove(0).take(200).try_collect::<Vec<_>>().await.unwrap().len(), 200);
    assert_eq!(began.elapsed(), Duration::ZERO);
    drop(unread);
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&plumber), holders);
    assert_eq!(pipes.sum(SECOND, Streaming::of([])).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_upload_waits_for_its_reader_and_never_looks_complete_when_it_is_cancelled() {
    let (plumber, _server, pipes) = start(Server::builder()).await;
    let source = Arc::new(Plumber::default());
    let items = Arc::clone(&source).flood(10_000).await.unwrap();
    let uploading = tokio::spawn(async move { pipes.hand_over(items).await });
    sleep(SECOND).await;
    let mut items = plumber.handed_over.lock().unwrap().take().unwrap();
    items.message().await.unwrap();
    sleep(MINUTE * 10).await;
    assert!(source.produced.load(SeqCst) < 400_000);
    uploading.abort();
    assert!(all(Ok(items)).await.unwrap_err().to_string().contains("ended before"));
    assert_eq!(Arc::strong_count(&source), 1);
}

#[tokio::test(start_paused = true)]
async fn a_bad_item_ends_only_its_stream_with_the_cause() {
    let (_, server, _) = start(Server::builder().netrpc_message_bytes_max(1000)).await;
    let client = Client::builder().in_memory(&server).netrpc_message_bytes_max(2000).build().await.unwrap();
    let pipes = PipesClient::new(&client);
    let mistaken = MistakenClient::new(&client);
    let bystander = pipes.count(None).await;

    let of_size = |bytes| Streaming::of([vec![0; bytes].into()]);
    assert_unknown(all(pipes.echo(of_size(1500)).await).await, "the limit is 1000");
    assert_unknown(all(pipes.echo(of_size(2500)).await).await, "the limit is 2000");
    assert_unknown(all(pipes.flood(1500).await).await, "the limit is 1000");
    assert_unknown(all(pipes.count(Some(2)).await).await, "panic");
    assert_unknown(all(mistaken.count().await).await, "cannot be decoded");
    assert_unknown(mistaken.sum(SECOND, Streaming::of(["x".into()])).await, "expected a number, found a string");
    assert_unknown(pipes.sum(SECOND, Streaming::new(stream::iter([Ok(1), Err("no disk".into())]))).await, "no disk");
    assert_unknown(pipes.sum(SECOND, Streaming::produce(async |_| panic!("on purpose"))).await, "panic");
    assert_not_run(mistaken.flood(1).await, "has a stream of replies");
    assert_eq!(all(bystander).await.unwrap().len(), 10);
}

#[tokio::test(start_paused = true)]
async fn streams_get_the_grace_period_and_are_cut_after_it() {
    for (grace, is_enough) in [(MINUTE, true), (SECOND * 3, false)] {
        let (_, server, pipes) = start(Server::builder()).await;
        let began = Instant::now();
        let stopping = async {
            sleep(SECOND).await;
            server.stop(grace).await;
        };
        let (counted, sum, ()) =
            tokio::join!(all(pipes.count(None).await), pipes.sum(SECOND, Streaming::of(0..10)), stopping);
        if is_enough {
            assert_eq!((counted.unwrap().len(), sum.unwrap()), (10, 45));
            assert!(began.elapsed() < SECOND * 20);
        } else {
            assert_unknown(counted, "cut");
            assert_unknown(sum, "cut");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_a_slow_stream_and_an_unread_one() {
    let (plumber, _server, pipes) = start(Server::builder()).await;
    let holders = Arc::strong_count(&plumber);
    let hurried = pipes.with_options(CallOptions::new().timeout(SECOND * 3));
    let unread = hurried.flood(10_000).await;
    assert!(all(hurried.count(None).await).await.unwrap_err().is_timeout());
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&plumber), holders);
    assert!(all(unread).await.unwrap_err().is_timeout());
}

#[tokio::test(start_paused = true)]
async fn streams_pass_the_layers_of_both_sides() {
    let check = |call: Incoming| if call.context().token().is_some() { Ok(call) } else { Err(Denied::new("no token")) };
    let (_, server, pipes) =
        start(Server::builder().layer(FilterLayer::new(check)).layer(TimeoutLayer::new(SECOND * 5))).await;
    assert_not_run(pipes.count(None).await, "no token");
    assert_not_run(pipes.sum(SECOND, Streaming::produce(async |_| unreachable!())).await, "no token");

    let sign = tower::util::MapRequestLayer::new(|call: Outgoing| call.with_options(CallOptions::new().token("t")));
    let pipes = PipesClient::new(&Client::builder().in_memory(&server).layer(sign).build().await.unwrap());
    assert_eq!(all(pipes.count(None).await).await.unwrap().len(), 10);
    assert_unknown(pipes.sum(SECOND, Streaming::of(0..10)).await, "timed out");
}

#[tokio::test]
async fn an_item_is_delivered_before_its_producer_goes_on() {
    let mut items = Streaming::<u8>::produce(async |items| {
        items.send(1).await;
        panic!("on purpose")
    });
    assert_eq!(items.message().await.unwrap(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn items_that_are_ready_together_arrive_before_the_panic_behind_them() {
    let pipes = PipesClient::mock(Plumber::default()).await.unwrap();
    let items: Vec<_> = pipes.divide(vec![1, 2, 0, 3]).await.unwrap().collect().await;
    assert!(matches!(&items[..], [Ok(60), Ok(30), Err(error)] if error.to_string().contains("panic")), "{items:?}");
}

async fn start_behind(link: Link) -> (Arc<Plumber>, tokio::sync::watch::Sender<Link>, PipesClient) {
    let (plumber, server, _) = start(Server::builder()).await;
    let (link, settings) = tokio::sync::watch::channel(link);
    let connect =
        move |_, route| std::future::ready(server.connect_in_memory(route).map(|io| relay(settings.clone(), io)));
    let client = Client::builder().timeout(None).servers(["127.0.0.1:1"]).connect_with(connect).build().await.unwrap();
    (plumber, link, PipesClient::new(&client))
}

/// This link buffers 1.1 MB, so a call waits behind the streams' windows, as it does behind tonic's larger ones. Eight
/// windows take longer than the keepalive's time, and than yamux's default timeout for opening a stream.
#[tokio::test(start_paused = true)]
async fn unread_streams_leave_room_for_other_calls_and_streams_on_a_narrow_link() {
    const RATE: u32 = 16_000;
    for (is_upload, streams, item_bytes) in [(false, 1, 100), (false, 8, 500_000), (true, 1, 100), (true, 8, 500_000)] {
        let (plumber, link, pipes) = start_behind(Link { round_trip: SECOND / 20, ..Link::default() }).await;
        pipes.sum(Duration::ZERO, Streaming::of([])).await.unwrap();
        link.send_modify(|link| link.bytes_per_second = Some(RATE));
        let opening = (0..streams).map(async |_| match is_upload {
            true => pipes.ignore(Arc::clone(&plumber).flood(item_bytes).await.unwrap()).await.unwrap(),
            false => pipes.flood(item_bytes).await.unwrap(),
        });
        let _unread = futures_util::future::join_all(opening).await;
        let longest_wait = SECOND * streams * 270_000 / RATE;
        let mut waits = Vec::new();
        for _ in 0..10 {
            let began = Instant::now();
            let error = pipes.fail(Trouble::Newer).await.unwrap_err();
            assert!(error.declared().is_some(), "{is_upload}, {streams}: {error:?} after {:?}", began.elapsed());
            waits.push(began.elapsed());
            assert_eq!(pipes.sum(Duration::ZERO, Streaming::of([1, 2])).await.unwrap(), 3);
        }
        // Once the windows are full, the link is free.
        assert!(
            waits.iter().all(|wait| *wait < longest_wait) && waits[9] < SECOND,
            "{is_upload}, {streams}: {waits:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_fills_its_link_also_after_the_link_has_changed() {
    let (_, link, pipes) = start_behind(Link::default()).await;
    let mut items = pipes.flood(10_000).await.unwrap();
    for (millis, rate) in [(10, 16_000), (100, 200_000), (600, 100_000), (10, 50_000)] {
        link.send_replace(Link {
            round_trip: Duration::from_millis(millis),
            bytes_per_second: Some(rate),
            ..Link::default()
        });
        let began = Instant::now();
        // The link carries these in 30 s.
        for _ in 0..rate * 30 / 10_000 {
            items.message().await.unwrap().unwrap();
        }
        assert!(began.elapsed() < SECOND * 42, "{:?} at {rate} bytes a second", began.elapsed());
    }
}
