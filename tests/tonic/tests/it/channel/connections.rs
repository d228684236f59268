//! Connections that are full, dead or closed, and the probes of quiet ones.
use std::{
    future::{pending, ready},
    io,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake},
    thread::Thread,
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::try_join_all};
use proconsul_rpc::{Client, GrpcClientSettings};
use tokio::{
    runtime::Builder,
    time::{Instant, sleep, timeout},
};
use tonic::transport::{self, server::TcpIncoming};

use super::peers::*;
use crate::fixture::*;

const SETTINGS: u8 = 4;
const PING: u8 = 6;

#[tokio::test(start_paused = true)]
async fn calls_wait_for_a_stream_if_a_second_dial_fails_or_hangs() {
    for hangs in [false, true] {
        let peer = Peer::tonic(transport::Server::builder().max_concurrent_streams(2).add_service(echo()));
        let only = Client::builder().servers(["127.0.0.1:1"]).connect_with(move |_, _| match peer.dials() {
            0 => ready(Ok(peer.dial())).boxed(),
            _ if hangs => pending().boxed(),
            _ => ready(Err(io::Error::other("the tunnel is in use"))).boxed(),
        });
        let channel = channel(only).await;
        let began = Instant::now();
        try_join_all((0..48).map(|_| say(channel.clone(), "sleep"))).await.unwrap();
        assert!((24..26).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_replaced_whatever_is_written_to_it() {
    let (ours, _server) = Peer::ours(builder()).await;
    for peer in [ours, tonic_echo()] {
        for bytes in [0, 8000, 200_000] {
            let channel = peer.channel().await;
            let text = format!("ok {}", "x".repeat(bytes));
            for _ in 0..10 {
                say(channel.clone(), &text).await.unwrap();
            }
            peer.lose_connections();
            let calls = async { while timeout(SECOND / 2, say(channel.clone(), &text)).await.is_err() {} };
            timeout(7 * SECOND, calls).await.expect("a successor takes the calls");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_outlasts_a_silent_foreign_server_unless_a_keepalive_is_set() {
    let default = GrpcClientSettings::default();
    for (settings, succeeds) in [(default.clone(), true), (default.keepalive(8 * SECOND, 40 * SECOND), false)] {
        let peer = tonic_echo();
        let channel = channel(peer.client().grpc_settings(settings)).await;
        say(channel.clone(), "").await.unwrap();
        peer.pause(true);
        let (result, ()) = tokio::join!(say(channel.clone(), ""), sleep(600 * SECOND).map(|()| peer.pause(false)));
        assert_eq!(result.is_ok(), succeeds, "{result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_that_recovers_takes_the_calls_that_wait_for_its_successor() {
    let peer = tonic_echo();
    let dialled = peer.clone();
    let only = Client::builder().servers(["127.0.0.1:1"]).connect_with(move |_, _| match dialled.dials() {
        0 => ready(Ok(dialled.dial())).boxed(),
        _ => pending().boxed(),
    });
    let channel = channel(only).await;
    say(channel.clone(), "").await.unwrap();
    peer.pause(true);
    let late = sleep(8 * SECOND).then(|()| say(channel.clone(), ""));
    let recovery = sleep(10 * SECOND).map(|()| peer.pause(false)).map(Ok);
    let calls = async { tokio::try_join!(say(channel.clone(), ""), late, recovery) };
    timeout(11 * SECOND, calls).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_quiet_call_causes_three_probes_of_a_foreign_server_and_then_one_for_each_set_interval() {
    let default = GrpcClientSettings::default();
    for (settings, expected) in [(default.clone(), 3), (default.keepalive(1000 * SECOND, SECOND), 6)] {
        let peer = tonic_echo();
        timeout(HOUR, say(channel(peer.client().grpc_settings(settings)).await, "hang")).await.unwrap_err();
        // The handshake has the client's settings, and its acknowledgement of the server's.
        assert_eq!([peer.frames(SETTINGS) - 2, peer.frames(PING)], [expected, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_foreign_server_costs_a_repeatable_call_under_a_second() {
    let peers = [tonic_echo(), tonic_echo()];
    let channel = channel(client_of(&peers).balance(proconsul_rpc::Balance::FirstListed)).await.repeatable();
    let _quiet = split(&channel, "silence").await;
    sleep(60 * SECOND).await;
    peers[0].pause(true);
    timeout(SECOND, say(channel, "")).await.unwrap().unwrap();
}

#[test]
fn a_client_whose_runtime_has_rested_does_not_write_to_a_closed_connection() {
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let listener = std::net::TcpListener::bind(ANY_PORT).unwrap();
    listener.set_nonblocking(true).unwrap();
    let resting = runtime();
    let channel = resting.block_on(channel(Client::builder().servers([listener.local_addr().unwrap()])));
    for _ in 0..3 {
        // The end of the server's runtime closes its connection without a GOAWAY.
        let serving = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = listener.try_clone().unwrap();
        serving.spawn(async {
            let incoming = TcpIncoming::from(tokio::net::TcpListener::from_std(listener).unwrap());
            transport::Server::builder().add_service(echo()).serve_with_incoming(incoming).await
        });
        resting.block_on(say(channel.clone(), "")).unwrap();
        drop(serving);
        // This is the rest, and no wait for an event.
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The first call comes from a thread without a runtime, or from a runtime that then rests.
#[tokio::test]
async fn a_channel_is_called_from_any_thread_and_its_connection_stays_with_its_own_runtime() {
    for has_runtime in [false, true] {
        let tcp = TcpIncoming::bind(ANY_PORT.parse().unwrap()).unwrap();
        let channel = channel(Client::builder().servers([tcp.local_addr().unwrap()])).await;
        tokio::spawn(transport::Server::builder().add_service(echo()).serve_with_incoming(tcp));
        let mut client = EchoClient::new(channel.clone());
        let (done, is_done) = tokio::sync::oneshot::channel::<()>();
        let thread = std::thread::spawn(move || {
            let _done = done;
            let mut request =
                tonic::Request::new(futures_util::stream::repeat(Text { text: "x".repeat(50_000) }).take(3));
            request.set_timeout(HOUR);
            let call = async { count(client.chat(request).await?.into_inner()).await };
            let runtime = has_runtime.then(|| Builder::new_current_thread().enable_all().build().unwrap());
            let counted = match &runtime {
                Some(runtime) => runtime.block_on(call),
                None => block_on(call),
            };
            (counted, runtime)
        });
        is_done.await.unwrap_err();
        let (counted, resting) = thread.join().unwrap();
        assert_eq!(counted.unwrap(), 3);
        timeout(60 * SECOND, say(channel, "")).await.unwrap().unwrap();
        resting.into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
    }
}

/// Runs a future on this thread, without a runtime.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Arc::new(Unpark(std::thread::current())).into();
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}
