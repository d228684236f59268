//! When a stream of a service trait is complete, and how long each of its halves lives.
use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use proconsul_rpc::{
    CallError, CallOptions, Client, Context, ItemSender, Method, Result, SenderDropped, Server, Streaming, Watched,
};
use tokio::{
    sync::{Mutex, mpsc},
    time::{Instant, sleep, timeout},
};
use tower::limit::ConcurrencyLimitLayer;

use crate::fixture::*;

const SECOND: Duration = Duration::from_secs(1);

#[proconsul_rpc::service]
trait Feed {
    /// Gives the sender to the test, and returns.
    async fn rows(&self) -> Result<Streaming<u32>>;
    /// Gives the requests to the test, and replies.
    async fn accept(&self, rows: Streaming<u32>) -> Result<()>;
    /// Gives the requests to the test, and sends replies without an end.
    async fn chat(&self, rows: Streaming<u32>) -> Result<Streaming<u32>> {
        self.accept(rows).await?;
        Ok(Streaming::new(stream::iter(0..).then(|row| sleep(SECOND).map(move |()| Ok(row)))))
    }
    async fn events(&self, context: &Context) -> Result<Streaming<u8>> {
        Ok(Streaming::new(stream::pending()).until_stop(context))
    }
    #[rpc(watch)]
    async fn flag(&self) -> Result<Watched<bool>> {
        Ok(Watched::new(true))
    }
}

struct Handover {
    senders: mpsc::Sender<ItemSender<u32>>,
    requests: mpsc::Sender<Streaming<u32>>,
}

impl Feed for Handover {
    async fn rows(&self) -> Result<Streaming<u32>> {
        let (sender, rows) = Streaming::channel();
        self.senders.send(sender).await.map_err(|_| "the test has ended")?;
        Ok(rows)
    }

    async fn accept(&self, rows: Streaming<u32>) -> Result<()> {
        self.requests.send(rows).await.map_err(|_| "the test has ended".into())
    }
}

struct Rig {
    server: Server,
    feed: FeedClient,
    senders: mpsc::Receiver<ItemSender<u32>>,
    requests: mpsc::Receiver<Streaming<u32>>,
}

async fn rig() -> Rig {
    let (to_senders, senders) = mpsc::channel(1);
    let (to_requests, requests) = mpsc::channel(1);
    let service = FeedServer::new(Handover { senders: to_senders, requests: to_requests });
    let server = Server::builder().service(service).netrpc_streams_max(1).in_memory().await.unwrap();
    Rig { feed: FeedClient::new(&server.client().await.unwrap()), server, senders, requests }
}

/// Sends three rows from a task, which then passes its sender to `end`. Returns what the client reads after those rows.
async fn end_of_three_rows(end: fn(ItemSender<u32>)) -> Result<Option<u32>, CallError> {
    let mut rig = rig().await;
    let mut rows = rig.feed.rows().await.unwrap();
    let sender = rig.senders.recv().await.unwrap();
    tokio::spawn(async move {
        for row in 0..3 {
            sender.send(row).await;
        }
        end(sender);
    });
    for row in 0..3 {
        assert_eq!(rows.message().await.unwrap(), Some(row));
    }
    rows.message().await
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_complete_only_if_its_sender_finishes() {
    assert_eq!(end_of_three_rows(ItemSender::finish).await.unwrap(), None);
    let failed = end_of_three_rows(|sender| sender.fail("the database has gone")).await;
    assert!(matches!(&failed, Err(CallError::Failed(text)) if text == "the database has gone"), "{failed:?}");
    assert_unknown(end_of_three_rows(drop).await, "dropped without `finish` or `fail`");
    assert_unknown(end_of_three_rows(|_held| panic!("on purpose")).await, "dropped without `finish` or `fail`");
}

#[tokio::test(start_paused = true)]
async fn an_upload_whose_task_is_aborted_is_not_complete() {
    let mut rig = rig().await;
    let (sender, rows) = Streaming::channel();
    sender.send(7).await;
    let task = tokio::spawn(async move { sender.closed().await });
    rig.feed.accept(rows).await.unwrap();
    let mut received = rig.requests.recv().await.unwrap();
    assert_eq!(received.message().await.unwrap(), Some(7));
    task.abort();
    assert!(received.message().await.unwrap_err().to_string().contains("dropped without `finish` or `fail`"));
}

#[tokio::test]
async fn a_dropped_sender_gives_the_streams_typed_error() {
    #[derive(Debug, PartialEq)]
    struct Incomplete;
    impl From<SenderDropped> for Incomplete {
        fn from(_: SenderDropped) -> Self {
            Self
        }
    }
    let (_, rows) = Streaming::<u32, Incomplete>::channel();
    assert_eq!(rows.collect::<Vec<_>>().await, [Err(Incomplete)]);
}

#[tokio::test(start_paused = true)]
async fn a_sender_learns_that_its_receiver_has_gone() {
    let mut rig = rig().await;
    let rows = rig.feed.rows().await.unwrap();
    let sender = rig.senders.recv().await.unwrap();
    assert!(timeout(MINUTE, sender.closed()).await.is_err() && !sender.is_closed());
    drop(rows);
    timeout(SECOND, sender.closed()).await.unwrap();
    assert!(sender.is_closed());
}

#[tokio::test(start_paused = true)]
async fn an_upload_goes_on_after_an_early_reply_for_as_long_as_the_server_holds_it() {
    const ROWS: u32 = 100_000;
    let Rig { server: _server, feed, mut requests, .. } = rig().await;
    let source = Arc::new(());
    let held = Arc::clone(&source);
    feed.accept(Streaming::of((0..).inspect(move |_| drop(Arc::clone(&held))))).await.unwrap();
    let mut endless = requests.recv().await.unwrap();
    assert_eq!(endless.message().await.unwrap(), Some(0));
    drop(endless);
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&source), 1, "nobody reads the requests");

    // They are more than a window, and the caller keeps nothing of the call.
    feed.accept(Streaming::of(0..ROWS)).await.unwrap();
    drop(feed);
    sleep(MINUTE * 10).await;
    let rows: Vec<_> = requests.recv().await.unwrap().try_collect().await.unwrap();
    assert!(rows.into_iter().eq(0..ROWS));
}

