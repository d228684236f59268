//! The statuses of a proxy's pages and of resets, and requests that a server has not read.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use h2::Reason;
use proconsul_rpc::{Balance, CallError, Channel, MethodConfig, RetryPolicy};
use tokio::time::{Instant, sleep};
use tonic::{Code, Request};

use super::peers::*;
use crate::fixture::*;

#[tokio::test(start_paused = true)]
async fn the_page_of_a_proxy_has_the_code_of_its_http_status_and_may_have_run() {
    for (http_status, code) in [
        (200, Code::Unknown),
        (400, Code::Internal),
        (401, Code::Unauthenticated),
        (403, Code::PermissionDenied),
        (404, Code::Unimplemented),
        (429, Code::Unavailable),
        (500, Code::Unknown),
        (502, Code::Unavailable),
        (503, Code::Unavailable),
        (504, Code::Unavailable),
    ] {
        let peer = Peer::scripted(move |earlier, _, mut respond| async move {
            assert_eq!(earlier, 0, "the call is sent once");
            let head = http::Response::builder().status(http_status).header("content-type", "text/html");
            let mut page = respond.send_response(head.body(()).unwrap(), false).unwrap();
            page.send_data("<html>no server</html>".into(), true).unwrap();
        });
        let status = say(peer.channel().await, "").await.unwrap_err();
        assert!(status.code() == code && status.message().contains(&http_status.to_string()), "{status}");
        assert!(matches!(status.into(), CallError::MayHaveRun(_)));
    }
}

/// Returns a peer that responds as Envoy does without a backend, and the number of its requests.
fn proxy_without_backend(pushback: Option<i32>, has_headers: bool) -> (Peer, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let peer = Peer::scripted(move |_, _request, mut respond| {
        counted.fetch_add(1, SeqCst);
        async move {
            let mut status = head(Some(Code::Unavailable));
            pushback.map(|millis| status.headers_mut().insert("grpc-retry-pushback-ms", millis.into()));
            if has_headers {
                respond.send_response(head(None), false).unwrap().send_trailers(status.headers().clone()).unwrap();
            } else {
                respond.send_response(status, true).unwrap();
            }
        }
    });
    (peer, requests)
}

