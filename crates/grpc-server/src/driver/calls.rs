//! Calls of one connection, which the connection's task drives.
//!
//! A call that completes without waiting is handled on the thread that read its request, and wakes no other thread. A
//! call is stored only if it returns `Pending`. If the handler runs in [its own task](crate::own_task), the connection
//! polls a proxy future for that task. All calls are cancelled when the connection closes.
use std::{
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use bytes::Bytes;
use foldhash::HashMap;
use proconsul_layers::internal::{ConnectionMemory, PartialMessages};
use proconsul_types::GrpcRow;
use tonic::{Code, body::Body};
use tower_service::Service;

use super::{
    request_body::{self, BodyWriter, WholeBody},
    response::{CallReadiness, ResponseBody},
    wakeups::{CallWaker, Wakeups},
};
use crate::{
    Connection, Surface,
    call::GrpcCall,
    http2::{ErrorCode, Event, NewRequest, Session},
    mark::Mark,
    measured::Measured,
    message_buffer::BufferedBody,
    surface::Layers,
};

/// If a request has arrived completely and is no longer than this, its bytes are returned to the flow-control window at
/// once. The bytes of a longer request are returned as the handler reads them.
const WHOLE_BODY_BYTES_MAX: usize = 4 * 1024;

/// For this long after it has set several handler tasks going, a connection yields before it writes, so that their
/// responses can share one write. See [`Calls::expects_more_responses`].
const SHORT_CALL_TIME: Duration = Duration::from_micros(250);

/// Calls of one connection.
pub(super) struct Calls {
    shared: Shared,
    /// The connection's own clone of the stack of tower layers through which its calls pass.
    layers: Layers,
    /// The calls that have been polled and are not finished, by stream ID.
    pending: HashMap<u32, Box<ActiveCall>>,
    /// The stream IDs of the calls that are ready to be polled, in polling order.
    runnable: VecDeque<u32>,
    /// How many handler tasks the connection's last poll has started or given the end of their requests, and when it last did so.
    started_tasks: Option<(usize, Instant)>,
    /// The streams whose flow-control window [`Calls::pace_messages`] has to reconsider, because the large message that
    /// their handler waits for has changed.
    unpaced: Vec<u32>,
    /// The accounting for the server's memory limit. It is `None` on Consul's ports, which have no such limit.
    memory: Option<Box<CallMemory>>,
}

/// What the calls of one connection have charged to the memory limit of an application's server.
struct CallMemory {
    connection: ConnectionMemory,
    messages: PartialMessages<u32>,
}

/// What every call of the connection needs.
struct Shared {
    connection: Arc<Connection>,
    surface: Arc<Surface>,
    wakeups: Arc<Wakeups>,
    is_stopping: bool,
}

struct ActiveCall {
    stream: u32,
    row: &'static GrpcRow,
    received: Instant,
    stage: CallStage,
    /// The writing end of the request's body. It is `Some` while the client may send more of the request.
    request: Option<BodyWriter>,
    /// True if the handler was waiting for the rest of a large request message when this stream's flow-control window was last updated.
    has_partial_message: bool,
    wake: Arc<CallWaker>,
    /// The `Waker` with which this call is polled. It is made from `wake` once, and not for each poll.
    waker: Waker,
    /// The call's key in the connection's list of calls in progress. A call that finishes in its first poll is never
    /// listed.
    listed: Option<usize>,
    /// True once a streaming response has begun.
    streams: bool,
    understands_marks: bool,
    has_own_task: bool,
    /// The call's metrics and span. They move into the `ResponseBody` when the response begins.
    measured: Measured,
}

enum CallStage {
    Handling(<Layers as Service<GrpcCall>>::Future),
    Responding(ResponseBody),
    /// The response has ended, and the handler may still read the request.
    Answered,
}

impl Calls {
    pub(super) fn new(
        connection: Arc<Connection>,
        surface: Arc<Surface>,
        wakeups: Arc<Wakeups>,
        memory: Option<ConnectionMemory>,
    ) -> Self {
        surface.counts.connections.increment(1);
        surface.counts.connections_now.increment(1.0);
        let layers = surface.layers();
        let shared = Shared { connection, surface, wakeups, is_stopping: false };
        let memory = memory
            .map(|connection| Box::new(CallMemory { messages: PartialMessages::new(connection.server()), connection }));
        Self {
            shared,
            layers,
            memory,
            unpaced: Vec::new(),
            pending: HashMap::default(),
            runnable: VecDeque::new(),
            started_tasks: None,
        }
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.shared.connection
    }

    pub(super) fn wakeups(&self) -> &Wakeups {
        &self.shared.wakeups
    }

    pub(super) fn has_only_one(&self) -> bool {
        self.pending.len() == 1
    }

    /// Passes request bytes to their call, or drops a call whose stream was reset. The request's body may keep a
    /// reference into `buffer`, the buffer of the read, instead of copying the bytes.
    ///
    /// A cancelled call is dropped here, before any later call starts. A handler may rely on that order, for example
    /// if it allows only one subscription at a time and the client cancels one to start the next.
    pub(super) fn handle(&mut self, event: Event<'_>, buffer: Option<&Bytes>) {
        match event {
            Event::Data { stream, bytes, is_last } => {
                let Some(call) = self.pending.get_mut(&stream) else { return };
                let is_read = call.request.as_ref().is_some_and(|request| request.write(bytes, buffer, is_last));
                // The handler has dropped its request, so the bytes were discarded. Return them to the flow-control
                // window.
                if !is_read && !bytes.is_empty() {
                    self.shared.wakeups.report_read(stream, bytes.len());
                }
                if call.has_partial_message && self.unpaced.last() != Some(&stream) {
                    self.unpaced.push(stream);
                }
                if is_last {
                    call.request = None;
                    if matches!(call.stage, CallStage::Answered) {
                        self.remove(stream);
                    } else if call.has_own_task {
                        // Clients often send a request's headers and its message in separate writes, so a unary handler starts only now.
                        self.count_started_task(tokio::time::Instant::now().into_std());
                    }
                }
            }
            Event::Reset { stream } => self.remove(stream),
        }
    }

    /// Queues the calls that were woken for polling, and returns the request bytes that handlers have read to HTTP/2 flow control.
    pub(super) fn take_wakeups(&mut self, session: &mut Session) {
        self.shared.wakeups.take(&mut self.runnable, &mut self.unpaced, |stream, bytes| session.release(stream, bytes));
    }

    /// Grants flow-control window for the large messages that handlers are waiting for, as far as the server's memory
    /// allows. A message whose client has stalled fails with `RESOURCE_EXHAUSTED`.
    pub(super) fn pace_messages(&mut self, session: &mut Session, cx: &mut Context<'_>) {
        let Some(CallMemory { connection, messages }) = self.memory.as_deref_mut() else { return };
        loop {
            for stream in self.unpaced.drain(..) {
                let Some(call) = self.pending.get_mut(&stream) else { continue };
                let window = session.open_window(stream);
                let grant =
                    call.request.as_ref().and_then(|request| request.pace(stream, window, messages, connection));
                call.has_partial_message = grant.is_some();
                if let Some(grant) = grant {
                    session.release(stream, grant.credit);
                    session.reopen_stream(stream, grant.reserved);
                } else {
                    messages.end(stream, 0);
                }
            }
            self.unpaced.extend(messages.poll_due(cx));
            if self.unpaced.is_empty() {
                return;
            }
        }
    }

    /// Returns true, once, if the connection's last poll has just set several handler tasks going. The connection then
    /// yields before it writes.
    ///
    /// tokio runs a woken task directly after the task that woke it (the LIFO slot). The connection would therefore run
    /// after each handler, and make one write for each response. Yielding lets the other handlers finish first, so that
    /// their responses share a write.
    pub(super) fn expects_more_responses(&mut self) -> bool {
        let is_recent = |at| tokio::time::Instant::from_std(at).elapsed() < SHORT_CALL_TIME;
        self.started_tasks.take().is_some_and(|(count, last)| count > 1 && is_recent(last))
    }

    fn count_started_task(&mut self, now: Instant) {
        self.started_tasks = Some((self.started_tasks.map_or(0, |(count, _)| count) + 1, now));
    }

    /// Returns true if a call may be ready to run: one was woken, a new request can start, or a blocked response can send again.
    pub(super) fn has_work(&self, session: &Session) -> bool {
        !self.runnable.is_empty() || session.has_work()
    }

    /// Polls at most one call of each kind: a response that waited for room to send, a call that was woken, and a new
    /// call. Taking one of each prevents any kind from starving the others.
    pub(super) fn step(&mut self, session: &mut Session) {
        // Check whether the output buffer has room for a new call before any response writes to it. Otherwise a large response could refill
        // the buffer each time that this function runs, and new calls would never start.
        let has_room = session.takes_requests();
        if let Some(stream) = session.next_sender() {
            self.resume(stream, false, session);
        }
        if let Some(stream) = self.runnable.pop_front() {
            self.resume(stream, true, session);
        }
        if has_room && let Some(request) = session.next_request() {
            self.start(request, session);
        }
    }

    /// Ends the streaming calls that [must not delay a graceful stop](Surface::ends_at_a_stop) with `UNAVAILABLE`. This
    /// also applies to such calls that start later.
    pub(super) fn stop_streams(&mut self) {
        if !std::mem::replace(&mut self.shared.is_stopping, true) {
            self.pending.values().for_each(|call| call.waker.wake_by_ref());
        }
    }

    /// Drops all calls.
    pub(super) fn clear(&mut self) {
        self.pending.drain().for_each(|(_, call)| self.shared.retire(call));
        self.memory = None;
    }

    /// Releases the spare capacity that finished calls have left in the collections.
    pub(super) fn shrink(&mut self) {
        self.pending.shrink_to_fit();
        self.runnable.shrink_to_fit();
        self.unpaced.shrink_to_fit();
        self.shared.wakeups.shrink();
    }

    fn start(&mut self, request: Box<NewRequest>, session: &mut Session) {
        let stream = request.stream;
        let Some(Some(mut call)) = isolated(stream, session, |session| self.begin(request, session)) else { return };
        let progress = call.step(&self.shared, session);
        if progress == CallReadiness::Done {
            return self.shared.retire(call);
        }
        if progress == CallReadiness::Yields && call.wake.mark_queued() {
            self.runnable.push_back(stream);
        }
        call.listed = Some(self.shared.connection.list_call(call.row, call.received, call.streams));
        self.pending.insert(stream, call);
    }

    /// Passes a request to the layers and returns its call. Returns `None` if the request was rejected before it
    /// reached the layers; the response has then been sent. The request and the call are boxed because they are large.
    fn begin(&mut self, request: Box<NewRequest>, session: &mut Session) -> Option<Box<ActiveCall>> {
        let NewRequest { stream, head, body, is_complete, header_bytes } = *{ request };
        let Shared { connection, surface, wakeups, .. } = &self.shared;
        connection.count_call();
        let understands_marks = session.rules().marks_statuses && Mark::is_understood(&head.headers);
        let charge = |bytes| self.memory.as_ref().map(|memory| memory.connection.charge(bytes));
        let (writer, mut body) = if is_complete && body.len() <= WHOLE_BODY_BYTES_MAX.min(surface.message_bytes_max()) {
            session.release(stream, body.len());
            let charge = charge(header_bytes + body.len());
            (None, Body::new(WholeBody(body, charge)))
        } else {
            let (writer, mut reader) = request_body::pipe(stream, body, is_complete, wakeups);
            reader.headers = charge(header_bytes);
            let body = if surface.is_plain_http(&head) {
                Body::new(reader)
            } else {
                BufferedBody::wrap(reader, &head, surface, &connection.unfinished)
            };
            ((!is_complete).then_some(writer), body)
        };
        let mut measured = surface.measure(&head, &mut body);
        let mut call = match surface.begin(head, body, connection.peer, &*connection.filter) {
            Ok(call) => call,
            Err(response) => {
                connection.count_refusal();
                ResponseBody::begin(*response, None, measured, understands_marks, stream, session);
                session.close_answered(stream);
                return None;
            }
        };
        measured.begin_span(&mut call);
        let (row, received, wake) = (call.row, call.info.received, CallWaker::new(stream, wakeups));
        let has_own_task = call.own_task.is_some();
        let (stage, waker) = (CallStage::Handling(self.layers.call(call)), Waker::from(Arc::clone(&wake)));
        if is_counted_as_stream(row) {
            surface.counts.streams.increment(1);
            surface.counts.streams_now.increment(1.0);
        }
        if has_own_task {
            self.count_started_task(received);
        }
        Some(Box::new(ActiveCall {
            stream,
            row,
            received,
            stage,
            request: writer,
            has_partial_message: false,
            wake,
            waker,
            listed: None,
            streams: false,
            understands_marks,
            has_own_task,
            measured,
        }))
    }

    fn resume(&mut self, stream: u32, was_runnable: bool, session: &mut Session) {
        let Some(call) = self.pending.get_mut(&stream) else { return };
        if was_runnable {
            call.wake.mark_dequeued();
        }
        match call.step(&self.shared, session) {
            CallReadiness::Done => self.remove(stream),
            CallReadiness::Yields if call.wake.mark_queued() => self.runnable.push_back(stream),
            CallReadiness::Yields | CallReadiness::Waits => {}
        }
    }

    fn remove(&mut self, stream: u32) {
        if let Some(call) = self.pending.remove(&stream) {
            if let Some(memory) = self.memory.as_mut().filter(|_| call.has_partial_message) {
                memory.messages.end(stream, 0);
            }
            self.shared.retire(call);
        }
    }
}

impl Drop for Calls {
    fn drop(&mut self) {
        self.clear();
        self.shared.surface.counts.connections_now.decrement(1.0);
    }
}

impl Shared {
    /// Removes a call from the connection's list and from the gauge of open streams, and drops it. A panic in one of
    /// its destructors is caught, so that it does not affect the connection.
    fn retire(&self, call: Box<ActiveCall>) {
        if let Some(key) = call.listed {
            self.connection.unlist_call(key);
        }
        if is_counted_as_stream(call.row) {
            self.surface.counts.streams_now.decrement(1.0);
        }
        // The panic hook has already reported a panic, so its payload is dropped.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(call)));
    }
}

impl ActiveCall {
    fn step(&mut self, shared: &Shared, session: &mut Session) -> CallReadiness {
        isolated(self.stream, session, |session| self.advance(shared, session)).unwrap_or_else(|| {
            match &mut self.stage {
                CallStage::Responding(body) => body.measured.finish(Code::Internal),
                _ => self.measured.finish(Code::Internal),
            }
            CallReadiness::Done
        })
    }

    fn advance(&mut self, shared: &Shared, session: &mut Session) -> CallReadiness {
        let mut cx = Context::from_waker(&self.waker);
        let must_end = shared.is_stopping && shared.surface.ends_at_a_stop(self.row);
        loop {
            let (response, end) = match &mut self.stage {
                CallStage::Answered => {
                    let request = self.request.as_ref().filter(|_| session.is_open(self.stream));
                    if request.is_some_and(|request| request.poll_abandoned(&mut cx).is_pending()) {
                        return CallReadiness::Waits;
                    }
                    session.close_answered(self.stream);
                    return CallReadiness::Done;
                }
                CallStage::Responding(body) => match body.step(self.stream, session, must_end, &mut cx) {
                    CallReadiness::Done => {
                        self.stage = CallStage::Answered;
                        continue;
                    }
                    progress => return progress,
                },
                CallStage::Handling(future) => match Pin::new(future).poll(&mut cx) {
                    Poll::Pending => return CallReadiness::Waits,
                    Poll::Ready(Ok(answer)) => answer.into_parts(),
                    Poll::Ready(Err(refusal)) => {
                        shared.connection.count_refusal();
                        (shared.surface.response_for(self.row, refusal), None)
                    }
                },
            };
            self.streams = end.is_some();
            if let Some(key) = self.listed.filter(|_| self.streams) {
                shared.connection.mark_streaming(key);
            }
            let measured = std::mem::take(&mut self.measured);
            let body = ResponseBody::begin(response, end, measured, self.understands_marks, self.stream, session);
            self.stage = body.map_or(CallStage::Answered, CallStage::Responding);
        }
    }
}

fn is_counted_as_stream(row: &GrpcRow) -> bool {
    row.client_streaming || row.server_streaming
}

/// Runs one step of a call, and catches a panic that the layers cannot catch, such as one in a response's body. The
/// panic resets only that call's stream.
fn isolated<T>(stream: u32, session: &mut Session, step: impl FnOnce(&mut Session) -> T) -> Option<T> {
    let result = catch_unwind(AssertUnwindSafe(|| step(session)));
    result.inspect_err(|_| session.send_reset(stream, ErrorCode::Internal)).ok()
}