#[tokio::test(start_paused = true)]
async fn requests_outlive_dropped_replies_unless_the_client_says_otherwise_and_the_call_ends_with_them() {
    const ROWS: u32 = 50_000;
    let mut rig = rig().await;
    drop(rig.feed.chat(Streaming::of(0..ROWS)).await.unwrap());
    sleep(MINUTE).await;
    let rows: Vec<_> = rig.requests.recv().await.unwrap().try_collect().await.unwrap();
    assert!(rows.into_iter().eq(0..ROWS));
    sleep(SECOND).await;
    drop(rig.feed.events().await.expect("the connection's only place for a stream is free"));

    let client = Client::builder().in_memory(&rig.server).netrpc_cancel_upload_with_replies().build().await.unwrap();
    drop(FeedClient::new(&client).chat(Streaming::of(0..ROWS)).await.unwrap());
    sleep(MINUTE).await;
    assert!(rig.requests.recv().await.unwrap().try_collect::<Vec<_>>().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_ends_for_a_stop_does_not_look_complete() {
    let rig = rig().await;
    let mut events = rig.feed.events().await.unwrap();
    let began = Instant::now();
    assert_unknown(tokio::join!(events.message(), rig.server.stop(MINUTE)).0, "the server stops");
    assert!(began.elapsed() < SECOND * 2);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_outlives_the_handler_which_opened_it_does_not_end_at_that_deadline() {
    let Rig { server: _server, feed, mut senders, .. } = rig().await;
    let kept = Arc::new(Mutex::new(None));
    let keeps = Arc::clone(&kept);
    let subscribe = Method::once("Front.Subscribe", move |_, (): ()| {
        let (feed, keeps) = (feed.clone(), Arc::clone(&keeps));
        async move {
            *keeps.lock().await = Some(feed.rows().await?);
            Ok(())
        }
    });
    let front = Client::mock(subscribe).await.unwrap().with_options(CallOptions::new().timeout(SECOND));
    front.call::<()>("Front.Subscribe", &()).await.unwrap();
    sleep(MINUTE).await;
    let sender = senders.recv().await.unwrap();
    sender.send(7).await;
    sender.finish();
    assert_eq!(kept.lock().await.take().unwrap().try_collect::<Vec<_>>().await.unwrap(), [7]);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_is_not_polled_holds_no_permit() {
    let rig = rig().await;
    let client = Client::builder().in_memory(&rig.server).layer(ConcurrencyLimitLayer::new(1)).build().await.unwrap();
    let mut flag = FeedClient::new(&client).flag();
    assert!(flag.changed().now_or_never().is_none());
    timeout(SECOND, client.call::<()>("Status.Ping", &())).await.unwrap().unwrap();
    assert!(flag.changed().await.unwrap());
}
