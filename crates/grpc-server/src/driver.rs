//! The task of a connection: it moves bytes between the socket and the [`Session`], and runs the calls.
//!
//! This module calls one poll of the task a *turn*. A turn is a loop of *rounds*: each round reads from the socket
//! once, polls the calls that can make progress, and writes once, so that many responses share one system call.
//!
//! A new call starts only after the socket has been drained, up to a limit. If the client has already cancelled the
//! request, the server therefore sees the `RST_STREAM` first and never runs the handler.
//!
//! The read and write buffers are thread-local, and are lent to a connection for its turn. An idle connection holds
//! none.
mod age; // limits on the age and the idle time of a connection
mod calls; // calls of one connection
mod http1; // bodies of calls over HTTP/1
mod request_body; // bodies of requests
mod response; // sending of a response
mod wakeups; // the queue of calls that were woken

use std::{
    cell::Cell,
    io,
    mem::{replace, take},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use proconsul_budget::{Account, connection_turn_is_over, standby::offer_turn};
use proconsul_http2::socket::{Input, Reader, Writer, with_read_buffer};
use proconsul_layers::internal::{MemoryCharge, MemoryRefusal, RequestMemory, WindowGrowth};
use proconsul_types::Stop;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    task::coop,
    time::{Instant, Sleep, sleep_until},
};

use crate::{
    Connection, ConnectionError, Surface,
    http2::{BACKLOG_BYTES_STOP_SERVING, Pressure, Session},
};
use age::{AgeLimit, IdleLimit};
use calls::Calls;
pub(crate) use {http1::read_in_task, request_body::BodyReader, wakeups::Wakeups};

/// The connection stops reading while this many bytes of output are unwritten. If the client does not read them, the
/// keepalive eventually closes the connection.
const BACKLOG_BYTES_STOP_READING: usize = 1024 * 1024;
/// The maximum number of bytes that are read from the socket while a new request waits to start. Without this limit, a
/// client that sends continuously would never be served.
const READ_AHEAD_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Each read counts as at least this many bytes towards [`READ_AHEAD_BYTES_MAX`], which limits the number of tiny
/// reads.
const READ_BYTES_MIN: usize = 4 * 1024;
/// The maximum number of rounds of reading, polling calls and writing in one poll of a connection's task. After them,
/// the task yields to the runtime.
const ROUNDS_MAX: usize = 16;
/// The maximum number of times that one poll of a connection's task runs `Calls::step`, which polls the calls that are
/// ready.
const STEPS_MAX: usize = 1024;
/// The time for which a closing connection waits for the client to read the last frames and close its side.
const LINGERING_CLOSE_MAX: Duration = Duration::from_secs(1);

/// The byte stream of a connection, such as TCP or TLS. It is used as a trait object, so that the connection's code is
/// compiled only once.
pub(crate) trait ConnectionIo: AsyncRead + AsyncWrite + Unpin {}

impl<IO: AsyncRead + AsyncWrite + Unpin> ConnectionIo for IO {}

