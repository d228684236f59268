//! The background task of an HTTP/2 connection. It moves bytes between the socket and the protocol state machine (the session), and sends
//! keepalive probes to a quiet server.
//!
//! Callers encode their requests in their own tasks. No system call is made, and no task is woken, under the session's lock.
use std::{
    convert::Infallible,
    future::poll_fn,
    io,
    mem::{replace, swap, take},
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, Waker, ready},
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use parking_lot::MutexGuard;
use proconsul_http2::{
    Output,
    client::{Failure, Session},
    socket::{Gather, Input, Reader, Writer, with_read_buffer},
};
use proconsul_mux::internal::is_peer_alert;
use tokio::{
    io::AsyncWrite,
    runtime::{Handle, RuntimeFlavor},
    task::yield_now,
    time::{sleep, timeout},
};

use super::{Shared, State};
use crate::{
    Cause, Io,
    liveness::{Timing, now},
    pool::NoGreeting,
};

/// Time allowed for writing the last frames of a connection that is closing.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of rounds of one read and one write after which the task yields to other tasks.
const ROUNDS_MAX: usize = 16;
/// How long to delay the `RST_STREAM` of a cancelled call after the server has read the call's headers.
///
/// This gives the server time to hand the stream to its application, because an earlier reset can count as a rapid-reset attack.
const ACCEPT_TIME: Duration = Duration::from_millis(100);
/// If the connection's task has not been polled for this long, its single-threaded runtime may have been suspended between two `block_on`
/// calls.
const REST_MIN: Duration = Duration::from_millis(1);
/// Header of a PING frame that asks for an acknowledgement.
pub(super) const PING_HEADER: [u8; 9] = [0, 0, 8, 6, 0, 0, 0, 0, 0];

pub(super) struct ConnectionTask {
    io: Box<dyn Io>,
    shared: Arc<Shared>,
    /// Bytes that were read from the socket, but that the session has not consumed yet. They are processed at the next poll.
    unprocessed: Vec<u8>,
    unwritten: Output,
    reader: Reader,
    is_consul_port: bool,
    writer: Writer,
    /// An empty list that is swapped with the session's list of wakers, so that both allocations are reused.
    woken: Vec<Waker>,
    /// The last write has left bytes in `unwritten`.
    is_socket_full: bool,
    /// When this task was last polled. It is `None` on a multi-threaded runtime, which polls its sockets all the time.
    last_turn: Option<Instant>,
    /// The previous poll did nothing but yield to the runtime, so the next poll must not yield again.
    has_yielded: bool,
    /// The previous poll has postponed its write in order to batch requests, so the next poll must write.
    owes_write: bool,
    gather: Gather,
    /// The connection has closed, or its pool and all its calls have dropped it.
    is_closing: bool,
    /// The connection was closed by a TLS alert from the server.
    has_alert: bool,
}

impl ConnectionTask {
    pub(super) fn new(io: Box<dyn Io>, shared: Arc<Shared>, is_consul_port: bool) -> Self {
        let unwritten = shared.state.lock().session.take_output();
        Self {
            io,
            shared,
            unprocessed: Vec::new(),
            unwritten,
            reader: Reader::default(),
            is_consul_port,
            writer: Writer::default(),
            woken: Vec::new(),
            is_socket_full: false,
            last_turn: None,
            has_yielded: false,
            owes_write: false,
            gather: Gather::default(),
            is_closing: false,
            has_alert: false,
        }
    }

    /// Writes the preface, and waits for the server's SETTINGS.
    pub(super) fn poll_handshake(&mut self, server: &str, cx: &mut Context<'_>) -> Poll<Result<(), Cause>> {
        // An error in writing the HTTP/2 preface can be ignored here, because `poll_turn` tries to write the same bytes again and reports
        // the error.
        let _preface = self.writer.poll_write(&mut self.io, &mut self.unwritten, cx);
        let _closed = self.poll_turn(cx);
        let session = &self.shared.state.lock().session;
        match session.refusal() {
            Some(why) => {
                let got = if self.has_alert { NoGreeting::Alert(why) } else { NoGreeting::Failure(why) };
                Poll::Ready(Err(got.cause(server.to_owned(), "HTTP/2")))
            }
            None if session.has_settings() => Poll::Ready(Ok(())),
            None => Poll::Pending,
        }
    }

