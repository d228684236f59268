//! Connections that the program already has, the client's keepalive, and Unix peers.
use std::{future::pending, io::ErrorKind, time::Duration};

use futures_util::{FutureExt, StreamExt};
use proconsul_rpc::{
    BuildError, CallError, Client, ClientBuilder, Context, Limits, Route, Server, Streaming, YamuxConfig,
};
use tokio::{
    io::{AsyncWriteExt, DuplexStream, copy, copy_bidirectional, duplex, join},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::fixture::*;

/// Longer than every timer that closes a connection.
const LONG: Duration = Duration::from_secs(200);

#[proconsul_rpc::service]
trait Worker {
    async fn measure(&self, text: String) -> usize {
        text.len()
    }
    async fn hang(&self) {
        pending().await
    }
    async fn count(&self, to: u8) -> Streaming<u8> {
        Streaming::of(0..to)
    }
    async fn peer(&self, context: &Context) -> (Option<u32>, Option<u32>, String) {
        (context.peer_user_id(), context.peer_process_id(), context.address().to_string())
    }
}

impl Worker for () {}

async fn server() -> Server {
    Server::builder().service(WorkerServer::new(())).in_memory().await.unwrap()
}

/// Returns `inner` behind a link that passes nothing while the switch is true, as if the peer's only thread computed. Dropping the switch
/// cuts the link.
fn freezable(mut inner: DuplexStream) -> (DuplexStream, watch::Sender<bool>) {
    let (outer, mut relayed) = duplex(4096);
    let (switch, mut frozen) = watch::channel(false);
    tokio::spawn(async move {
        let mut copying = std::pin::pin!(copy_bidirectional(&mut relayed, &mut inner));
        while frozen.wait_for(|frozen| !frozen).await.is_ok() {
            tokio::select! {
                biased;
                changed = frozen.changed() => if changed.is_err() { return },
                _ = &mut copying => return,
            }
        }
    });
    (outer, switch)
}

#[tokio::test(start_paused = true)]
async fn no_timer_closes_a_given_connection_that_is_idle_or_whose_peer_is_busy() {
    let server = server().await;
    let (near, far) = duplex(4096);
    let (near, frozen) = freezable(near);
    let mut served = Box::pin(server.serve_connection(far));
    sleep(LONG).await;
    let client = Client::builder().timeout(None).idle_timeout(MINUTE).build_on(near).await.unwrap();
    let worker = WorkerClient::new(&client);
    // The first call meets a frozen peer before its greeting, and the large one fills the pipe.
    for length in [1, 2, 1 << 16] {
        sleep(LONG).await;
        frozen.send_replace(true);
        let thaw = sleep(LONG).map(|()| frozen.send_replace(false));
        assert_eq!(tokio::join!(worker.measure("x".repeat(length)), thaw).0.unwrap(), length);
    }
    let mut items = worker.count(2).await.unwrap();
    assert_eq!(items.message().await.unwrap(), Some(0));
    assert!((&mut served).now_or_never().is_none() && client.closed().now_or_never().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_call_that_times_out_leaves_the_connection_open() {
    let server = server().await;
    let (near, far) = duplex(4096);
    let (near, frozen) = freezable(near);
    drop(server.serve_connection(far));
    let worker = WorkerClient::new(&Client::builder().build_on(near).await.unwrap());
    for _ in 0..3 {
        frozen.send_replace(true);
        worker.measure("late".into()).await.unwrap_err();
        frozen.send_replace(false);
        assert_eq!(worker.measure("tea".into()).await.unwrap(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_connection_ends_calls_fail_at_once_and_both_sides_know() {
    let server = server().await;
    let (near, far) = duplex(4096);
    let (near, link) = freezable(near);
    let served = server.serve_connection(far);
    let client = Client::builder().build_on(near).await.unwrap();
    let worker = WorkerClient::new(&client);
    let began = Instant::now();
    let (in_flight, ()) = tokio::join!(worker.hang(), sleep(Duration::from_secs(1)).map(|()| drop(link)));
    assert!(matches!(in_flight, Err(CallError::MayHaveRun(_))), "{in_flight:?}");
    for _ in 0..3 {
        assert_not_run(worker.measure(String::new()).await, "the connection has ended");
    }
    client.closed().await;
    served.await.unwrap();
    assert_eq!(began.elapsed().as_millis(), 1000);
}

#[tokio::test(start_paused = true)]
async fn either_side_ends_the_connection_for_the_other_also_before_any_call() {
    let server = server().await;
    let (near, far) = duplex(4096);
    let served = server.serve_connection(far);
    drop(Client::builder().build_on(near).await.unwrap());
    timeout(MINUTE, served).await.unwrap().unwrap();

    let (near, far) = duplex(4096);
    let (_silent, unused) = duplex(4096);
    let served = [server.serve_connection(far), server.serve_connection(unused)];
    let client = Client::builder().build_on(near).await.unwrap();
    sleep(MINUTE).await;
    timeout(MINUTE, server.stop(LONG)).await.unwrap();
    timeout(MINUTE, client.closed()).await.unwrap();
    for served in served {
        served.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn another_protocol_and_a_builder_with_servers_are_refused() {
    let (mut near, far) = duplex(4096);
    near.write_all(b"hello").await.unwrap();
    let error = server().await.serve_connection(far).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidData && error.to_string().contains("build_on"), "{error}");
    let built = Client::builder().servers(["127.0.0.1:1"]).build_on(near).await;
    assert!(matches!(built, Err(BuildError::TwoTransports)), "{built:?}");
}

#[tokio::test]
async fn a_server_that_requires_tls_serves_no_connection_in_clear() {
    let certificates = proconsul_rpc::TestCa::new().unwrap().server().unwrap();
    let server = Server::builder().tls(certificates).bind(ANY_PORT).await.unwrap();
    assert_eq!(server.serve_connection(duplex(64).0).await.unwrap_err().kind(), ErrorKind::Unsupported);
}

/// Returns how long a call lasts whose server freezes for [`LONG`], and whether it succeeds.
async fn call_a_frozen_server(builder: ClientBuilder) -> (u64, bool) {
    // The server's own keepalive would be frozen too.
    let server = server().await;
    let (mut near, far) = duplex(4096);
    near.write_u8(4).await.unwrap();
    drop(server.serve_connection(far));
    let (near, frozen) = freezable(near);
    let connection = parking_lot::Mutex::new(Some(near));
    let open = move |_, _: Route| std::future::ready(connection.lock().take().ok_or(ErrorKind::NotFound.into()));
    let client = builder.servers(["127.0.0.1:1"]).connect_with(open).timeout(None).build().await.unwrap();
    let worker = WorkerClient::new(&client);
    worker.measure(String::new()).await.unwrap();
    frozen.send_replace(true);
    let began = Instant::now();
    let call = worker.count(1).map(|result| (began.elapsed().as_secs(), result.is_ok()));
    tokio::join!(call, sleep(LONG).map(|()| frozen.send_replace(false))).0
}

#[tokio::test(start_paused = true)]
async fn the_keepalive_decides_how_long_a_server_may_be_silent() {
    let with = |interval: Option<u64>, timeout| {
        Client::builder().netrpc_keepalive(interval.map(Duration::from_secs), Duration::from_secs(timeout))
    };
    assert_eq!(call_a_frozen_server(Client::builder()).await, (120, false));
    assert_eq!(call_a_frozen_server(with(Some(2), 3)).await, (5, false));
    assert_eq!(call_a_frozen_server(with(Some(30), 7200)).await, (200, true));
    assert_eq!(call_a_frozen_server(with(None, u64::MAX)).await, (200, true));
}

#[cfg(unix)]
#[tokio::test]
async fn a_handler_knows_the_user_and_the_process_of_a_unix_peer_and_of_no_other() {
    use std::os::unix::fs::MetadataExt;

    use tokio::net::UnixStream;

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("worker.sock");
    let address = format!("unix://{}", path.display());
    let server = Server::builder().service(WorkerServer::new(())).bind(&address).await.unwrap();
    let (near, far) = UnixStream::pair().unwrap();
    drop(server.serve_connection(far));
    let own = (Some(path.metadata().unwrap().uid()), Some(std::process::id()), "0.0.0.0:0".to_owned());
    let to_listener = Client::builder().build_on(UnixStream::connect(&path).await.unwrap());
    for client in [Client::connect(&address).await, Client::builder().build_on(near).await, to_listener.await] {
        assert_eq!(WorkerClient::new(&client.unwrap()).peer().await.unwrap(), own);
    }

    let (near, far) = duplex(4096);
    drop(server.serve_connection(far));
    let over_pipes = WorkerClient::new(&Client::builder().build_on(near).await.unwrap());
    assert_eq!(over_pipes.peer().await.unwrap(), (None, None, own.2));
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_buffers_its_output_is_flushed() {
    let server = server().await;
    let (near, far) = duplex(4096);
    drop(server.serve_connection(tokio::io::BufWriter::new(far)));
    let client = Client::builder().build_on(tokio::io::BufWriter::new(near)).await.unwrap();
    for length in [1, 100_000] {
        assert_eq!(WorkerClient::new(&client).measure("x".repeat(length)).await.unwrap(), length);
    }
}

/// An error closes its stream with a small write, behind which Nagle's algorithm would hold the next write for 40 ms.
#[tokio::test]
async fn both_sides_turn_off_nagles_algorithm_on_a_given_socket() {
    let listener = TcpListener::bind(ANY_PORT).await.unwrap();
    let dialled = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let sockets = [dialled, listener.accept().await.unwrap().0].map(|socket| socket.into_std().unwrap());
    let [near, far] = sockets.each_ref().map(|socket| TcpStream::from_std(socket.try_clone().unwrap()).unwrap());
    let server = server().await;
    drop(server.serve_connection(far));
    let client = Client::builder().build_on(near).await.unwrap();
    assert_eq!(WorkerClient::new(&client).measure("tea".into()).await.unwrap(), 3);
    assert_eq!(sockets.map(|socket| socket.nodelay().unwrap()), [true, true]);
}

/// Returns a client whose pipes stay open when the server drops its ends, as a child's standard input and output do.
async fn parent_of(plugin: &Server) -> Client {
    let [(to_child, input), (output, from_child)] = [(); 2].map(|()| {
        let ((writer, mut source), (mut sink, reader)) = (duplex(4096), duplex(4096));
        tokio::spawn(async move {
            drop(copy(&mut source, &mut sink).await);
            pending::<()>().await;
        });
        (writer, reader)
    });
    drop(plugin.serve_connection(join(input, output)));
    Client::builder().timeout(None).build_on(join(from_child, to_child)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_parent_learns_that_its_plugin_has_stopped() {
    for (has_called, is_graceful) in [(true, true), (true, false), (false, true), (false, false)] {
        let server = server().await;
        let client = parent_of(&server).await;
        let worker = WorkerClient::new(&client);
        if has_called {
            worker.measure(String::new()).await.unwrap();
        }
        if is_graceful {
            server.stop(MINUTE).await;
        } else {
            drop(server);
        }
        assert!(timeout(MINUTE, client.closed()).await.is_ok(), "called: {has_called}, graceful: {is_graceful}");
        assert_not_run(worker.measure(String::new()).await, "the connection has ended");
    }
}

#[tokio::test(start_paused = true)]
async fn a_plugin_that_stops_answers_within_its_grace_and_fails_the_other_calls() {
    for grace in [MINUTE, LONG * 2] {
        let node = Node::new("plugin");
        let server = node.builder().in_memory().await.unwrap();
        let client = parent_of(&server).await;
        let lab = LaboratoryClient::new(&client);
        let stopping = node.until_sleeping(1).then(|()| server.stop(grace));
        let all = async { tokio::join!(lab.sleep(LONG), stopping, client.closed()).0 };
        match timeout(LONG * 3, Box::pin(all)).await.expect("the connection closes") {
            Ok(_) => assert!(grace > LONG),
            Err(error) => assert!(grace < LONG && matches!(error, CallError::MayHaveRun(_)), "{error:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_parent_closes_although_its_stopped_plugin_leaves_a_request_unread() {
    let server = server().await;
    let client = parent_of(&server).await;
    let worker = WorkerClient::new(&client);
    worker.measure(String::new()).await.unwrap();
    drop(server);
    timeout(MINUTE, worker.measure("x".repeat(1 << 20))).await.unwrap().unwrap_err();
    timeout(MINUTE, client.closed()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_explicit_keepalive_of_either_side_applies_to_a_given_connection() {
    let (interval, write_timeout) = (Duration::from_secs(2), Duration::from_secs(3));
    let yamux = YamuxConfig { keepalive_interval: Some(interval), write_timeout, ..YamuxConfig::default() };
    let limits = Limits { yamux: yamux.into(), ..Limits::default() };
    let server = Server::builder().limits(limits).in_memory().await.unwrap();
    let (near, far) = duplex(4096);
    let (near, frozen) = freezable(near);
    let served = server.serve_connection(far);
    let client = Client::builder().netrpc_keepalive(interval, write_timeout).build_on(near).await.unwrap();
    timeout(LONG, client.closed()).await.expect_err("both sides respond to pings");
    frozen.send_replace(true);
    let limit = 2 * (interval + write_timeout);
    let (closed, served) = tokio::join!(timeout(limit, client.closed()), timeout(limit, served));
    assert!(closed.is_ok() && matches!(served, Ok(Err(_))), "{closed:?}, {served:?}");
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_with_its_given_connection_after_one_error() {
    for is_graceful in [false, true] {
        let server = Node::new("plugin").builder().in_memory().await.unwrap();
        let (near, far) = duplex(4096);
        drop(server.serve_connection(far));
        let mut values = LaboratoryClient::new(&Client::builder().build_on(near).await.unwrap()).value("a".into());
        values.changed().await.unwrap();
        timeout(MINUTE, values.next()).await.expect_err("nothing changes");
        if is_graceful {
            server.stop(MINUTE).await;
        } else {
            drop(server);
        }
        let rest: Vec<_> = timeout(MINUTE, values.by_ref().take(3).collect()).await.unwrap();
        assert!(matches!(rest[..], [Err(_)]), "{rest:?}");
        assert_not_run(values.changed().await, "the watch has ended");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_in_memory_that_has_certificates_serves_no_given_connection() {
    let certificates = proconsul_rpc::TestCa::new().unwrap().server().unwrap();
    let server = Node::new("alpha").builder().tls(certificates).in_memory().await.unwrap();
    let (near, far) = duplex(4096);
    let serving = server.serve_connection(far);
    let client = Client::builder().build_on(near).await.unwrap();
    LaboratoryClient::new(&client).name().await.unwrap_err();
    assert_eq!(serving.await.unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!(LaboratoryClient::new(&server.client().await.unwrap()).name().await.unwrap(), "alpha");
}