thread_local! {
    /// The thread's output buffer, which a connection borrows while its task is being polled.
    static OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// State of a connection's task.
pub(crate) struct Driver {
    session: Session,
    calls: Calls,
    account: Account,
    /// Bytes that were read from the socket, but that the session has not processed because it reached its limit on
    /// work. They are passed to it again in the task's next poll.
    unprocessed: Vec<u8>,
    /// The bytes read since the arrival of the oldest request that has not started.
    read_ahead: usize,
    /// The session's share of the server's request memory. It is `None` on Consul's ports, which have no such limit.
    memory: Option<Box<SessionMemory>>,
    reader: Reader,
    writer: Writer,
    /// The last write found the socket full.
    is_socket_full: bool,
    timer: Timer,
    age: Option<Box<AgeLimit>>,
    idle: Option<Box<IdleLimit>>,
    closing: Option<Box<Closing>>,
}

struct SessionMemory {
    charge: MemoryCharge,
    /// True once the warning about refused calls was logged, which happens at most once for each connection.
    is_reported: bool,
}

/// The state of a lingering close (RFC 9112, 9.6).
///
/// Closing a TCP socket that has unread bytes sends a reset, which can make the client lose the server's last frames.
/// So the server shuts down only its writing half, and discards what it reads until the client closes too.
struct Closing {
    result: Result<(), ConnectionError>,
    until: Instant,
    is_shut_down: bool,
}

impl Driver {
    pub(crate) fn new(connection: Arc<Connection>, surface: Arc<Surface>) -> Self {
        let mut session = Session::with_settings(Arc::clone(&surface.settings), Instant::now().into_std());
        let wakeups = Arc::default();
        connection.notify_of_stops(&wakeups);
        let memory = surface.memory().map(RequestMemory::connection);
        if let Some(memory) = &memory {
            session.adapt_windows(WindowGrowth::new(memory.server()), || Instant::now().into_std());
        }
        Self {
            session,
            age: AgeLimit::new(&surface.settings),
            idle: IdleLimit::new(&surface.settings),
            memory: memory
                .as_ref()
                .map(|memory| Box::new(SessionMemory { charge: memory.charge(0), is_reported: false })),
            calls: Calls::new(connection, surface, wakeups, memory),
            account: Account::default(),
            unprocessed: Vec::new(),
            read_ahead: 0,
            reader: Reader::default(),
            writer: Writer::default(),
            is_socket_full: false,
            timer: Timer::default(),
            closing: None,
        }
    }

    /// Serves the connection for one poll of its task. `begun` returns true once the client has sent its HTTP/2
    /// preface.
    pub(crate) fn poll(
        &mut self,
        io: &mut dyn ConnectionIo,
        begun: &dyn Fn() -> bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        // A connection that still has unwritten output keeps appending to its own buffer. Any other borrows the
        // thread's buffer.
        let borrows_output = self.session.output().is_empty();
        if borrows_output {
            self.session.output().frames = OUTPUT.take();
        }
        let serving = self.account.begin_turn();
        let polled = with_read_buffer(|input| self.turn(io, input, begun, cx));
        self.account = serving.end();
        // With a single call, that call's task may poll this connection itself when it has a response. That saves
        // waking a task.
        if self.calls.has_only_one() {
            offer_turn();
        }
        if let Some(memory) = &mut self.memory {
            memory.charge.set(self.session.held_bytes());
        }
        let output = &mut self.session.output().frames;
        if borrows_output {
            // Return the buffer to the thread. Bytes that the socket did not take are copied into a buffer of the
            // connection's own, which allocates nothing if there are none.
            let backlog = output.clone();
            let mut buffer = replace(output, backlog);
            buffer.clear();
            buffer.shrink_to(2 * BACKLOG_BYTES_STOP_SERVING);
            OUTPUT.set(buffer);
        } else if output.is_empty() {
            *output = Vec::new();
        }
        polled
    }

    fn turn(
        &mut self,
        io: &mut dyn ConnectionIo,
        input: &mut [u8],
        begun: &dyn Fn() -> bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        self.calls.wakeups().begin_turn();
        if self.calls.expects_more_responses() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.closing.is_none() {
            let result = ready!(self.serve(io, input, begun, cx));
            self.calls.clear();
            let lingers = match &result {
                Ok(()) => self.session.is_finished(),
                Err(ConnectionError::Protocol(_) | ConnectionError::TooManyPings) => true,
                Err(ConnectionError::KeepaliveTimeout) => false,
                Err(ConnectionError::Stopped | ConnectionError::Io(_)) => return Poll::Ready(result),
            };
            // If the client has closed the connection or is unresponsive, the last frames get one write attempt and the
            // server does not wait.
            let until = Instant::now() + if lingers { LINGERING_CLOSE_MAX } else { Duration::ZERO };
            self.closing = Some(Box::new(Closing { result, until, is_shut_down: false }));
        }
        ready!(self.poll_close(io, input, cx));
        Poll::Ready(self.closing.take().map_or(Ok(()), |closing| closing.result))
    }

    /// Repeatedly reads, polls the calls and writes, until nothing is left to do or the task must yield. Returns
    /// `Ready` when the connection should be closed.
    fn serve(
        &mut self,
        io: &mut dyn ConnectionIo,
        input: &mut [u8],
        begun: &dyn Fn() -> bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        let (mut is_readable, mut steps) = (true, 0);
        for _ in 0..ROUNDS_MAX {
            self.check_stop(begun, cx)?;
            if self.calls.connection().gives_way() {
                // A new connection is waiting for this one's slot, so the `GOAWAY` gets one write attempt, whose result
                // is ignored.
                self.session.go_away_at_once("too_many_connections");
                let _ = self.poll_write(io, cx);
                return Poll::Ready(Err(ConnectionError::Stopped));
            }
            if is_readable && self.backlog() < BACKLOG_BYTES_STOP_READING {
                match self.poll_receive(io, input, cx)? {
                    Poll::Ready(0) => return Poll::Ready(Ok(())),
                    Poll::Ready(count) if self.reads_ahead(count) => match self.unprocessed.is_empty() {
                        true => continue,
                        false => break,
                    },
                    Poll::Ready(_) => {}
                    Poll::Pending => is_readable = false,
                }
            }
            // Check the timer only after reading. If this process was stalled, the reply to a keepalive ping may have
            // been waiting in the socket for a long time, and the client must not be blamed for that.
            let has_expired = self.session.poll_timeout().is_some_and(|at| self.timer.poll(at.into(), cx));
            if has_expired {
                self.calls.shrink();
                self.session
                    .handle_timeout(Instant::now().into_std())
                    .map_err(|_| ConnectionError::KeepaliveTimeout)?;
            }
            self.calls.take_wakeups(&mut self.session);
            self.calls.pace_messages(&mut self.session, cx);
            // Stop polling calls as soon as the output becomes full, and write it. Otherwise calls would queue behind a
            // full buffer although the socket has room.
            let was_congested = self.session.is_congested();
            while self.can_serve() && self.session.is_congested() == was_congested && !is_turn_over(steps) {
                self.calls.step(&mut self.session);
                steps += 1;
            }
            if !self.session.has_new_requests() {
                self.read_ahead = 0;
            }
            if self.idle.as_mut().is_some_and(|idle| idle.poll(self.session.idle_after(), cx)) {
                self.idle = None;
                self.drain("max_idle", begun)?;
                // The next iteration of this loop sets the timer for the final `GOAWAY`.
                continue;
            }
            if self.poll_write(io, cx)?.is_ready() && self.session.is_finished() {
                return Poll::Ready(Ok(()));
            }
            // Sleep only if nothing is left to do. A timer that has fired needs another round, which sets it again.
            let can_read = is_readable && self.backlog() < BACKLOG_BYTES_STOP_READING;
            if !can_read && !has_expired && !self.can_serve() && self.calls.wakeups().park(cx.waker()) {
                return Poll::Pending;
            }
            if is_turn_over(steps) || !self.unprocessed.is_empty() {
                break;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn check_stop(&mut self, begun: &dyn Fn() -> bool, cx: &mut Context<'_>) -> Result<(), ConnectionError> {
        let by_age = self.age.as_mut().map_or(Stop::No, |age| age.poll(cx));
        match std::cmp::max_by_key(by_age, self.calls.connection().requested_stop(), |stop| *stop as u8) {
            Stop::No => Ok(()),
            Stop::Drain => self.drain(if by_age == Stop::No { "" } else { "max_age" }, begun),
            Stop::Now => Err(ConnectionError::Stopped),
        }
    }

    /// Starts a graceful shutdown, unless one is in progress. If the client has not sent its preface, there are no
    /// calls to wait for, and the connection stops at once.
    fn drain(&mut self, reason: &str, begun: &dyn Fn() -> bool) -> Result<(), ConnectionError> {
        if !begun() {
            return Err(ConnectionError::Stopped);
        }
        self.session.drain(reason, Instant::now().into_std());
        self.calls.stop_streams();
        Ok(())
    }

    /// Charges the session's buffered bytes to the server's memory limit, and passes the resulting memory pressure to
    /// the session, which adjusts its windows.
    fn update_pressure(&mut self, now: std::time::Instant) {
        let Some(SessionMemory { charge, is_reported }) = self.memory.as_deref_mut() else { return };
        charge.set(self.session.held_bytes());
        let pressure = match charge.connection() {
            connection if connection.refuses_calls() => Pressure::Full,
            connection if connection.server().is_tight() => Pressure::Tight,
            _ => Pressure::None,
        };
        if pressure == Pressure::Full && !replace(is_reported, true) {
            let (peer, bytes) = (self.calls.connection().peer, charge.connection().charged());
            tracing::warn!(%peer, bytes, "calls of a connection are refused: {}", RequestMemory::FULL);
        }
        let had_closed_windows = self.session.has_closed_windows();
        self.session.set_pressure(pressure, now);
        if self.session.has_closed_windows() != had_closed_windows {
            self.calls.wakeups().wake_at_each_read(!had_closed_windows);
        }
    }

    fn backlog(&mut self) -> usize {
        self.session.output().len()
    }

    fn can_serve(&self) -> bool {
        self.calls.has_work(&self.session)
    }

    /// Counts a read of `bytes`. Returns true if the driver should read again before it starts new calls, because the
    /// next bytes may cancel a request that is waiting.
    fn reads_ahead(&mut self, bytes: usize) -> bool {
        self.read_ahead = self.read_ahead.saturating_add(bytes.max(READ_BYTES_MIN));
        self.session.has_new_requests() && self.read_ahead < READ_AHEAD_BYTES_MAX
    }

    /// Reads from the socket and passes the bytes to the session. Returns the number of bytes read, which is zero if
    /// the client has closed the connection.
    fn poll_receive(
        &mut self,
        io: &mut dyn ConnectionIo,
        input: &mut [u8],
        cx: &mut Context<'_>,
    ) -> Poll<Result<usize, ConnectionError>> {
        let unprocessed = take(&mut self.unprocessed);
        let input = if unprocessed.is_empty() {
            // Only a server other than Consul's reads into buffers that request bodies can share without a copy. A
            // Consul agent rarely gets large requests, and would keep those buffers allocated for nothing.
            let may_share = self.memory.is_some() && self.session.has_ample_memory();
            ready!(self.reader.poll_read(io, input, may_share, cx))?
        } else {
            Input::Borrowed(&unprocessed)
        };
        let (bytes, buffer) = input.parts();
        let now = Instant::now().into_std();
        self.update_pressure(now);
        self.session.share_input(buffer.cloned());
        let taken = self.session.receive(bytes, now, &mut |event| self.calls.handle(event, buffer));
        self.session.share_input(None);
        if self.session.idle_after() != Some(0) {
            self.calls.connection().mark_used();
        }
        if self.memory.is_some() {
            let refusals = self.session.take_refusals();
            MemoryRefusal::Full.count(refusals.full);
            MemoryRefusal::Headers.count(refusals.headers);
        }
        self.unprocessed = bytes[taken.map_err(ConnectionError::of_violation)?..].to_vec();
        Poll::Ready(Ok(bytes.len()))
    }

    /// Writes and flushes the session's output.
    fn poll_write(&mut self, io: &mut dyn ConnectionIo, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let backlog = self.backlog();
        let polled = self.writer.poll_write(io, self.session.output(), cx);
        self.session.limit_data(self.writer.batch().output_limit());
        // A write shows that the client is alive only if the socket was full before. While the socket has room, the
        // kernel accepts bytes even from a connection whose client is gone.
        if replace(&mut self.is_socket_full, polled.is_pending()) && self.backlog() < backlog {
            self.session.client_has_read(Instant::now().into_std());
        }
        polled
    }

    /// Drives the lingering close. Returns `Ready` when the socket may be dropped.
    fn poll_close(&mut self, io: &mut dyn ConnectionIo, input: &mut [u8], cx: &mut Context<'_>) -> Poll<()> {
        if self.poll_linger(io, input, cx).is_ready() || self.calls.connection().requested_stop() == Stop::Now {
            return Poll::Ready(());
        }
        let Some(until) = self.closing.as_ref().map(|closing| closing.until) else { return Poll::Ready(()) };
        if Instant::now() >= until {
            return Poll::Ready(());
        }
        self.calls.take_wakeups(&mut self.session);
        if self.timer.poll(until, cx) || !self.calls.wakeups().park(cx.waker()) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn poll_linger(
        &mut self,
        io: &mut dyn ConnectionIo,
        input: &mut [u8],
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.closing.as_ref().is_some_and(|closing| !closing.is_shut_down) {
            ready!(self.poll_write(io, cx))?;
            ready!(Pin::new(&mut *io).poll_shutdown(cx))?;
            if let Some(closing) = &mut self.closing {
                closing.is_shut_down = true;
            }
        }
        for _ in 0..ROUNDS_MAX {
            let mut buffer = ReadBuf::new(input);
            ready!(Pin::new(&mut *io).poll_read(cx, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Returns true if the task should yield to the runtime. Once tokio's cooperative budget is used up, its channels and
/// timers return `Pending`, so polling more calls would be wasted.
fn is_turn_over(steps: usize) -> bool {
    steps >= STEPS_MAX || connection_turn_is_over() || !coop::has_budget_remaining()
}

/// A connection's only timer.
#[derive(Default)]
struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
    has_expired: bool,
}

impl Timer {
    /// Returns true when the timer fires, which is no later than `next`.
    ///
    /// The timer may fire early, because it is not reset when the deadline moves later. Every read postpones the
    /// keepalive deadline, and one needless wake-up costs less than resetting the timer in every turn.
    fn poll(&mut self, next: Instant, cx: &mut Context<'_>) -> bool {
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(next)));
        if self.has_expired || next < sleep.deadline() {
            sleep.as_mut().reset(next);
        }
        self.has_expired = sleep.as_mut().poll(cx).is_ready();
        self.has_expired
    }
}

#[cfg(test)]
mod tests;