    /// Drives the connection to its end.
    ///
    /// The keepalive probe is not a PING, because a server with gRPC's default policy closes a connection at the third PING within five
    /// minutes. It is a SETTINGS frame that changes nothing, which the server has to acknowledge at once (RFC 9113, 6.5.3).
    pub(super) async fn run(mut self: Box<Self>, timing: Timing, handshake: Duration, probes_while_idle: bool) {
        let shared = Arc::clone(&self.shared);
        let _idle = probes_while_idle.then(|| shared.liveness.begin());
        self.last_turn = (Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread).then(now);
        let probe = || {
            shared.update(Session::probe);
            acknowledged(&shared).map(|()| true)
        };
        tokio::select! {
            biased;
            () = poll_fn(|cx| self.poll_turn(cx)) => {}
            never = release_resets(&shared) => match never {},
            () = shared.liveness.watch(timing, handshake, || shared.state.lock().last_input, probe) => {
                self.end(|session| session.abort(&Failure::Silent));
                return shared.liveness.closed();
            }
        }
        shared.liveness.closed();
        // An error or a timeout does not matter, because the socket is dropped next.
        let _ = timeout(CLOSE_TIMEOUT, poll_fn(|cx| self.poll_close(cx))).await;
    }

    /// Reads and writes until the socket would block or it is time to yield. Returns `Ready` when the connection is to be closed.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.poll_after_rest(cx));
        let mut is_readable = true;
        for _ in 0..ROUNDS_MAX {
            let mut callers = 0;
            if is_readable {
                match self.poll_receive(cx) {
                    Poll::Ready(woken) => {
                        callers = woken;
                        self.gather.on_input();
                    }
                    Poll::Pending => is_readable = false,
                }
            }
            // Yield before writing if this read has woken several callers, in order to batch their next requests. tokio runs a task right
            // after the task that woke it, so each request would otherwise get a separate write. A task that yields usually runs after all
            // those callers. But another worker may run it earlier, and then the remaining requests are batched as a burst.
            let is_burst = self.shared.state.lock().session.has_queued() && self.gather.yields();
            if !take(&mut self.owes_write) && (callers > 1 || is_burst) {
                self.owes_write = true;
                break;
            }
            let has_more = self.send(cx);
            if self.is_closing {
                return Poll::Ready(());
            }
            if !is_readable && !has_more {
                return Poll::Pending;
            }
            if !self.unprocessed.is_empty() {
                break;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Yields once before a new call is written, if the runtime may have been suspended, so that the runtime polls its sockets first.
    ///
    /// A runtime that runs only inside `block_on` has not noticed if the server closed the connection in the meantime. The call would then
    /// be written and lost. After the yield, the call still counts as unsent, and gets a new connection.
    fn poll_after_rest(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(last_turn) = &mut self.last_turn else { return Poll::Ready(()) };
        let has_rested = replace(last_turn, now()) + REST_MIN <= *last_turn;
        self.has_yielded = has_rested && !self.has_yielded && self.shared.state.lock().session.has_queued();
        if self.has_yielded { pin!(yield_now()).poll(cx) } else { Poll::Ready(()) }
    }

    /// Reads the next bytes from the server, passes them to the session, and returns the number of callers that this has woken.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        with_read_buffer(|input| {
            let unprocessed = take(&mut self.unprocessed);
            let input = if unprocessed.is_empty() {
                // Responses may refer to the read buffer without a copy, except on connections to Consul. An agent rarely gets a large
                // response, and would keep the large buffers for nothing.
                ready!(self.reader.poll_read(&mut self.io, input, !self.is_consul_port, cx))
            } else {
                Ok(Input::Borrowed(&unprocessed))
            };
            let Ok((bytes @ [_, ..], buffer)) = input.as_ref().map(Input::parts) else {
                self.disconnect(input.err());
                return Poll::Ready(0);
            };
            let mut state = self.shared.state.lock();
            // A Consul server sends pings when it hears nothing from this client. Such a ping does not show that the server receives
            // anything, so it must not postpone this side's keepalive.
            let is_only_ping = bytes.strip_prefix(&PING_HEADER).is_some_and(|payload| payload.len() == 8);
            if !(self.is_consul_port && is_only_ping) {
                state.last_input = now();
            }
            self.unprocessed = bytes[state.session.receive_from(bytes, buffer)..].to_vec();
            self.shared.streams_max.store(state.session.streams_max(), Relaxed);
            self.shared.request_header_bytes_max.store(state.session.request_header_bytes_max(), Relaxed);
            Poll::Ready(wake_callers(&self.shared, state, &mut self.woken))
        })
    }

    /// Writes one batch of output, and returns true if more output may be ready. After false, the socket or a caller wakes the task when
    /// there is more to write.
    fn send(&mut self, cx: &mut Context<'_>) -> bool {
        let mut state = self.shared.state.lock();
        state.session.set_batch_bytes(self.writer.batch().bytes());
        if self.unwritten.is_empty() && state.session.has_output() {
            self.unwritten = state.session.take_output();
        }
        let has_more = state.session.has_output();
        self.is_closing = state.session.is_closed() || state.is_abandoned;
        if !state.task.as_ref().is_some_and(|task| task.will_wake(cx.waker())) {
            state.task = Some(cx.waker().clone());
        }
        wake_callers(&self.shared, state, &mut self.woken);
        let unwritten = self.unwritten.len();
        let written = self.writer.poll_write(&mut self.io, &mut self.unwritten, cx);
        if replace(&mut self.is_socket_full, written.is_pending()) && self.unwritten.len() < unwritten {
            self.shared.liveness.draining();
        }
        match written {
            Poll::Pending => false,
            Poll::Ready(Ok(())) => {
                self.unwritten = Output::default();
                has_more
            }
            Poll::Ready(Err(error)) => {
                // The write has failed, but the server's last responses and its reason for closing may still be unread. Read them before
                // disconnecting.
                for _ in 0..ROUNDS_MAX {
                    if self.is_closing || self.poll_receive(cx).is_pending() {
                        break;
                    }
                }
                self.disconnect(Some(error));
                false
            }
        }
    }

    /// Writes the last frames, and shuts the socket down.
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.writer.poll_write(&mut self.io, &mut self.unwritten, cx))?;
            self.unwritten = self.shared.update(Session::take_output);
            if self.unwritten.is_empty() {
                return Pin::new(&mut self.io).poll_shutdown(cx);
            }
        }
    }

    fn disconnect(&mut self, error: Option<io::Error>) {
        self.has_alert |= error.as_ref().is_some_and(is_peer_alert);
        self.end(|session| session.disconnect(error.map(|error| error.to_string().into())));
    }

    /// Fails the remaining calls, and writes nothing more.
    fn end(&mut self, close: impl FnOnce(&mut Session)) {
        self.is_closing = true;
        self.unwritten = Output::default();
        let mut state = self.shared.state.lock();
        close(&mut state.session);
        wake_callers(&self.shared, state, &mut self.woken);
    }
}

