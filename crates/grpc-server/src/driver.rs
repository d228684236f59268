//! The task of a connection: it moves bytes between the socket and the [`Session`], and runs the calls.
//!
//! Each time the task is polled is a turn, and a turn consists of rounds. A round reads once, advances every call that can go on, and
//! writes once. A new call begins only when the socket has been read empty, so a request whose cancellation has arrived does not begin.
//! The buffers belong to the thread, so an idle connection holds none.
mod age; // limits on the age and the idle time of a connection
mod calls; // calls of one connection
mod http1; // bodies of calls over HTTP/1
mod request_body; // bodies of requests
mod response; // sending of a response
mod wakeups; // wake-ups of calls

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

/// Unwritten bytes from which on nothing is read. A client that stays there fails its keepalive.
const BACKLOG_BYTES_STOP_READING: usize = 1024 * 1024;
/// Bytes that are read ahead of a new request at most, so that a client that never pauses is served.
const READ_AHEAD_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Bytes that each read counts at least towards [`READ_AHEAD_BYTES_MAX`].
const READ_BYTES_MIN: usize = 4 * 1024;
/// Rounds of one turn at most. Then the task yields to others.
const ROUNDS_MAX: usize = 16;
/// Steps of calls in one turn at most.
const STEPS_MAX: usize = 1024;
/// Time that a client has to read the last frames and close its side.
const LINGERING_CLOSE_MAX: Duration = Duration::from_secs(1);

/// Byte stream of a connection. The driver is compiled once for all kinds.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin {}

impl<IO: AsyncRead + AsyncWrite + Unpin> Transport for IO {}

thread_local! {
    /// The buffer that a connection borrows for the output of its turn.
    static OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// State of a connection's task.
pub(crate) struct Driver {
    session: Session,
    calls: Calls,
    account: Account,
    /// Bytes that were read, and that the session has left for the next turn.
    unprocessed: Vec<u8>,
    /// Bytes that were read since the oldest request that has not begun.
    read_ahead: usize,
    /// What the session holds of an application's memory.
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
    /// The log has one line for each connection.
    is_reported: bool,
}

/// Lingering close. TCP resets a connection that is closed with unread bytes, and the client may lose the last frames. So the server
/// shuts down writing, and drops what it reads until the client closes too.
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

    /// Runs one turn. `begun` returns true once the client has sent its preface.
    pub(crate) fn poll(
        &mut self,
        io: &mut dyn Transport,
        begun: &dyn Fn() -> bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        // A connection with a backlog appends to its own buffer.
        let borrows_output = self.session.output().is_empty();
        if borrows_output {
            self.session.output().frames = OUTPUT.take();
        }
        let serving = self.account.begin_turn();
        let polled = with_read_buffer(|input| self.turn(io, input, begun, cx));
        self.account = serving.end();
        if self.calls.has_only_one() {
            offer_turn();
        }
        if let Some(memory) = &mut self.memory {
            memory.charge.set(self.session.held_bytes());
        }
        let output = &mut self.session.output().frames;
        if borrows_output {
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
        io: &mut dyn Transport,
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
            // A client that has closed or is unresponsive gets one attempt.
            let until = Instant::now() + if lingers { LINGERING_CLOSE_MAX } else { Duration::ZERO };
            self.closing = Some(Box::new(Closing { result, until, is_shut_down: false }));
        }
        ready!(self.poll_close(io, input, cx));
        Poll::Ready(self.closing.take().map_or(Ok(()), |closing| closing.result))
    }

    /// Runs the rounds of a turn. It is ready when the connection is to be closed.
    fn serve(
        &mut self,
        io: &mut dyn Transport,
        input: &mut [u8],
        begun: &dyn Fn() -> bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        let (mut is_readable, mut steps) = (true, 0);
        for _ in 0..ROUNDS_MAX {
            self.check_stop(begun, cx)?;
            if self.calls.connection().gives_way() {
                // A new connection waits for this one's place, so the `GOAWAY` gets one attempt.
                self.session.go_away_at_once("too_many_connections");
                let _unsent = self.poll_write(io, cx);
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
            // The timer comes after the read: if this process was stalled, the client's response may have arrived long ago.
            let has_expired = self.session.poll_timeout().is_some_and(|at| self.timer.poll(at.into(), cx));
            if has_expired {
                self.calls.shrink();
                self.session
                    .handle_timeout(Instant::now().into_std())
                    .map_err(|_| ConnectionError::KeepaliveTimeout)?;
            }
            self.calls.take_wakeups(&mut self.session);
            self.calls.pace_messages(&mut self.session, cx);
            // Once the output is full it is written first, so that calls do not queue for a socket that has room.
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
                // The next round sets the timer for the final `GOAWAY`.
                continue;
            }
            if self.poll_write(io, cx)?.is_ready() && self.session.is_finished() {
                return Poll::Ready(Ok(()));
            }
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

    /// Begins a graceful stop, unless it has begun. A connection without a preface has no calls to wait for.
    fn drain(&mut self, reason: &str, begun: &dyn Fn() -> bool) -> Result<(), ConnectionError> {
        if !begun() {
            return Err(ConnectionError::Stopped);
        }
        self.session.drain(reason, Instant::now().into_std());
        self.calls.stop_streams();
        Ok(())
    }

    /// Charges what the session holds to the server's memory, and tells the session how that memory stands.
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

    /// Counts a read. Returns true if the next read comes before any call, because it may bring the cancellation of a new request.
    fn reads_ahead(&mut self, bytes: usize) -> bool {
        self.read_ahead = self.read_ahead.saturating_add(bytes.max(READ_BYTES_MIN));
        self.session.has_new_requests() && self.read_ahead < READ_AHEAD_BYTES_MAX
    }

    /// Passes the next bytes of the client to the session, and returns their number. Zero: the client has closed the connection.
    fn poll_receive(
        &mut self,
        io: &mut dyn Transport,
        input: &mut [u8],
        cx: &mut Context<'_>,
    ) -> Poll<Result<usize, ConnectionError>> {
        let unprocessed = take(&mut self.unprocessed);
        let input = if unprocessed.is_empty() {
            // An agent's large requests are rare, and it would keep the shared buffers.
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
    fn poll_write(&mut self, io: &mut dyn Transport, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let backlog = self.backlog();
        let polled = self.writer.poll_write(io, self.session.output(), cx);
        self.session.limit_data(self.writer.batch().output_limit());
        // A socket with room takes bytes whether or not the client lives.
        if replace(&mut self.is_socket_full, polled.is_pending()) && self.backlog() < backlog {
            self.session.client_has_read(Instant::now().into_std());
        }
        polled
    }

    /// Closes the connection step by step. It is ready when the connection may be dropped.
    fn poll_close(&mut self, io: &mut dyn Transport, input: &mut [u8], cx: &mut Context<'_>) -> Poll<()> {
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

    fn poll_linger(&mut self, io: &mut dyn Transport, input: &mut [u8], cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.as_ref().is_some_and(|closing| !closing.is_shut_down) {
            ready!(self.poll_write(io, cx))?;
            ready!(Pin::new(&mut *io).poll_shutdown(cx))?;
            self.closing.iter_mut().for_each(|closing| closing.is_shut_down = true);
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

/// Returns true if the task should yield. Without a budget with the runtime, calls that use its channels could only return `Pending`.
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
    /// Returns true when the timer has expired, which is at `next` at the latest. An earlier deadline stays armed: every read moves the
    /// keepalive's deadline, and one needless wake-up costs less than arming the timer in every turn.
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
