//! One HTTP/2 connection of a client, and the task that drives it.
use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Poll,
    time::{Duration, Instant},
};

use bytes::Bytes;
use h2::client::SendRequest;
use parking_lot::Mutex;
use tokio::{sync::oneshot, task::AbortHandle, time::sleep};

use super::{
    Http2Settings,
    frames::{FrameCounts, Input, Observed},
    health::HealthWatches,
};
use crate::{
    Cause, Io,
    liveness::{Liveness, Standing, now},
    pool::no_greeting,
};

/// Time that a connection without users has to write its last frames.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection whose server has sent its SETTINGS. It closes when its pool and all its calls have dropped it.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) sender: SendRequest<Bytes>,
    pub(super) shared: Arc<Shared>,
    /// Duration of the dial and the handshake.
    pub(super) handshake: Duration,
    _held: oneshot::Sender<()>,
}

/// What the connection's task shares with its calls.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) liveness: Arc<Liveness>,
    pub(super) health: HealthWatches,
    /// The connection has closed, or its server has sent GOAWAY.
    is_over: AtomicBool,
    /// The keepalive has closed the connection.
    pub(super) has_timed_out: AtomicBool,
}

/// A task that is cancelled with this handle. `None`: it was detached.
#[derive(Debug)]
pub(super) struct OwnedTask(pub(super) Option<AbortHandle>);

impl OwnedTask {
    pub(super) fn spawn(task: impl Future<Output: Send> + Send + 'static) -> Self {
        Self(Some(tokio::spawn(task).abort_handle()))
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

impl Connection {
    /// Starts HTTP/2 on a connection whose dial `began` earlier, and waits for the server's SETTINGS. The kernel of a frozen server, and a
    /// proxy without a server, accept connections too.
    pub(super) async fn start(
        io: Box<dyn Io>,
        server: &str,
        settings: &Http2Settings,
        began: Instant,
    ) -> Result<Self, Cause> {
        let failed = |why: &dyn std::fmt::Display| no_greeting(server.to_owned(), "HTTP/2", Some(why));
        let input = Arc::new(Mutex::new(Input { frames: FrameCounts::default(), latest: now() }));
        let shaken = settings.builder().handshake(Observed { io, input: Arc::clone(&input) }).await;
        let (sender, mut http2) = shaken.map_err(|error| failed(&error))?;
        poll_fn(|cx| match Pin::new(&mut http2).poll(cx) {
            Poll::Ready(Ok(())) => Poll::Ready(Err(failed(&"the server closed the connection"))),
            Poll::Ready(Err(error)) => Poll::Ready(Err(failed(&error))),
            Poll::Pending if input.lock().frames.has_settings => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        })
        .await?;
        let (held, abandoned) = oneshot::channel();
        let connection = Self { sender, shared: Arc::default(), handshake: now() - began, _held: held };
        let driver = Driver { http2, input, shared: Arc::clone(&connection.shared) };
        tokio::spawn(driver.run(settings.clone(), connection.handshake, abandoned));
        Ok(connection)
    }

    pub(super) fn takes_calls(&self) -> bool {
        !self.shared.is_over.load(Relaxed) && !matches!(self.shared.liveness.standing(), Standing::Silent(_))
    }
}

impl Shared {
    /// Takes no more calls. The health watches go too, because a stopping server would wait for them.
    pub(super) fn retire(&self) {
        if !self.is_over.swap(true, Relaxed) {
            self.health.stop();
        }
    }
}

struct Driver {
    http2: h2::client::Connection<Observed, Bytes>,
    input: Arc<Mutex<Input>>,
    shared: Arc<Shared>,
}

impl Driver {
    /// Drives the connection, and probes a quiet server.
    ///
    /// A server with gRPC's defaults closes a connection at the third PING within five minutes. So the probe is a SETTINGS frame that
    /// changes nothing, which the server has to acknowledge at once (RFC 9113, 6.5.3).
    async fn run(mut self, settings: Http2Settings, handshake: Duration, abandoned: oneshot::Receiver<()>) {
        let Self { http2, input, shared } = &mut self;
        let _idle = settings.keepalive_while_idle.then(|| shared.liveness.begin());
        let wants_probe = AtomicBool::new(false);
        let drive = poll_fn(|cx| {
            if wants_probe.swap(false, Relaxed) {
                // This fails if earlier SETTINGS are unacknowledged, which then serve as the probe.
                let _earlier = http2.set_initial_window_size(settings.stream_window());
            }
            let polled = Pin::new(&mut *http2).poll(cx);
            if input.lock().frames.has_go_away {
                shared.retire();
            }
            polled
        });
        let probe = || async {
            let before = input.lock().frames.acknowledgements;
            wants_probe.store(true, Relaxed);
            poll_fn(|cx| {
                if wants_probe.load(Relaxed) {
                    cx.waker().wake_by_ref();
                }
                if input.lock().frames.acknowledgements > before { Poll::Ready(true) } else { Poll::Pending }
            })
            .await
        };
        let close = async {
            let _dropped = abandoned.await;
            shared.retire();
            sleep(CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            ended = drive => tracing::debug!(?ended, "a gRPC connection has closed"),
            () = shared.liveness.watch(settings.timing(), handshake, || input.lock().latest, probe) => {
                shared.has_timed_out.store(true, Relaxed);
            }
            () = close => {}
        }
        shared.retire();
    }
}