#[tokio::test(start_paused = true)]
async fn unavailable_from_a_server_that_may_be_a_proxy_may_have_run_and_waits_only_for_a_pushback() {
    let on_unavailable = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable]).max_attempts(4));
    let repeatable = MethodConfig::new().repeatable();
    for (config, pushback, has_headers, attempts, pauses) in [
        (MethodConfig::new(), None, false, 1, Duration::ZERO),
        (MethodConfig::new(), None, true, 1, Duration::ZERO),
        (on_unavailable, None, false, 4, Duration::ZERO),
        (repeatable, None, false, 1, Duration::ZERO),
        (repeatable, Some(-1), false, 1, Duration::ZERO),
        (repeatable, Some(1000), false, 3, 2 * SECOND),
        (repeatable, Some(60_000), false, 1, Duration::ZERO),
    ] {
        let ((proxy, requests), began) = (proxy_without_backend(pushback, has_headers), Instant::now());
        let status = say(channel(proxy.client().method_config("", config)).await, "").await.unwrap_err();
        assert_eq!((status.code(), requests.load(SeqCst)), (Code::Unavailable, attempts), "{config:?}, {pushback:?}");
        assert!(matches!(status.into(), CallError::MayHaveRun(_)));
        assert_eq!(began.elapsed().as_secs(), pauses.as_secs(), "{config:?}, {pushback:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn repeatable_calls_leave_a_proxy_whose_server_is_down() {
    let ((proxy, requests), (healthy, _server)) = (proxy_without_backend(None, false), Peer::ours(builder()).await);
    let reads = channel(client_of(&[proxy, healthy]).balance(Balance::RoundRobin)).await.repeatable();
    for _ in 0..200 {
        say(reads.clone(), "").await.unwrap();
    }
    assert!((1..20).contains(&requests.load(SeqCst)), "{requests:?}");
}

/// Returns a server of another library that fails three calls in ten with `UNAVAILABLE`, and the others with `NOT_FOUND`.
fn with_a_broken_shard() -> (Peer, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let peer = Peer::scripted(move |_, request, mut respond| {
        counted.fetch_add(1, SeqCst);
        let code = if request.headers().contains_key("broken") { Code::Unavailable } else { Code::NotFound };
        async move { drop(respond.send_response(head(Some(code)), true).unwrap()) }
    });
    (peer, requests)
}

async fn ask_shard(channel: Channel, number: usize) -> Code {
    let mut request = Request::new(Text::from(""));
    if number % 10 < 3 {
        request.metadata_mut().insert("broken", 1.into());
    }
    EchoClient::new(channel).say(request).await.unwrap_err().code()
}

#[tokio::test(start_paused = true)]
async fn unavailable_from_other_libraries_servers_delays_no_call_and_moves_no_key() {
    for balance in [Balance::default(), Balance::FirstListed] {
        let (peers, requests): (Vec<_>, Vec<_>) = (0..3).map(|_| with_a_broken_shard()).unzip();
        let client = client_of(&peers).balance(balance).build().await.unwrap();
        let channel = if balance == Balance::FirstListed { client.channel() } else { client.channel().repeatable() };
        let began = Instant::now();
        for number in 0..300 {
            assert_eq!(ask_shard(channel.clone(), number).await == Code::Unavailable, number % 10 < 3);
        }
        assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
        let counts = Vec::from_iter(requests.iter().map(|requests| requests.load(SeqCst)));
        match balance {
            Balance::FirstListed => assert_eq!(counts, [300, 0, 0]),
            _ => assert!(counts.iter().all(|count| (90..=150).contains(count)), "{counts:?}"),
        }
        assert!(client.servers().iter().all(|server| !server.is_left_out));
    }
}

#[tokio::test(start_paused = true)]
async fn keys_and_first_listed_leave_a_proxy_whose_server_is_down_and_return_later() {
    for (has_keys, has_headers) in [(false, false), (false, true), (true, false)] {
        let ((proxy, requests), (healthy, _server)) =
            (proxy_without_backend(None, has_headers), Peer::ours(builder()).await);
        let writes = channel(client_of(&[proxy, healthy]).balance(Balance::FirstListed)).await;
        let call_often = async || {
            for key in 0..50_u8 {
                let _either = say(if has_keys { writes.clone().with_key([key]) } else { writes.clone() }, "").await;
            }
            requests.load(SeqCst)
        };
        assert_eq!(call_often().await, 8, "keys: {has_keys}, headers: {has_headers}");
        sleep(11 * SECOND).await;
        assert_eq!(call_often().await, 9, "keys: {has_keys}, headers: {has_headers}");
    }
}

/// The server's timer fires within the millisecond before the client's, or a second early.
#[tokio::test(start_paused = true)]
async fn a_reset_at_the_deadline_is_an_exceeded_deadline_also_in_the_middle_of_a_message() {
    const LIMIT: Duration = Duration::from_micros(2_000_500);
    for (has_begun, reason, seconds, code) in [
        (false, Some(Reason::CANCEL), 2, Code::DeadlineExceeded),
        (true, Some(Reason::CANCEL), 2, Code::DeadlineExceeded),
        (true, Some(Reason::INTERNAL_ERROR), 2, Code::DeadlineExceeded),
        (true, None, 2, Code::DeadlineExceeded),
        (false, Some(Reason::CANCEL), 1, Code::Cancelled),
        (true, Some(Reason::INTERNAL_ERROR), 1, Code::Internal),
    ] {
        let peer = Peer::scripted(move |_, _request, mut respond| async move {
            let mut responses = has_begun.then(|| respond.send_response(head(None), false).unwrap());
            responses.iter_mut().for_each(|it| it.send_data(vec![0, 0, 0, 1, 0, 7].into(), false).unwrap());
            sleep(seconds * SECOND).await;
            match reason {
                Some(reason) => respond.send_reset(reason),
                None => responses.unwrap().send_data(Default::default(), true).unwrap(),
            }
        });
        let mut request = Request::new(Text::default());
        request.set_timeout(LIMIT);
        let status = EchoClient::new(peer.channel().await).say(request).await.unwrap_err();
        assert_eq!(status.code(), code, "{has_begun}, {reason:?}: {status}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_the_server_has_refused_unread_is_sent_again_up_to_16_mib() {
    for (bytes, is_sent_again) in [(100_000, true), (400_000, true), ((16 << 20) - 5, true), (16 << 20, false)] {
        let peer = Peer::scripted(async |earlier, _request, mut respond| {
            sleep(SECOND / 10).await;
            if earlier == 0 {
                return respond.send_reset(Reason::REFUSED_STREAM);
            }
            respond.send_response(head(Some(Code::AlreadyExists)), true).unwrap();
        });
        let status = say(peer.channel().await, &"x".repeat(bytes)).await.unwrap_err();
        assert_eq!(status.code() == Code::AlreadyExists, is_sent_again, "{bytes}: {status}");
        assert_eq!(CallError::from(status).may_have_run(), is_sent_again);
    }
}