/// Fails the remaining calls when the task is dropped, for example with its runtime. Calls on other runtimes would otherwise wait forever.
impl Drop for ConnectionTask {
    fn drop(&mut self) {
        self.end(|session| session.abort(&Failure::Retired));
        let reason = self.shared.state.lock().session.refusal().cloned();
        tracing::debug!(?reason, "a gRPC connection has closed");
    }
}

/// Waits until the server has acknowledged the `SETTINGS` frame that this client sent in place of a ping, if one is outstanding.
///
/// This future registers no waker, so the connection's task must poll it after each read.
fn acknowledged(shared: &Shared) -> impl Future<Output = ()> {
    poll_fn(|_| if shared.state.lock().session.is_probing() { Poll::Pending } else { Poll::Ready(()) })
}

/// Releases the `RST_STREAM` frames that the session has delayed, once the server has had time to accept their streams.
///
/// This future registers no waker for a new reset, so the connection's task must poll it whenever it runs.
async fn release_resets(shared: &Shared) -> Infallible {
    loop {
        poll_fn(|_| if shared.holds_resets.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }).await;
        // A probe is a `SETTINGS` frame, which the server acknowledges only after reading all that was sent before it. An outstanding probe
        // may precede the cancelled streams' headers. So wait for it, and then send a new probe, whose acknowledgement shows that the
        // server has read those headers.
        acknowledged(shared).await;
        let unaccepted = shared.update(|session| session.unaccepted().inspect(|_| session.probe()));
        if unaccepted.is_some() {
            acknowledged(shared).await;
            Box::pin(sleep(ACCEPT_TIME)).await;
        }
        shared.update(|session| {
            session.accepted(unaccepted.unwrap_or(0));
            shared.holds_resets.store(false, Relaxed);
        });
    }
}

/// Releases the lock, and wakes the tasks whose streams have made progress, such as response data or room to send. Returns the number of
/// tasks woken.
fn wake_callers(shared: &Shared, mut state: MutexGuard<'_, State>, woken: &mut Vec<Waker>) -> usize {
    swap(woken, state.session.woken());
    let is_over = state.session.refusal().is_some();
    drop(state);
    // Mark the connection as closed before waking the callers, so that a call which is retried does not pick it again.
    if is_over {
        shared.retire();
    }
    let count = woken.len();
    woken.drain(..).for_each(Waker::wake);
    count
}
