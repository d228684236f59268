//! The timeouts of an attempt whose request is being sent or was sent. As in Envoy, the time for the response starts when the request is
//! complete.
use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};
use tonic::{Code, Status};

use super::answer::no_answer;
use crate::{Cause, cause::Fact, routes::RouteAction};

/// Ends an attempt at the caller's timeout, or at a timeout of its route.
pub(crate) struct ResponseTimer {
    /// The caller's timeout. It limits the time for which the server does not read the request's body, and the wait for the response
    /// headers.
    callers_timeout: Option<Duration>,
    request_timeout: Option<Duration>,
    idle_timeout: Option<Duration>,
    activity: Arc<Mutex<TransferState>>,
    has_head: bool,
    /// When the caller was last given a part of the response. It is `None` again once the caller asks for the next part.
    delivered: Option<Instant>,
    next_check: Pin<Box<Sleep>>,
}

#[derive(Clone, Copy)]
struct TransferState {
    /// The last time at which either the request or the response made progress.
    latest: Instant,
    upload: UploadState,
}

#[derive(Clone, Copy)]
enum UploadState {
    AwaitsCaller,
    AwaitsServer,
    Ended(Instant),
}

/// Reports the progress of a request's body to its `ResponseTimer`. Dropping it tells the timer that the request is complete.
pub(crate) struct UploadProgress(Arc<Mutex<TransferState>>);

impl UploadProgress {
    /// Records that the connection has polled the request's body for its next chunk. `has_piece` says whether a chunk was ready.
    pub(crate) fn polled(&self, has_piece: bool) {
        let mut activity = self.0.lock();
        if has_piece || matches!(activity.upload, UploadState::AwaitsServer) {
            let upload = if has_piece { UploadState::AwaitsServer } else { UploadState::AwaitsCaller };
            *activity = TransferState { latest: Instant::now(), upload };
        }
    }
}

impl Drop for UploadProgress {
    fn drop(&mut self) {
        let now = Instant::now();
        *self.0.lock() = TransferState { latest: now, upload: UploadState::Ended(now) };
    }
}

impl ResponseTimer {
    /// Starts the timer for the caller's timeout and the route's timeouts. Returns `None` if none of them is set.
    pub(crate) fn start(callers_timeout: Option<Duration>, route: Option<&RouteAction>) -> Option<Box<Self>> {
        let (request_timeout, idle_timeout) = route.map(|it| (it.request_timeout, it.idle_timeout)).unwrap_or_default();
        let shortest = [callers_timeout, request_timeout, idle_timeout].into_iter().flatten().min()?;
        Some(Box::new(Self {
            callers_timeout,
            request_timeout,
            idle_timeout,
            activity: Arc::new(Mutex::new(TransferState { latest: Instant::now(), upload: UploadState::AwaitsServer })),
            has_head: false,
            delivered: None,
            next_check: Box::pin(sleep(shortest)),
        }))
    }

    pub(crate) fn upload_progress(&self) -> UploadProgress {
        UploadProgress(Arc::clone(&self.activity))
    }

    /// Waits for the head of the response.
    pub(crate) async fn head<T>(timer: &mut Option<Box<Self>>, head: impl Future<Output = T>) -> Result<T, Cause> {
        let mut head = pin!(head);
        let result = poll_fn(|cx| Self::limit(timer, head.as_mut().poll(cx), cx)).await;
        result.map_err(|status| Cause::Grpc(Fact::Lost, status))
    }

    /// Applies the timeouts to the result of polling for the next part of the response. A pending poll becomes an error once a timeout has
    /// expired.
    #[inline]
    pub(crate) fn limit<T>(
        timer: &mut Option<Box<Self>>,
        polled: Poll<T>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, Status>> {
        if let Some(timer) = timer {
            timer.polled(polled.is_ready());
            if polled.is_pending() {
                return timer.poll_expiry(cx).map(Err);
            }
        }
        polled.map(Ok)
    }

    /// Records a poll of the response. The time that the caller spends between reads does not count towards the timeouts, because a sidecar
    /// proxy would buffer the response during that time.
    fn polled(&mut self, is_ready: bool) {
        let now = Instant::now();
        self.has_head |= is_ready;
        if let Some(delivered) = std::mem::replace(&mut self.delivered, is_ready.then_some(now)) {
            let mut activity = self.activity.lock();
            activity.latest = now;
            if let UploadState::Ended(ended) = &mut activity.upload {
                *ended += now.saturating_duration_since(delivered.max(*ended));
            }
        }
    }

    /// Resolves when one of the timeouts has expired.
    ///
    /// Progress of the upload does not wake this task. So a timeout that has not started yet is checked again after its full length, which
    /// is the earliest time at which it could expire.
    fn poll_expiry(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        loop {
            ready!(self.next_check.poll_unpin(cx));
            let TransferState { latest, upload } = *self.activity.lock();
            let ended = if let UploadState::Ended(at) = upload { Some(at) } else { None };
            let stalled = matches!(upload, UploadState::AwaitsServer).then_some(latest);
            let mut pause = Duration::MAX;
            for (limit, since, text) in [
                (self.callers_timeout, stalled, "the request's body was not read for"),
                (self.callers_timeout, ended.filter(|_| !self.has_head), "no response in"),
                // Apply the request timeout to a stalled upload too. A sidecar proxy would buffer megabytes of the upload, see the request
                // as complete, and start this timeout.
                (self.request_timeout, stalled, "the request's body was not read within the RequestTimeout of"),
                (self.request_timeout, ended, "no complete response within the RequestTimeout of"),
                (self.idle_timeout, Some(latest), "no data within the route's IdleTimeout of"),
            ] {
                let Some(limit) = limit else { continue };
                let left = limit.saturating_sub(since.map_or(Duration::ZERO, |since| since.elapsed()));
                if left.is_zero() {
                    return Poll::Ready(no_answer(Code::DeadlineExceeded, format!("{text} {limit:?}")));
                }
                pause = pause.min(left);
            }
            self.next_check.set(sleep(pause));
        }
    }
}
