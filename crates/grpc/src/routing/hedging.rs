//! Sends a forwarded read to the leader's successor too. A leader that has paused or lost its power closes no connection, so the read
//! would otherwise wait for the keepalive.
use std::{future::pending, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use proconsul_services::Context;
use proconsul_trace::Span;
use proconsul_types::metric;
use tokio::time::sleep;
use tonic::body::Body;

/// Size of the longest request that is kept for a successor. These reads carry only a few names.
const KEPT_REQUEST_BYTES_MAX: usize = 4096;

/// Interval at which a forwarded read checks for a successor.
const SUCCESSOR_POLL: Duration = Duration::from_secs(1);

/// Passes a unary request to `first`, and a copy to `second` once another server leads. Returns the earlier response.
pub(super) async fn hedge<F, S>(
    context: &Context,
    request: Request<Body>,
    first: impl FnOnce(Request<Body>) -> F,
    second: impl FnOnce(Request<Body>) -> S,
) -> Response<Body>
where
    F: Future<Output = Response<Body>>,
    S: Future<Output = Response<Body>>,
{
    let leader = context.leadership.facts().leader;
    let has_successor = || {
        let current = context.leadership.facts().leader;
        context.leadership.leads() || !current.is_empty() && current != leader
    };
    let (head, body) = request.into_parts();
    let kept = KeptRequest::default();
    let first = first(Request::from_parts(head.clone(), kept.record(body)));
    let second = async {
        while !has_successor() {
            sleep(SUCCESSOR_POLL).await;
        }
        let Some(body) = kept.replay() else { return pending().await };
        metrics::counter!(metric::ROUTER_HEDGED.name).increment(1);
        Span::child("hedged request").instrument(Box::pin(second(Request::from_parts(head, body)))).await
    };
    tokio::select! {
        biased;
        response = first => response,
        response = second => response,
    }
}

/// The first [`KEPT_REQUEST_BYTES_MAX`] bytes of a request's body.
#[derive(Default)]
struct KeptRequest(Arc<Mutex<Vec<u8>>>);

impl KeptRequest {
    fn record(&self, body: Body) -> Body {
        let kept = Arc::clone(&self.0);
        Body::new(body.map_frame(move |frame| {
            let mut kept = kept.lock();
            let room = KEPT_REQUEST_BYTES_MAX - kept.len();
            kept.extend(frame.data_ref().into_iter().flatten().take(room));
            frame
        }))
    }

    /// Returns the kept bytes, if they are one whole message.
    fn replay(&self) -> Option<Body> {
        let kept = Bytes::from(std::mem::take(&mut *self.0.lock()));
        let ([_compressed, length @ ..], message) = kept.split_first_chunk::<5>()?;
        let is_whole = usize::try_from(u32::from_be_bytes(*length)) == Ok(message.len());
        is_whole.then(|| Body::new(Full::new(kept)))
    }
}

#[cfg(test)]
mod tests {
    use proconsul_telemetry::MemoryRecorder;
    use tokio::time::timeout;

    use super::*;
    use crate::{other_datacenters::one_message, test_server};

    async fn bytes_of(body: Body) -> Bytes {
        body.collect().await.unwrap().to_bytes()
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_at_a_silent_leader_is_repeated_only_for_a_successor_and_only_as_a_whole() {
        for (context, length, is_repeated) in [
            (test_server::context(), 10, true),
            (test_server::context(), KEPT_REQUEST_BYTES_MAX, false),
            (test_server::following("leader"), 10, false),
            (test_server::following(""), 10, false),
        ] {
            let recorder = MemoryRecorder::default();
            let _recording = metrics::set_default_local_recorder(&recorder);
            let body = || one_message("x".repeat(length));
            let silent = async |request: Request<Body>| {
                assert_eq!(bytes_of(request.into_body()).await, bytes_of(body()).await);
                pending().await
            };
            let echo = async |request: Request<Body>| Response::new(request.into_body());
            let response = timeout(SUCCESSOR_POLL * 60, hedge(&context, Request::new(body()), silent, echo)).await;
            assert_eq!(response.is_ok(), is_repeated, "{length} bytes");
            assert_eq!(recorder.dump().contains("router.hedged 1\n"), is_repeated, "{length} bytes");
            if let Ok(response) = response {
                assert_eq!(bytes_of(response.into_body()).await, bytes_of(body()).await);
            }
        }
    }
}
