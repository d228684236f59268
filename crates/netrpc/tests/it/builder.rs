//! Handlers by name, layers, and the multiplexed client.
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use futures_util::future::join_all;
use proconsul_netrpc::{
    BoxError, Client, MultiplexedClient, Request, RequestSeq, RpcMethod, SINGLE_BYTE, Server,
    internal::{write_error, write_request_header, write_response_header},
    server::{CONCURRENT_CALLS_MAX, ServerBuilder},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    time::{Instant, sleep, timeout},
};
use tower::{ServiceBuilder, limit::ConcurrencyLimitLayer};

const SECOND: Duration = Duration::from_secs(1);

struct Sleep;

impl RpcMethod for Sleep {
    type Request = u32;
    type Reply = u32;
    const NAME: &str = "T.Sleep";
}

fn peer() -> SocketAddr {
    ([127, 0, 0, 1], 7).into()
}

fn methods() -> ServerBuilder {
    Server::builder()
        .typed::<Sleep>(async |_, seconds| {
            sleep(SECOND * seconds).await;
            Ok(seconds)
        })
        .method("T.Index", async |_, at: usize| Ok([1][at]))
        .method("T.Peer", async |request, (): ()| Ok(request.peer().to_string()))
        .method("T.Fail", async |_, text: String| Err::<(), _>(text.into()))
}

fn pipe_to(server: &Server) -> DuplexStream {
    let (here, there) = duplex(65_536);
    tokio::spawn(server.serve(there, peer()));
    here
}

async fn connect(server: &Server) -> MultiplexedClient {
    MultiplexedClient::handshake(pipe_to(server)).await.unwrap()
}

