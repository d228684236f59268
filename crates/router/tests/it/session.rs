//! Sessions with a server that is well, frozen, leaving or broken, on a paused clock.
use std::time::Duration;

use futures_util::future::join_all;
use peer::{Does, Peer, answer, session};
use proconsul_netrpc::client::CallError;
use proconsul_router::{Call, Cause, RpcSession, RpcSessionOptions};
use proconsul_types::RequestSeq;
use tokio::time::{Instant, sleep, timeout};

mod peer;

const MS: Duration = Duration::from_millis(1);
const SEC: Duration = Duration::from_secs(1);
const READ: Call<'_> = Call { method: "Test.Call", body: &[0xc0], timeout: None, repeatable: true, caller: None };
const WRITE: Call<'_> = Call { repeatable: false, ..READ };

fn start() -> (RpcSession, Peer) {
    session(&RpcSessionOptions::default())
}

/// Makes a call that fails, and returns its cause.
async fn fails(session: &RpcSession, call: Call<'_>) -> Cause {
    session.call(call).await.expect_err("it fails")
}

#[tokio::test(start_paused = true)]
async fn calls_use_streams_again() {
    let (session, peer) = start();
    for _ in 0..10 {
        assert_eq!(&*session.call(READ).await.expect("an answer"), [0xc3]);
    }
    assert_eq!(peer.streams(), 1);
    peer.does(Does::Answers(MS));
    join_all((0..10).map(|_| session.call(WRITE)))
        .await
        .into_iter()
        .for_each(|answer| drop(answer.expect("an answer")));
    assert_eq!(peer.streams(), 10, "one for each call at a time");
    peer.does(Does::Refuses("no"));
    assert!(matches!(fails(&session, READ).await, Cause::Answered(text) if text.as_str() == "no"));
    assert!(!session.is_over());
}

#[tokio::test(start_paused = true)]
async fn a_frozen_server_is_given_up_in_under_a_second_for_reads_alone() {
    let (session, peer) = start();
    session.call(READ).await.expect("an answer");
    sleep(10 * SEC).await;
    peer.freeze();
    let timed = async |call| {
        let began = Instant::now();
        let cause = timeout(5 * SEC, fails(&session, call)).await;
        (began.elapsed(), cause)
    };
    let ((after, read), (_, write)) = tokio::join!(timed(READ), timed(WRITE));
    assert!(matches!(read, Ok(Cause::Frozen(silence)) if silence == after), "{read:?}");
    assert_eq!(after.as_millis(), 750);
    assert!(write.is_err(), "it may have been applied, so it waits: {write:?}");
    assert!(session.is_frozen() && session.is_over());
    let (after, read) = timed(READ).await;
    assert!(matches!(read, Ok(Cause::Frozen(_))) && after.is_zero(), "{read:?} after {after:?}");
}

#[tokio::test(start_paused = true)]
async fn a_query_may_wait_for_minutes_while_its_server_answers_pings() {
    let (session, peer) = start();
    peer.does(Does::Answers(600 * SEC));
    session.call(READ).await.expect("an answer");
    assert!(!session.is_over());
}

#[tokio::test(start_paused = true)]
async fn a_query_that_has_waited_for_long_notices_a_frozen_server_too() {
    let (session, peer) = start();
    peer.does(Does::Answers(600 * SEC));
    let began = Instant::now();
    let (cause, ()) = tokio::join!(fails(&session, READ), async {
        sleep(100 * SEC).await;
        peer.freeze();
    });
    assert!(matches!(cause, Cause::Frozen(_)) && began.elapsed() < 110 * SEC, "{:?}: {cause}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_short_stop_is_no_end() {
    let (session, peer) = start();
    let answers = async {
        for _ in 0..20 {
            session.call(READ).await.expect("an answer");
            sleep(50 * MS).await;
        }
    };
    let stops = async {
        for _ in 0..3 {
            sleep(100 * MS).await;
            peer.freeze();
            sleep(400 * MS).await;
            peer.thaw();
        }
    };
    tokio::join!(answers, stops);
    assert!(!session.is_over());
}

#[tokio::test(start_paused = true)]
async fn a_longer_ping_timeout_delays_giving_a_server_up() {
    let options = RpcSessionOptions { ping_timeout: Some(4 * SEC), ..RpcSessionOptions::default() };
    let (session, peer) = session(&options);
    peer.freeze();
    let began = Instant::now();
    fails(&session, READ).await;
    assert_eq!(began.elapsed().as_millis(), 4250);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_leaves_finishes_its_calls_and_gets_no_more() {
    let (session, peer) = start();
    peer.does(Does::Answers(3 * SEC));
    let leaves = async {
        sleep(SEC).await;
        peer.control.go_away();
        sleep(MS).await;
        assert!(session.is_over());
    };
    let (answer, ()) = tokio::join!(session.call(WRITE), leaves);
    answer.expect("an answer");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_session_closes_its_connection() {
    let (session, peer) = start();
    session.call(READ).await.expect("an answer");
    drop(session);
    timeout(SEC, peer.control.closed()).await.expect("it closes");
}

type IsExpected<'f> = &'f dyn Fn(&Cause) -> bool;

#[tokio::test(start_paused = true)]
async fn bad_answers_fail_their_call_alone() {
    let right = answer(RequestSeq(1), b"");
    let is_lost = |cause: &Cause| matches!(cause, Cause::Lost(RequestSeq(1)));
    let is_undecodable =
        |cause: &Cause| matches!(cause, Cause::Nonsense(error) if matches!(**error, CallError::Decode(_)));
    let is_of_another = |cause: &Cause| matches!(cause, Cause::Nonsense(error) if matches!(**error, CallError::OutOfStep { got: 2, .. }));
    let cases: [(&str, Vec<u8>, IsExpected<'_>); 6] = [
        ("nothing", Vec::new(), &is_lost),
        ("half a header", right[..right.len() / 2].to_vec(), &is_lost),
        ("a header alone", right[..right.len() - 1].to_vec(), &is_lost),
        ("an answer to another request", answer(RequestSeq(2), b""), &is_of_another),
        ("a byte that msgpack does not have", vec![0xc1; 64], &is_undecodable),
        ("text", b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec(), &is_undecodable),
    ];
    for (name, bytes, expected) in cases {
        let (session, peer) = start();
        peer.does(Does::Sends(bytes));
        let cause = fails(&session, WRITE).await;
        assert!(expected(&cause), "{name}: {cause:?}");
        assert!(cause.ends_the_session() && !cause.is_unsent(), "{name}");
        peer.does(Does::Answers(Duration::ZERO));
        session.call(READ).await.unwrap_or_else(|cause| panic!("after {name}: {cause:?}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_breaks_off_within_an_answer_fails_its_calls() {
    let (session, peer) = start();
    peer.does(Does::BreaksOff);
    let cause = fails(&session, WRITE).await;
    assert!(matches!(cause, Cause::ClosedByPeer | Cause::Connection(_)), "{cause:?}");
    let cause = fails(&session, WRITE).await;
    assert!(cause.is_unsent() && session.is_over(), "{cause:?}");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_does_not_speak_yamux_ends_the_session() {
    let (here, mut there) = tokio::io::duplex(1024);
    let session = RpcSession::start(here, &RpcSessionOptions::default());
    let (cause, _) = tokio::join!(
        fails(&session, READ),
        tokio::io::AsyncWriteExt::write_all(&mut there, b"HTTP/1.1 400 Bad Request")
    );
    assert!(matches!(cause, Cause::Connection(_)), "{cause:?}");
}
