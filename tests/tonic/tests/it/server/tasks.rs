//! Handlers that block, panic or keep their requests, and the other calls of their connection.
use std::{
    io,
    pin::Pin,
    sync::{Arc, Barrier, Mutex},
    task::{Context, Poll},
};

use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use proconsul_rpc::{Listener, Server};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    runtime::Handle,
    sync::{mpsc, watch},
    task::{self, block_in_place},
    time::{sleep, timeout},
};
use tower::limit::ConcurrencyLimitLayer;

use super::fixture::{frames::*, *};

/// Real time after which a test takes a call for stuck.
const STUCK: std::time::Duration = std::time::Duration::from_secs(60);

/// Returns a service that responds to an upload at once, and hands its messages to the test.
fn acknowledging() -> (EchoServer<Handlers>, mpsc::Receiver<tonic::Streaming<Text>>) {
    let (keep, kept) = mpsc::channel(1024);
    let service = Handlers::join(move |texts| {
        keep.try_send(texts).unwrap();
        async { 0 }
    });
    (service, kept)
}

#[tokio::test(start_paused = true)]
async fn an_upload_is_read_after_its_acknowledgement_also_during_a_stop() {
    let (service, mut kept) = acknowledging();
    let piped = Piped::start(Server::builder().grpc(service)).await;
    let texts = stream::repeat(sized(40_000)).take(100);
    let mut client = EchoClient::new(piped.channel().await);
    client.join(texts).await.unwrap();
    let stopping = tokio::spawn(piped.server.stop(HOUR));
    sleep(SECOND).await;
    assert_eq!(crate::fixture::count(kept.recv().await.unwrap()).await.unwrap(), 100);
    timeout(10 * SECOND, stopping).await.expect("the upload's end ends the call").unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_upload_is_refused_once_its_reader_is_dropped() {
    let (service, mut kept) = acknowledging();
    let (_server, mut client) = Http2::to(Server::builder().grpc(service)).await;
    let (response, mut upload) = client.0.send_request(post("Join"), false).unwrap();
    let _response = response.await.unwrap();
    let mut reset = std::future::poll_fn(|cx| upload.poll_reset(cx));
    timeout(SECOND, &mut reset).await.expect_err("the reader lives");
    drop(kept.recv().await);
    assert_eq!(timeout(SECOND, reset).await.unwrap().unwrap(), h2::Reason::NO_ERROR);
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_a_stop_cuts_does_not_look_complete() {
    let (service, mut kept) = acknowledging();
    let piped = Piped::start(Server::builder().grpc(service)).await;
    let mut client = EchoClient::new(piped.channel().await);
    client.join(stream::iter([sized(1)]).chain(stream::pending())).await.unwrap();
    piped.server.stop(SECOND).await;
    crate::fixture::count(kept.recv().await.unwrap()).await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_in_place_can_read_the_upload() {
    let service = Handlers::join(async |texts| {
        let counting = async { timeout(STUCK, crate::fixture::count(texts)).await };
        block_in_place(|| Handle::current().block_on(counting)).unwrap().unwrap()
    });
    let piped = Piped::start(Server::builder().grpc(service)).await;
    let reply = EchoClient::new(piped.channel().await).join(stream::repeat(sized(4096)).take(100)).await;
    assert_eq!(reply.unwrap().get_ref().text, "100");
}

/// The calls are more than a pool has threads, and large enough that Consul's would move to the pool.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_that_block_run_side_by_side() {
    const CALLS: usize = 20;
    let begun = watch::Sender::new(0);
    let service = Handlers::say(move |_| {
        begun.send_modify(|count| *count += 1);
        let mut count = begun.subscribe();
        let all = async move { timeout(STUCK, count.wait_for(|count| *count == CALLS)).await.map(drop) };
        async { block_in_place(|| Handle::current().block_on(all)).unwrap() }
    });
    let piped = Piped::start(Server::builder().grpc(service)).await;
    let (channel, large) = (piped.channel().await, sized(200_000).text);
    try_join_all((0..CALLS).map(|_| say(channel.clone(), &large))).await.unwrap();
}

/// The server has its own runtime, so no task of the client wakes its second worker.
#[tokio::test]
async fn a_handler_that_blocks_its_worker_holds_up_no_other_call() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let (begin, mut begun) = mpsc::channel(1024);
    let service = Handlers::say(move |text| {
        if !text.is_empty() {
            let (release, gate) = std::sync::mpsc::channel::<()>();
            begin.try_send(release).unwrap();
            gate.recv().unwrap_err();
        }
        async {}
    });
    let server = runtime.spawn(Server::builder().grpc(service).bind(ANY_PORT)).await.unwrap().unwrap();
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", server.address())).unwrap();
    let channel = endpoint.connect().await.unwrap();
    let mut served = Vec::new();
    for bytes in [1, 30_000, 1, 200_000] {
        let beside = async {
            let _release = begun.recv().await;
            served.push(timeout(STUCK / 4, say(channel.clone(), "")).await.is_ok());
        };
        let request = sized(bytes).text;
        tokio::join!(say(channel.clone(), &request), beside).0.unwrap();
    }
    runtime.shutdown_background();
    assert_eq!(served, [true; 4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ping_and_a_deadline_do_not_wait_for_a_stream_that_blocks() {
    let release = Arc::new(Barrier::new(2));
    let blocked = Arc::clone(&release);
    let service = Handlers::split(move |_| {
        let blocked = Arc::clone(&blocked);
        stream::once(async move { block_in_place(|| blocked.wait()) }).map(|_| Ok(sized(0))).boxed()
    });
    let piped = Piped::start(Server::builder().grpc(service)).await;
    let mut pipe = piped.pipe(1 << 16);
    let head = frame(HEADERS, END_HEADERS, 1, &[&block("Split")[..], b"\0\x0cgrpc-timeout\x022S"].concat());
    pipe.write_all(&[hello(), head, frame(DATA, END_STREAM, 1, &framed(&sized(0)))].concat()).await.unwrap();
    let conversation = timeout(STUCK, async {
        next_of(&mut pipe, HEADERS).await;
        pipe.write_all(&frame(PING, 0, 0, &[1; 8])).await.unwrap();
        let mut kinds = [next(&mut pipe).await.unwrap().0, next(&mut pipe).await.unwrap().0];
        kinds.sort_unstable();
        kinds
    });
    let kinds = conversation.await;
    std::thread::spawn(move || release.wait());
    assert_eq!(kinds.unwrap(), [HEADERS, PING]);
}

#[tokio::test(start_paused = true)]
async fn a_panic_at_a_cancellation_costs_one_call() {
    struct MustCommit;
    impl Drop for MustCommit {
        fn drop(&mut self) {
            panic!("a transaction was dropped without a commit");
        }
    }
    for is_inline in [false, true] {
        let builder = Server::builder().grpc(Handlers::say(async |text| {
            if text == "hang" {
                let _transaction = MustCommit;
                std::future::pending().await
            }
        }));
        let piped = Piped::start(if is_inline { builder.inline("*") } else { builder }).await;
        let channel = piped.channel().await;
        timeout(SECOND, say(channel.clone(), "hang")).await.unwrap_err();
        sleep(SECOND).await;
        say(channel, "").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_call_that_is_named_inline_shares_the_task_of_its_connection() {
    for (name, expected) in [("echo.Echo/Split", 3), ("echo.Echo/Say", 1), ("echo.Echo", 1), ("*", 1)] {
        let tasks = Arc::new(Mutex::new(std::collections::HashSet::new()));
        let seen = Arc::clone(&tasks);
        let service = Handlers::say(move |_| {
            seen.lock().unwrap().insert(task::id());
            async {}
        });
        let piped = Piped::start(Server::builder().grpc(service).inline(name)).await;
        let channel = piped.channel().await;
        try_join_all((0..3).map(|_| say(channel.clone(), ""))).await.unwrap();
        assert_eq!(tasks.lock().unwrap().len(), expected, "{name}");
    }
    let error = builder().inline("echo.Ecco").in_memory().await.unwrap_err();
    assert!(error.to_string().contains("echo.Ecco"), "{error}");
}

/// A server that has paused finds all of this in its socket. The cancellations are several reads behind their requests.
#[tokio::test(start_paused = true)]
async fn requests_whose_cancellations_have_arrived_do_not_begin_and_cost_no_other_call() {
    const CANCELLED: u32 = 5000;
    for name in ["echo.Echo/Split", "*"] {
        let (service, count) = counting();
        let piped = Piped::start(Server::builder().grpc(service).inline(name)).await;
        let mut pipe = piped.pipe(1 << 20);
        let streams = || (0..CANCELLED).map(|number| 2 * number + 1);
        let calls = streams().flat_map(|stream| call(stream, "Say", ""));
        let wanted = call(2 * CANCELLED + 1, "Say", "");
        let bytes: Vec<u8> = hello().into_iter().chain(calls).chain(streams().flat_map(cancel)).chain(wanted).collect();
        pipe.write_all(&bytes).await.unwrap();
        assert_eq!((next_of(&mut pipe, DATA).await.0, *count.borrow()), (2 * CANCELLED + 1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn the_request_of_a_client_that_has_closed_its_connection_does_not_begin() {
    let (service, count) = counting();
    let piped = Piped::start(Server::builder().grpc(service).inline("*")).await;
    let mut pipe = piped.pipe(1 << 16);
    pipe.write_all(&[hello(), call(1, "Say", "")].concat()).await.unwrap();
    pipe.shutdown().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(*count.borrow(), 0);
}

#[tokio::test(start_paused = true)]
async fn cancelled_calls_hold_no_permit() {
    let piped =
        Piped::start(builder().layer(ConcurrencyLimitLayer::new(2)).grpc_layer(ConcurrencyLimitLayer::new(1))).await;
    let channel = piped.channel().await;
    timeout(SECOND, try_join_all((0..50).map(|_| say(channel.clone(), "hang")))).await.unwrap_err();
    timeout(SECOND, say(channel, "")).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_unread_stream_is_one_message_ahead_and_is_dropped_before_a_stop_returns() {
    let (counter, made) = watch::channel(0);
    let alive = watch::Sender::new(());
    let watched = alive.clone();
    let service = Handlers::split(move |_| {
        let (counter, alive) = (counter.clone(), watched.subscribe());
        let texts = stream::repeat(Ok(sized(1 << 20)));
        texts
            .inspect_ok(move |_| counter.send_modify(|count| *count += usize::from(alive.has_changed().is_ok())))
            .boxed()
    });
    let (server, mut client) = Http2::to(Server::builder().grpc(service)).await;
    let _unread = client.call("Split", "", ("te", "trailers")).await;
    sleep(SECOND).await;
    assert_eq!(*made.borrow(), 1);
    server.stop(SECOND).await;
    assert_eq!(alive.receiver_count(), 0);
}

/// Reports each write, with the task that makes it.
struct ReportedWrites<W>(W, std::sync::mpsc::Sender<(task::Id, Vec<u8>)>);

impl<W: AsyncWrite + Unpin> AsyncWrite for ReportedWrites<W> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let _test_has_ended = self.1.send((task::id(), bytes.to_vec()));
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_task_of_a_lone_call_writes_its_whole_response_at_once() {
    let (note_task, handlers_task) = watch::channel(None);
    let service = Handlers::say(move |_| {
        note_task.send_replace(Some(task::id()));
        async {}
    });
    let socket = tokio::net::TcpListener::bind(ANY_PORT).await.unwrap();
    let address = socket.local_addr().unwrap();
    let (report, writes) = std::sync::mpsc::channel();
    let connections = tonic::transport::server::TcpIncoming::from(socket).map_ok(move |connection| {
        let (reader, writer) = connection.into_split();
        tokio::io::join(reader, ReportedWrites(writer, report.clone()))
    });
    let _server = Server::builder().grpc(service).listen(Listener::incoming(connections)).await.unwrap();
    let client = proconsul_rpc::Client::connect(address).await.unwrap();
    // The connection's own task writes the response if something else has just woken it.
    for _ in 0..100 {
        say(client.channel(), "").await.unwrap();
        if let Some((_, bytes)) = writes.try_iter().find(|(writer, _)| Some(*writer) == *handlers_task.borrow()) {
            let text = String::from_utf8_lossy(&bytes);
            if ["application/grpc", "served", "grpc-status"].iter().all(|part| text.contains(part)) {
                return;
            }
        }
    }
    panic!("no call has written its response");
}
