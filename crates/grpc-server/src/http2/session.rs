//! The HTTP/2 state machine of one server connection, which tracks its streams, its flow-control windows and its
//! graceful shutdown.
mod flow; // flow control of the client's data
mod growth; // growth of the receive windows on fast links
mod receive; // frames of the client
mod send; // responses

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use foldhash::HashMap;
use http::request::Parts;
use proconsul_http2::{
    Chunks, Output,
    flow::{ReceiveWindow, SendFlow, SendWindow, purge},
};
use proconsul_types::GrpcListener;

use super::{
    field_cache::FieldCache,
    frame::{self, BlockStart, ErrorCode, PREFACE, U31_MAX, kind, setting},
    hpack,
    limits::{BACKLOG_BYTES_STOP_SERVING, FloodMeter, INITIAL_WINDOW_BYTES, REMEMBERED_RESETS_MAX},
    liveness::{KeepaliveTimeout, Liveness},
};
use crate::{GrpcServerSettings, rules::Rules};
pub(crate) use flow::Pressure;

/// Payload of the ping that follows the first `GOAWAY` of a graceful shutdown.
const SHUTDOWN_PING: [u8; 8] = *b"shutdown";

/// Server's side of one HTTP/2 connection.
///
/// The caller passes the client's bytes to [`receive`](Self::receive), takes requests with [`next_request`](Self::next_request),
/// responds with the `send` methods, and writes [`output`](Self::output) to the client. Streams are named by their identifiers. Methods
/// ignore a stream that is closed.
#[derive(Debug)]
pub struct Session {
    settings: Arc<GrpcServerSettings>,
    output: Output,
    /// No `DATA` frame is added while the unwritten output has at least this many bytes.
    data_limit: usize,
    /// The part of the client's HTTP/2 connection preface that has not arrived yet.
    preface: &'static [u8],
    has_settings: bool,
    /// The client's `SETTINGS_MAX_HEADER_LIST_SIZE`.
    response_header_bytes_max: u32,
    reader: frame::Reader,
    partial_block: Option<Box<PartialBlock>>,
    decoder: hpack::Decoder,
    /// The cache of parsed header fields. It is dropped after the first request and whenever the session handles a
    /// timeout, so a connection with few requests does not pay for it.
    field_cache: Option<Box<FieldCache>>,
    /// The buffer that holds the bytes being received, if request bodies may refer to it instead of copying. See
    /// [`share_input`](Self::share_input).
    shared_input: Option<Bytes>,
    encoder_table: hpack::EncoderTable,
    /// The streams that are open, or half-closed by the client. The end of a response closes its stream in both
    /// directions, unless `Rules::reads_after_response` is set.
    streams: HashMap<u32, Stream>,
    /// The highest stream ID that the client has used so far.
    last_stream: u32,
    /// The highest stream ID that the client had used before the bytes that are being processed now. Higher IDs were opened by these bytes.
    last_earlier_stream: u32,
    /// The streams whose requests `next_request` has not yet returned, oldest first.
    new_requests: VecDeque<u32>,
    /// Streams that the server has reset, oldest first.
    recent_resets: VecDeque<u32>,
    send_flow: SendFlow,
    receive_window: ReceiveWindow,
    /// The state for growing the streams' receive windows, or `None` if their size is fixed.
    growth: Option<Box<growth::Growth>>,
    /// The bytes by which the window of every stream is currently reduced, to save memory. See the module `flow`.
    withheld: u32,
    narrow_until: Instant,
    /// The server's `SETTINGS` frames that the client has not acknowledged.
    unacknowledged_settings: u32,
    /// The bytes that the client has sent in excess of its stream windows, since it acknowledged the setting that
    /// reduced the initial window to zero.
    overrun_bytes: usize,
    pressure: Pressure,
    refusals: flow::MemoryRefusals,
    /// The memory of the headers of the requests that `next_request` has not yet returned.
    new_header_bytes: usize,
    /// The memory that the open streams' request headers use beyond each request's allowance: the sum of
    /// [`Stream::large_header_bytes`].
    large_header_bytes: usize,
    /// Header bytes that the current call of `receive` has decoded.
    decoded_bytes: usize,
    flood: FloodMeter,
    liveness: Liveness,
    shutdown: Shutdown,
    /// Time at which the final `GOAWAY` is sent although the client has not acknowledged the first.
    final_go_away_due: Option<Instant>,
    client_goes_away: bool,
}

