//! The timeouts of an attempt that has been sent. They follow Envoy's: a response is due from the end of its request.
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
    /// Limits a stalled upload, and the wait for the response's headers.
    callers_timeout: Option<Duration>,
    request_timeout: Option<Duration>,
    idle_timeout: Option<Duration>,
    activity: Arc<Mutex<Activity>>,
    has_head: bool,
    /// The time at which the caller got a part of the response, until it asks for the next part.
    delivered: Option<Instant>,
    next_check: Pin<Box<Sleep>>,
}

#[derive(Clone, Copy)]
struct Activity {
    /// The last progress in either direction.
    latest: Instant,
    upload: Upload,
}

#[derive(Clone, Copy)]
enum Upload {
    AwaitsCaller,
    AwaitsServer,
    Ended(Instant),
}

/// Reports an upload's progress to its timer. Dropping it ends the upload.
pub(crate) struct UploadProgress(Arc<Mutex<Activity>>);

impl UploadProgress {
    /// Notes that the connection has asked for the next piece, and whether the caller had one.
    pub(crate) fn polled(&self, has_piece: bool) {
        let mut activity = self.0.lock();
        if has_piece || matches!(activity.upload, Upload::AwaitsServer) {
            let upload = if has_piece { Upload::AwaitsServer } else { Upload::AwaitsCaller };
            *activity = Activity { latest: Instant::now(), upload };
        }
    }
}

impl Drop for UploadProgress {
    fn drop(&mut self) {
        let now = Instant::now();
        *self.0.lock() = Activity { latest: now, upload: Upload::Ended(now) };
    }
}

impl ResponseTimer {
    /// Returns `None` if there is no timeout.
    pub(crate) fn start(callers_timeout: Option<Duration>, route: Option<&RouteAction>) -> Option<Box<Self>> {
        let (request_timeout, idle_timeout) = route.map(|it| (it.request_timeout, it.idle_timeout)).unwrap_or_default();
        let shortest = [callers_timeout, request_timeout, idle_timeout].into_iter().flatten().min()?;
        Some(Box::new(Self {
            callers_timeout,
            request_timeout,
            idle_timeout,
            activity: Arc::new(Mutex::new(Activity { latest: Instant::now(), upload: Upload::AwaitsServer })),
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

    /// Takes the result of a poll for the next part of the response, and fails if that part is overdue.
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

    /// The time between a caller's reads does not count, because a sidecar would buffer the response meanwhile.
    fn polled(&mut self, is_ready: bool) {
        let now = Instant::now();
        self.has_head |= is_ready;
        if let Some(delivered) = std::mem::replace(&mut self.delivered, is_ready.then_some(now)) {
            let mut activity = self.activity.lock();
            activity.latest = now;
            if let Upload::Ended(ended) = &mut activity.upload {
                *ended += now.saturating_duration_since(delivered.max(*ended));
            }
        }
    }

    /// The upload wakes nobody. A timeout that is not running is checked again after its length, before which it cannot expire.
    fn poll_expiry(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        loop {
            ready!(self.next_check.poll_unpin(cx));
            let Activity { latest, upload } = *self.activity.lock();
            let ended = if let Upload::Ended(at) = upload { Some(at) } else { None };
            let stalled = matches!(upload, Upload::AwaitsServer).then_some(latest);
            let mut pause = Duration::MAX;
            for (limit, since, text) in [
                (self.callers_timeout, stalled, "the request's body was not read for"),
                (self.callers_timeout, ended.filter(|_| !self.has_head), "no response in"),
                // A sidecar's buffers would take megabytes of the upload, and its timeout would then begin.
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
