//! The statuses of a proxy's pages and of resets, and requests that a server has not read.
use std::time::Duration;

use h2::Reason;
use proconsul_rpc::CallError;
use tokio::time::sleep;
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