/// A newly received request, as [`Session::next_request`] returns it.
#[derive(Debug)]
#[non_exhaustive]
pub struct NewRequest {
    /// The identifier of the request's stream.
    pub stream: u32,
    /// The method, path and headers.
    pub head: Parts,
    /// Bytes of the body so far. They count as unread until they are [released](Session::release).
    pub body: Chunks,
    /// The client has ended its half of the stream, so `body` is the whole body.
    pub is_complete: bool,
    /// The estimated memory that the request's headers use, in bytes.
    pub(crate) header_bytes: usize,
}

/// An event on a stream whose request [`Session::next_request`] has already returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<'a> {
    /// More of the request's body. The bytes count as unread until they are [released](Session::release).
    Data {
        /// The stream's identifier.
        stream: u32,
        /// The data, without padding.
        bytes: &'a [u8],
        /// The body ends with these bytes.
        is_last: bool,
    },
    /// The stream is closed: the client has reset it, or has caused a stream error.
    Reset {
        /// The stream's identifier.
        stream: u32,
    },
}

#[derive(Debug)]
struct Stream {
    /// The request, until `next_request` returns it.
    request: Option<Box<NewRequest>>,
    send_window: SendWindow,
    receive_window: ReceiveWindow,
    /// A handler has begun to read the request.
    is_read: bool,
    /// False once the client has ended its side.
    is_receiving: bool,
    /// The response has ended, and the stream is open only for the rest of the request.
    is_answered: bool,
    /// The body bytes that are still to come according to the request's `content-length`.
    expected_bytes: Option<u64>,
    /// Memory of the request's headers beyond `SMALL_HEADERS_BYTES`.
    large_header_bytes: usize,
}

/// Header block whose `CONTINUATION` frames are still to come.
#[derive(Debug)]
struct PartialBlock {
    start: BlockStart,
    bytes: Vec<u8>,
}

/// The progress of a graceful shutdown, which takes two `GOAWAY` frames (RFC 9113, 6.8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    No,
    /// The first `GOAWAY` and a ping have been sent. Requests that the client sent before it saw them are still served.
    Announced,
    /// The final `GOAWAY` has named the last stream that is served.
    Final {
        last_stream: u32,
    },
}

impl Session {
    /// Creates a session with Consul's settings, and at most `streams_max` concurrent streams.
    pub fn new(streams_max: u32, keepalive_timeout: Duration, now: Instant) -> Self {
        let mut settings = GrpcServerSettings::of_consul(GrpcListener::Internal).max_concurrent_streams(streams_max);
        settings.keepalive_timeout = keepalive_timeout;
        Self::with_settings(Arc::new(settings), now)
    }