/// Makes eight calls of one second at once, on two connections. Returns the successes, and the seconds for all.
async fn burst(server: &Server) -> (usize, u64) {
    let (clients, began) = ([connect(server).await, connect(server).await], Instant::now());
    let results = join_all(clients.iter().cycle().take(8).map(|client| client.call_typed::<Sleep>(&1))).await;
    (results.iter().flatten().count(), began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn towers_layers_apply_to_the_whole_server_in_their_order() {
    let tower = ServiceBuilder::new;
    let deny = |_: Request| Err::<Request, BoxError>("denied".into());
    for (server, expected) in [
        (methods().build(), (8, 1)),
        (methods().layer(tower().concurrency_limit(4)).build(), (8, 2)),
        (methods().layer(tower().load_shed()).layer(tower().concurrency_limit(4)).build(), (4, 1)),
        (methods().layer(tower().rate_limit(4, 10 * SECOND)).build(), (8, 11)),
        (methods().layer(tower().timeout(SECOND * 3 / 2).buffer(8).concurrency_limit(4)).build(), (4, 1)),
        (methods().layer(tower().filter(deny)).build(), (0, 0)),
    ] {
        assert_eq!(burst(&server).await, expected);
        sleep(20 * SECOND).await;
        assert_eq!(burst(&server).await, expected, "the second burst");
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_only_its_call() {
    let in_layer = ServiceBuilder::new().map_request(|request: Request| {
        assert_ne!(request.method(), "T.Layer");
        request
    });
    let client = connect(&methods().layer(in_layer).build()).await;
    for method in ["T.Layer", "T.Index"] {
        let (other, panicked) = tokio::join!(client.call_typed::<Sleep>(&5), client.call::<u8>(method, &9));
        assert_eq!((other.unwrap(), &*panicked.unwrap_err().to_string()), (5, "rpc: panic serving request"));
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_calls_free_their_permits_and_places() {
    let client = connect(&methods().layer(ConcurrencyLimitLayer::new(1)).build()).await;
    timeout(SECOND, join_all((0..3).map(|_| client.call_typed::<Sleep>(&1000)))).await.unwrap_err();
    timeout(SECOND, client.call_typed::<Sleep>(&0)).await.unwrap().unwrap();
}

#[tokio::test]
async fn errors_have_their_texts_and_leave_the_stream_open() {
    let mut client = Client::new(pipe_to(&methods().build()));
    client.get_mut().write_u8(SINGLE_BYTE).await.unwrap();
    for (method, argument, expected) in [
        ("T.Fail", "no", "no"),
        ("T.Fail", "", "rpc: the handler failed without an error text"),
        ("T.Other", "", "rpc: can't find method T.Other"),
        ("U.Other", "", "rpc: can't find service U.Other"),
        ("Other", "", "rpc: service/method request ill-formed: Other"),
    ] {
        assert_eq!(client.call::<()>(method, argument).await.unwrap_err().to_string(), expected);
    }
    client.call::<u8>("T.Index", "no number").await.unwrap_err();
    // Go sends an empty structure where a method has no argument.
    client.call::<String>("T.Peer", &BTreeMap::<u8, u8>::new()).await.unwrap();
    let reply = client.pass_on("T.Peer", &[0xc0], None, Some(([127, 0, 0, 9], 9).into())).await.unwrap();
    assert_eq!(&reply[1..], b"127.0.0.1:7", "a header cannot change the peer");
}

#[tokio::test]
async fn responses_repeat_any_name_and_a_fallback_gets_only_whole_values() {
    let server = methods().fallback(async |request| Ok(request.body().clone())).build();
    let (mut sent, mut expected) = (vec![SINGLE_BYTE], Vec::new());
    for (seq, method, body) in [(1, "Any.Name", &b"\xa2hi"[..]), (2, "T.Fail", b"\xa2no"), (3, "Bad.Body", b"\xc1")] {
        write_request_header(&mut sent, method, RequestSeq(seq), None);
        sent.extend(body);
    }
    write_response_header(&mut expected, b"", RequestSeq(1), b"Any.Name");
    expected.extend(b"\xa2hi");
    write_error(&mut expected, b"no", RequestSeq(2), b"T.Fail");
    for piece in [1, sent.len()] {
        let (mut io, mut received) = (pipe_to(&server), Vec::new());
        for bytes in sent.chunks(piece) {
            io.write_all(bytes).await.unwrap();
            tokio::task::yield_now().await;
        }
        io.read_to_end(&mut received).await.unwrap();
        assert!(received.strip_prefix(&expected[..]).unwrap().ends_with(b"Bad.Body\x80"));
    }
    let large = "x".repeat(1 << 20);
    assert!(connect(&server).await.call::<String>("Any.Name", &large).await.unwrap() == large);
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_waits_for_calls_and_not_for_silent_peers() {
    let (server, (here, there), began) = (methods().build(), duplex(4096), Instant::now());
    let serving = tokio::spawn(server.serve_session(there, peer()).until(sleep(SECOND)));
    let client = MultiplexedClient::new(here);
    assert_eq!(client.call_typed::<Sleep>(&5).await.unwrap(), 5);
    client.closed().await;
    serving.await.unwrap().unwrap();
    client.call_typed::<Sleep>(&0).await.unwrap_err();

    let (_silent, there) = duplex(4096);
    server.serve(there, peer()).until(sleep(SECOND)).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_connection_ends_with_its_last_client_or_without_a_type_byte() {
    let (server, (here, there)) = (methods().build(), duplex(4096));
    drop(MultiplexedClient::new(here));
    timeout(SECOND, server.serve_session(there, peer())).await.unwrap().unwrap();
    for (first, expected) in [(&b"G"[..], "serve_single"), (b"", "timed out")] {
        let (mut here, there) = duplex(4096);
        here.write_all(first).await.unwrap();
        assert!(server.serve(there, peer()).await.unwrap_err().to_string().contains(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_several_accept_backlogs_runs_at_once() {
    let client = connect(&methods().build()).await;
    let results = timeout(SECOND * 3 / 2, join_all((0..2000).map(|_| client.call_typed::<Sleep>(&1)))).await;
    assert_eq!(results.unwrap().iter().flatten().count(), 2000);
}

/// Encodes calls of `T.Sleep` as Go's `rpc.Client` sends them, numbered from 0.
fn sleeps(seconds: impl IntoIterator<Item = u8>) -> Vec<u8> {
    let mut sent = Vec::new();
    for (seq, seconds) in (0..).zip(seconds) {
        write_request_header(&mut sent, "T.Sleep", RequestSeq(seq), None);
        sent.push(seconds);
    }
    sent
}

fn slept(responses: impl IntoIterator<Item = (u64, u8)>) -> Vec<u8> {
    let mut expected = Vec::new();
    for (seq, seconds) in responses {
        write_response_header(&mut expected, b"", RequestSeq(seq), b"T.Sleep");
        expected.push(seconds);
    }
    expected
}

/// Sends all requests and closes its side. Returns the responses, and the seconds until the server has closed too.
async fn exchange(mut io: DuplexStream, sent: &[u8]) -> (Vec<u8>, u64) {
    let (mut received, began) = (Vec::new(), Instant::now());
    io.write_all(sent).await.unwrap();
    io.shutdown().await.unwrap();
    io.read_to_end(&mut received).await.unwrap();
    (received, began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn a_plain_go_client_has_concurrent_calls_and_consuls_type_byte_keeps_their_order() {
    let server = methods().build();
    let plain = || {
        let (here, there) = duplex(1 << 20);
        tokio::spawn(server.serve_single(there, peer()));
        here
    };
    assert_eq!(exchange(plain(), &sleeps([3, 1, 2])).await, (slept([(1, 1), (2, 2), (0, 3)]), 3));
    let after_byte = [vec![SINGLE_BYTE], sleeps([3, 1, 2])].concat();
    assert_eq!(exchange(pipe_to(&server), &after_byte).await, (slept([(0, 3), (1, 1), (2, 2)]), 6));
    for (count, seconds) in [(CONCURRENT_CALLS_MAX, 1), (2 * CONCURRENT_CALLS_MAX + 1, 3)] {
        let (received, time) = exchange(plain(), &sleeps(vec![1; count])).await;
        assert_eq!((received.len(), time), (slept((0..count as u64).map(|seq| (seq, 1))).len(), seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_waits_for_the_concurrent_calls_of_a_plain_client() {
    let ((mut here, there), mut received) = (duplex(4096), Vec::new());
    tokio::spawn(methods().build().serve_single(there, peer()).until(sleep(SECOND)));
    here.write_all(&sleeps([3, 2])).await.unwrap();
    here.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, slept([(1, 2), (0, 3)]));
}

#[tokio::test(start_paused = true)]
async fn the_connection_that_fills_the_queue_is_refused_and_another_one_is_not() {
    let server = methods()
        .method("T.Store", async |_, _: String| {
            sleep(SECOND).await;
            Ok(())
        })
        .layer(ConcurrencyLimitLayer::new(1))
        .waiting_bytes_max(350_000)
        .build();
    let (flooder, other, large) = (connect(&server).await, connect(&server).await, "x".repeat(100_000));
    for _ in 0..2 {
        let flood = join_all((0..20).map(|_| flooder.call::<()>("T.Store", &large)));
        let (results, small) = tokio::join!(flood, async {
            sleep(SECOND / 2).await;
            other.call::<()>("T.Store", "small").await
        });
        small.unwrap();
        let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
        // Four calls wait, and one more if the first has begun to run by then.
        assert!((15..=16).contains(&errors.len()), "{}", errors.len());
        assert!(errors.iter().all(|error| error.to_string().contains("waiting_bytes_max")), "{errors:?}");
    }
}

#[tokio::test]
async fn handlers_and_layers_read_what_their_connection_has_attached() {
    struct Caller(&'static str);
    struct Role(String);
    let authorize = |mut request: Request| {
        let Caller(name) = request.extension().ok_or("anonymous")?;
        request.insert_extension(Role(format!("{name} is an admin")));
        Ok::<_, BoxError>(request)
    };
    let server = Server::builder()
        .method("T.Role", async |request: Request, (): ()| Ok(request.extension().map(|Role(role)| role.clone())))
        .layer(ServiceBuilder::new().filter(authorize))
        .build();
    let role = async |server: &Server| connect(server).await.call::<String>("T.Role", &()).await;
    assert_eq!(role(&server.with_extension(Caller("alice"))).await.unwrap(), "alice is an admin");
    assert_eq!(role(&server).await.unwrap_err().to_string(), "anonymous");
    authorize(Request::new("T.Role", &()).unwrap()).unwrap_err();
}

#[tokio::test]
async fn a_relay_forwards_replies_and_errors_unchanged() {
    let connect = |server: Server| {
        let (here, there) = duplex(4096);
        tokio::spawn(server.serve_session(there, SocketAddr::from(([127, 0, 0, 1], 1))));
        MultiplexedClient::new(here)
    };
    let consul = connect(Server::builder().method("Status.Leader", async |_, (): ()| Ok("10.0.0.1:8300")).build());
    let client = connect(Server::builder().fallback(async move |request| Ok(consul.forward(&request).await?)).build());
    let error = client.call::<()>("Status.Nope", &()).await.unwrap_err();
    assert_eq!(error.to_string(), "rpc: can't find method Status.Nope");
    assert_eq!(client.call::<String>("Status.Leader", &()).await.unwrap(), "10.0.0.1:8300");
}