    /// Creates a session, and queues the server's `SETTINGS` frame in its output.
    pub fn with_settings(settings: Arc<GrpcServerSettings>, now: Instant) -> Self {
        let mut output = Output::default();
        let mut announced = vec![
            (setting::MAX_CONCURRENT_STREAMS, settings.streams_max()),
            (setting::INITIAL_WINDOW_SIZE, settings.stream_window),
            (setting::MAX_FRAME_SIZE, frame::PAYLOAD_BYTES_MAX as u32),
            (setting::MAX_HEADER_LIST_SIZE, settings.header_bytes_max),
        ];
        if settings.rules.marks_statuses {
            announced.push((setting::MARKS_REFUSALS, setting::MARKS_REFUSALS_ON));
        }
        frame::put_settings(&mut output.frames, &announced);
        frame::put(
            &mut output.frames,
            kind::WINDOW_UPDATE,
            0,
            0,
            // No setting changes the connection's window; only a `WINDOW_UPDATE` does (RFC 9113, 6.9.2).
            &(settings.connection_window - INITIAL_WINDOW_BYTES).to_be_bytes(),
        );
        Self {
            output,
            data_limit: BACKLOG_BYTES_STOP_SERVING,
            preface: PREFACE,
            has_settings: false,
            response_header_bytes_max: u32::MAX,
            reader: frame::Reader::default(),
            partial_block: None,
            decoder: hpack::Decoder::default(),
            field_cache: None,
            shared_input: None,
            encoder_table: hpack::EncoderTable::default(),
            streams: HashMap::default(),
            last_stream: 0,
            last_earlier_stream: 0,
            new_requests: VecDeque::new(),
            recent_resets: VecDeque::new(),
            send_flow: SendFlow::default(),
            receive_window: ReceiveWindow::new(settings.connection_window),
            unacknowledged_settings: 1,
            overrun_bytes: 0,
            growth: None,
            withheld: 0,
            narrow_until: now,
            pressure: Pressure::None,
            refusals: flow::MemoryRefusals::default(),
            new_header_bytes: 0,
            large_header_bytes: 0,
            decoded_bytes: 0,
            flood: FloodMeter::new(now),
            liveness: Liveness::new(settings.keepalive_interval, settings.keepalive_timeout, now),
            shutdown: Shutdown::No,
            final_go_away_due: None,
            client_goes_away: false,
            settings,
        }
    }

    pub(crate) fn rules(&self) -> &'static Rules {
        self.settings.rules
    }

    /// Returns the bytes for the client. The caller removes what it has written, and may replace an empty buffer with its own.
    pub fn output(&mut self) -> &mut Output {
        &mut self.output
    }

    /// Removes and returns the oldest new request.
    pub fn next_request(&mut self) -> Option<Box<NewRequest>> {
        while let Some(id) = self.new_requests.pop_front() {
            if let Some(request) = self.streams.get_mut(&id).and_then(|stream| stream.request.take()) {
                self.flood.call_begins();
                self.new_header_bytes -= request.header_bytes;
                return Some(request);
            }
        }
        None
    }

    /// Holds back `DATA` frames while at least `bytes` of output are unwritten. A small response cannot overtake what is already in the
    /// output, so the connection's task sets a low limit on a slow link.
    pub(crate) fn limit_data(&mut self, bytes: usize) {
        self.data_limit = bytes.min(BACKLOG_BYTES_STOP_SERVING);
    }

    /// Returns true while so much output is unwritten that no data is sent.
    pub fn is_congested(&self) -> bool {
        self.output.len() >= self.data_limit
    }

    /// Returns false while so much output is unwritten that the caller should start no new call.
    pub(crate) fn takes_requests(&self) -> bool {
        self.output.len() < BACKLOG_BYTES_STOP_SERVING
    }

    /// Returns false if there is no reason to call [`next_request`](Self::next_request) or [`next_sender`](Self::next_sender).
    pub fn has_work(&self) -> bool {
        self.takes_requests() && self.has_new_requests() || !self.is_congested() && self.send_flow.has_sender()
    }

    pub(crate) fn has_new_requests(&self) -> bool {
        !self.new_requests.is_empty()
    }

    pub(crate) fn is_open(&self, id: u32) -> bool {
        self.streams.contains_key(&id)
    }

    /// Returns the ID of the client's newest stream if the connection is idle, and `None` while any stream is open.
    pub(crate) fn idle_after(&self) -> Option<u32> {
        self.streams.is_empty().then_some(self.last_stream)
    }

    /// Records that the client has read from a socket that was full, which can count as a sign of life for the
    /// keepalive.
    pub(crate) fn client_has_read(&mut self, now: Instant) {
        if self.rules().reading_shows_liveness {
            self.liveness.received(now);
        }
    }

    /// Begins a graceful shutdown. Open streams go on, and so do streams that the client opens before it learns of the shutdown.
    pub fn shut_down(&mut self) {
        self.announce_shutdown("");
    }

    /// Like [`shut_down`](Self::shut_down), but sends `reason` as the debug data of the `GOAWAY`. If the client does
    /// not acknowledge the ping within the keepalive timeout, the final `GOAWAY` is sent anyway.
    pub(crate) fn drain(&mut self, reason: &str, now: Instant) {
        if self.announce_shutdown(reason) {
            self.final_go_away_due = Some(now + self.settings.keepalive_timeout);
        }
    }

    /// Sends a `GOAWAY` that names the last stream that is served. It skips the advance `GOAWAY` with which a graceful shutdown begins.
    pub(crate) fn go_away_at_once(&mut self, reason: &str) {
        self.go_away(ErrorCode::NoError, reason);
    }

    /// Sends the first `GOAWAY`, which names the highest possible stream ID, and a ping. Returns false if a shutdown
    /// has already begun.
    fn announce_shutdown(&mut self, reason: &str) -> bool {
        let is_new = self.shutdown == Shutdown::No;
        if is_new {
            self.shutdown = Shutdown::Announced;
            frame::put_go_away(&mut self.output.frames, U31_MAX, ErrorCode::NoError, reason);
            frame::put(&mut self.output.frames, kind::PING, 0, 0, &SHUTDOWN_PING);
        }
        is_new
    }

    /// Returns true once either side has shut the connection down and its last stream is closed.
    pub fn is_finished(&self) -> bool {
        self.streams.is_empty() && (self.client_goes_away || matches!(self.shutdown, Shutdown::Final { .. }))
    }

    /// Returns the time at which [`handle_timeout`](Self::handle_timeout) is due. There is none before the client's preface.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let keepalive = self.liveness.poll_timeout();
        self.preface.is_empty().then(|| self.final_go_away_due.map_or(keepalive, |due| due.min(keepalive)))
    }

    /// Sends the pings that are due, and frees the memory of streams that are gone. It may be called early.
    ///
    /// # Errors
    /// The client is unresponsive. The output has a `GOAWAY`, and the session must not be used further.
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), KeepaliveTimeout> {
        self.field_cache = None;
        self.streams.shrink_to_fit();
        self.new_requests.shrink_to_fit();
        self.send_flow.senders.shrink_to_fit();
        if self.final_go_away_due.is_some_and(|due| due <= now) {
            self.go_away(ErrorCode::NoError, "");
        }
        self.liveness.handle_timeout(now, &mut self.output.frames).inspect_err(|_| self.go_away(ErrorCode::NoError, ""))
    }

    /// Sends a final `GOAWAY`.
    fn go_away(&mut self, code: ErrorCode, reason: &str) {
        // A later `GOAWAY` must not name a higher stream.
        let last_stream = match self.shutdown {
            Shutdown::Final { last_stream } => last_stream,
            Shutdown::No | Shutdown::Announced => self.last_stream,
        };
        (self.shutdown, self.final_go_away_due) = (Shutdown::Final { last_stream }, None);
        frame::put_go_away(&mut self.output.frames, last_stream, code, reason);
    }

    /// Sends `RST_STREAM`, and remembers the stream.
    fn put_reset(&mut self, id: u32, code: ErrorCode) {
        frame::put(&mut self.output.frames, kind::RST_STREAM, 0, id, &(code as u32).to_be_bytes());
        if self.recent_resets.len() == REMEMBERED_RESETS_MAX {
            self.recent_resets.pop_front();
        }
        self.recent_resets.push_back(id);
    }

    /// Forgets a stream, and frees its share of the connection's limits.
    fn remove(&mut self, id: u32) -> Option<Stream> {
        let stream = self.streams.remove(&id)?;
        self.new_header_bytes -= stream.request.as_ref().map_or(0, |request| request.header_bytes);
        self.large_header_bytes -= stream.large_header_bytes;
        self.finish_growth(id);
        self.release_connection(stream.receive_window.unread);
        purge(&mut self.new_requests, &self.streams);
        purge(&mut self.send_flow.senders, &self.streams);
        Some(stream)
    }
}

#[cfg(test)]
mod tests;
