//! The client's side of one HTTP/2 connection, as a state machine without I/O. It takes received bytes, and produces
//! bytes to send and wakers to wake.
//!
//! Whatever a hostile server sends, the client's resources are limited as follows:
//!
//! | resource | limit |
//! |---|---|
//! | unread data | the windows of [`Config`], or the budget of [adaptive](Session::adaptive) windows |
//! | an incomplete frame | [`Config::frame_bytes_max`] |
//! | a head or trailers | [`Config::header_bytes_max`]; beyond [`HEADER_EXCESS_BYTES_MAX`] more, the connection closes |
//! | unwritten acknowledgements and window updates | [`REPLY_BYTES_MAX`] |
//! | unwritten requests | [`BACKLOG_BYTES_STOP_DATA`] and [`BACKLOG_BYTES_STOP_OPENING`] |
//! | resets that are held back | one for each stream that the server allows |
//! | work in one call of `receive` | [`WORK_BYTES_PER_RECEIVE`] |
//! | streams that the server opens | none, because push is off |
mod error; // why a stream has failed
mod receive; // frames of the server
mod resets; // paces `RST_STREAM` frames, so that servers tolerate them
mod response; // responses, as callers read them
mod send; // requests
mod windows; // the sizes of the receive windows

use std::{collections::VecDeque, sync::Arc, task::Waker, time::Instant};

use bytes::Bytes;
use foldhash::HashMap;
use http::{HeaderMap, StatusCode};

pub use self::{
    error::{Failure, GoAway, StreamError},
    response::Piece,
};
use self::{resets::Resets, windows::Windows};
use crate::{
    Chunks, Output,
    flow::{self, INITIAL_WINDOW_BYTES, ReceiveWindow, SendFlow, SendWindow},
    frame::{self, BlockStart, ErrorCode, PREFACE, U31_MAX, setting},
    hpack,
};

/// Request data stays in its stream while this many bytes of output are unwritten.
///
/// The first frame of a request is exempt. [`Session::set_batch_bytes`] can set another limit, to suit the speed of the socket.
pub const BACKLOG_BYTES_STOP_DATA: usize = 128 * 1024;
/// No new stream is started while this many bytes of output are unwritten.
pub const BACKLOG_BYTES_STOP_OPENING: usize = 512 * 1024;
/// The maximum size of the acknowledgements and window updates that may be waiting to be written, in bytes.
///
/// The client closes the connection if a server provokes more of them without reading.
pub const REPLY_BYTES_MAX: usize = 1024 * 1024;
/// A header block that exceeds its limit by at most this many bytes, encoded or decoded, fails only its own stream. A
/// larger one closes the connection.
pub const HEADER_EXCESS_BYTES_MAX: usize = 1024 * 1024;
/// [`Session::receive`] returns after decoding this many header bytes, or after an equivalent amount of other work.
///
/// The size of the input does not limit the work, because HPACK can expand one byte to 4 KiB.
pub const WORK_BYTES_PER_RECEIVE: usize = 512 * 1024;

/// An idle connection frees its tables of streams if they have grown beyond this capacity.
const IDLE_CAPACITY: usize = 128;

/// The settings that a client announces, in bytes. Each value must be within the range that HTTP/2 allows.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The initial receive window of each stream.
    pub stream_window: u32,
    /// The limit on the unread data of all streams together. The largest value means no limit, so that a stream that is
    /// not read cannot block the others.
    pub connection_window: u32,
    /// The longest payload of a frame that the server may send.
    pub frame_bytes_max: u32,
    /// The largest decoded header list of a response.
    pub header_bytes_max: u32,
}

impl Config {
    /// Returns how many of `bytes` count against the connection's window until they are read: all of them, or none if
    /// that window has no limit.
    fn shared_part(&self, bytes: usize) -> u32 {
        if self.connection_window < U31_MAX { bytes as u32 } else { 0 }
    }
}

/// The client's side of one HTTP/2 connection.
///
/// A driver passes the server's bytes to [`receive`](Self::receive), writes the bytes from
/// [`take_output`](Self::take_output), and wakes the wakers in [`woken`](Self::woken).
///
/// Callers [`open`](Self::open) streams. Each stream has a reader for the response and a writer for the request. When
/// both are released, the stream is cancelled and removed. Its headers stay queued until the driver takes the output,
/// so a stream that is cancelled before that is never sent.
#[derive(Debug)]
pub struct Session {
    config: Config,
    output: Output,
    /// The stream and the position of the latest `DATA` frame in the output. If the request ends there, `END_STREAM` is
    /// set on that frame, which saves an empty frame.
    last_data: Option<(u32, usize)>,
    /// The bytes of acknowledgements and window updates in the output that the server's frames have caused. [`REPLY_BYTES_MAX`] limits
    /// them.
    reply_bytes: usize,
    /// The work done in the current call of `receive`, counted as decoded header bytes. That call returns at [`WORK_BYTES_PER_RECEIVE`].
    work_bytes: usize,
    reader: frame::Reader,
    partial_block: Option<Box<PartialBlock>>,
    decoder: hpack::Decoder,
    encoder_table: hpack::EncoderTable,
    streams: HashMap<u32, Box<Stream>>,
    /// The streams whose headers have not been sent, oldest first.
    queued: VecDeque<u32>,
    /// The streams whose requests have only a few frames left to send, oldest first.
    ///
    /// The first of them sends whenever any of them is scheduled, so that they complete one after another. Some may have finished or closed
    /// since.
    pooled: VecDeque<u32>,
    next_stream: u32,
    /// The highest ID of a stream whose headers have been handed out for writing. The server cannot know of a later
    /// stream.
    last_taken: u32,
    /// Streams that count towards the server's limit.
    open_streams: u32,
    streams_max: u32,
    resets: Resets,
    request_header_bytes_max: u32,
    send_flow: SendFlow,
    /// Request data is moved into the output only while the output is shorter than this, so that a new call does not wait behind much data.
    batch_bytes: usize,
    receive_window: ReceiveWindow,
    windows: Windows,
    has_settings: bool,
    marks_refusals: bool,
    unacknowledged_settings: u32,
    go_away: Option<Arc<GoAway>>,
    /// The reason why no further stream can be opened.
    refusal: Option<Failure>,
    is_closed: bool,
    woken: Vec<Waker>,
}

#[derive(Debug)]
struct Stream {
    state: State,
    send_window: SendWindow,
    /// The part of the request body's latest chunk that has not been put into frames yet.
    unsent: Bytes,
    request: Sending,
    request_trailers: Option<Box<HeaderMap>>,
    /// True if the writer has finished and the unsent data needs more than one frame, but only a few.
    ///
    /// When the round-robin scheduler picks such a stream, the oldest stream of this kind sends a frame in its place. These requests thus
    /// complete one after another instead of being interleaved.
    pools_turns: bool,
    /// True once the server has sent a window update for the stream, which shows that it is reading the request.
    is_being_read: bool,
    receive_window: ReceiveWindow,
    response: Receiving,
    head: Option<(StatusCode, HeaderMap)>,
    data: Chunks,
    trailers: Option<HeaderMap>,
    has_reader: bool,
    has_writer: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// The stream's header block has not been sent. It waits until `take_output` is called and the server's limit on streams allows it.
    Queued(Vec<u8>),
    Open,
    Closed,
}

/// Progress of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sending {
    FirstPiece,
    Body,
    /// The writer has finished, and `unsent` holds the rest of the request.
    LastPiece,
    Complete,
}

/// Progress of a response.
#[derive(Debug)]
enum Receiving {
    Head,
    Body,
    Complete,
    Failed(StreamError),
}

/// Header block whose `CONTINUATION` frames are still to come.
#[derive(Debug)]
struct PartialBlock {
    start: BlockStart,
    bytes: Vec<u8>,
    frames: usize,
}

impl Session {
    /// Creates a session with fixed windows, and queues the preface and the client's `SETTINGS` frame in its output.
    pub fn new(config: Config) -> Self {
        Self::with_windows(config, Windows::fixed(config))
    }

    /// Like [`new`](Self::new), but the stream windows grow to suit the link's bandwidth and delay, within a common
    /// budget.
    ///
    /// `clock` is read only during the handshake and during large responses.
    pub fn adaptive(config: Config, clock: fn() -> Instant) -> Self {
        Self::with_windows(config, Windows::adaptive(config, clock))
    }

    fn with_windows(config: Config, windows: Windows) -> Self {
        let mut output = Output::default();
        output.frames.extend_from_slice(PREFACE);
        let announced = [
            (setting::ENABLE_PUSH, 0),
            (setting::INITIAL_WINDOW_SIZE, config.stream_window),
            (setting::MAX_FRAME_SIZE, config.frame_bytes_max),
            (setting::MAX_HEADER_LIST_SIZE, config.header_bytes_max),
        ];
        frame::put_settings(&mut output.frames, &announced);
        let mut receive_window = ReceiveWindow::new(INITIAL_WINDOW_BYTES);
        receive_window.reopen(0, windows.in_flight_max, config.connection_window, &mut output.frames);
        Self {
            config,
            output,
            last_data: None,
            reply_bytes: 0,
            work_bytes: 0,
            reader: frame::Reader::default(),
            partial_block: None,
            decoder: hpack::Decoder::default(),
            encoder_table: hpack::EncoderTable::default(),
            streams: HashMap::default(),
            queued: VecDeque::new(),
            pooled: VecDeque::new(),
            next_stream: 1,
            last_taken: 0,
            open_streams: 0,
            streams_max: U31_MAX,
            resets: Resets::default(),
            request_header_bytes_max: u32::MAX,
            send_flow: SendFlow::default(),
            batch_bytes: BACKLOG_BYTES_STOP_DATA,
            receive_window,
            windows,
            has_settings: false,
            marks_refusals: false,
            unacknowledged_settings: 1,
            go_away: None,
            refusal: None,
            is_closed: false,
            woken: Vec::new(),
        }
    }

    /// Returns true once the server's first `SETTINGS` have arrived.
    pub fn has_settings(&self) -> bool {
        self.has_settings
    }

    /// Returns true if the server has announced [`setting::MARKS_REFUSALS`], so that the client can trust the metadata
    /// which says that a call has not run.
    pub fn marks_refusals(&self) -> bool {
        self.marks_refusals
    }

    /// Returns the number of concurrent streams that the server allows. Further streams wait.
    pub fn streams_max(&self) -> u32 {
        self.streams_max
    }

    /// Returns the size of the largest header list that the server accepts, in bytes.
    pub fn request_header_bytes_max(&self) -> u32 {
        self.request_header_bytes_max
    }

    /// Returns the reason why no further stream can be opened, if there is one.
    pub fn refusal(&self) -> Option<&Failure> {
        self.refusal.as_ref()
    }

    /// Returns the wakers of the callers that can make progress.
    ///
    /// Any method may add to them. Whoever has called a method must drain this list, and wake them after releasing the
    /// session's lock.
    pub fn woken(&mut self) -> &mut Vec<Waker> {
        &mut self.woken
    }

    /// Checks that the server is alive by sending an empty `SETTINGS` frame, which it must acknowledge.
    ///
    /// If an earlier `SETTINGS` frame is still unacknowledged, that frame serves as the probe and nothing is sent.
    pub fn probe(&mut self) {
        if !self.is_probing() {
            self.unacknowledged_settings = 1;
            frame::put_settings(&mut self.output.frames, &[]);
        }
    }

    /// Returns true until the server has acknowledged the latest [probe](Self::probe).
    pub fn is_probing(&self) -> bool {
        self.unacknowledged_settings > 0
    }

    /// Opens no more streams, and closes the connection after the last one.
    pub fn shut_down(&mut self) {
        self.refuse_streams(&Failure::Retired);
    }

    /// Returns true if nothing more will be read, and nothing written after the current output.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Fails all streams, because the byte stream has ended or has failed with `cause`.
    pub fn disconnect(&mut self, cause: Option<Arc<str>>) {
        self.abort(&Failure::Disconnected { go_away: self.go_away.clone(), cause });
    }

    /// Closes the connection, and fails all streams. The output is dropped.
    pub fn abort(&mut self, failure: &Failure) {
        self.is_closed = true;
        self.refuse_streams(failure);
        self.fail_streams_after(0, failure, false);
        self.output = Output::default();
    }

    fn refuse_streams(&mut self, failure: &Failure) {
        self.refusal.get_or_insert_with(|| failure.clone());
        while let Some(id) = self.queued.pop_front() {
            self.fail(id, failure.clone(), true);
        }
    }

    fn fail_streams_after(&mut self, last: u32, failure: &Failure, is_unprocessed: bool) {
        let mut ids: Vec<_> = self.streams.keys().copied().filter(|id| *id > last).collect();
        // The map's order is random. Sort the IDs, so that older calls are woken first.
        ids.sort_unstable();
        ids.into_iter().for_each(|id| self.fail(id, failure.clone(), is_unprocessed));
    }

    /// Closes a stream with a failure. Data that has already arrived can still be read, and a response that was
    /// complete is not affected.
    fn fail(&mut self, id: u32, failure: Failure, is_unprocessed: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match stream.response {
            Receiving::Head => stream.response = Receiving::Failed(StreamError { failure, is_unprocessed }),
            Receiving::Body => stream.response = Receiving::Failed(StreamError { failure, is_unprocessed: false }),
            Receiving::Complete | Receiving::Failed(_) => {}
        }
        self.open_streams -= u32::from(stream.state == State::Open);
        stream.state = State::Closed;
        stream.unsent = Bytes::new();
        self.woken.extend(stream.reader.take().into_iter().chain(stream.writer.take()));
        self.forget_if_unused(id);
    }

    /// Ends both directions of a stream.
    pub fn cancel(&mut self, id: u32) {
        self.reset(id, ErrorCode::Cancel, Failure::Cancelled);
    }

    /// Returns true if the stream's headers have not been handed out for writing, so that the server cannot know of the
    /// stream.
    pub fn is_unsent(&self, id: u32) -> bool {
        id > self.last_taken
    }

    /// Cancels a stream if it [is unsent](Self::is_unsent), so that the server never sees it. Returns true if it was.
    pub fn withdraw(&mut self, id: u32) -> bool {
        let is_unsent = self.is_unsent(id);
        if is_unsent {
            self.cancel(id);
        }
        is_unsent
    }

    /// Fails a stream, and sends `RST_STREAM` if the stream is open.
    fn reset(&mut self, id: u32, code: ErrorCode, failure: Failure) {
        if self.streams.get(&id).is_some_and(|stream| stream.state == State::Open) {
            self.resets.put(id, code, &mut self.output.frames);
        }
        self.fail(id, failure, self.is_unsent(id));
    }

    /// Removes a stream that has neither a reader nor a writer, and resets it if it is still open. If its response has
    /// begun and its writer has finished, it stays until the rest of the request is sent.
    fn forget_if_unused(&mut self, id: u32) {
        if self.streams.get(&id).is_none_or(|stream| stream.is_in_use()) {
            return;
        }
        self.windows.sizes.finish(id);
        if self.streams.remove(&id).is_some_and(|stream| stream.state == State::Open) {
            self.open_streams -= 1;
            self.resets.put(id, ErrorCode::Cancel, &mut self.output.frames);
        }
        flow::purge(&mut self.pooled, &self.streams);
        flow::purge(&mut self.queued, &self.streams);
        flow::purge(&mut self.send_flow.senders, &self.streams);
        if self.streams.is_empty() && self.streams.capacity() > IDLE_CAPACITY {
            self.streams = HashMap::default();
            self.pooled = VecDeque::new();
            self.queued = VecDeque::new();
            self.send_flow.senders = VecDeque::new();
        }
    }
}

impl Stream {
    fn is_in_use(&self) -> bool {
        let has_response = !matches!(self.response, Receiving::Head);
        self.has_reader
            || self.has_writer
            || has_response && self.state == State::Open && self.request == Sending::LastPiece
    }

    /// Closes an open stream if both directions are complete.
    fn close_if_complete(&mut self, open_streams: &mut u32) {
        if self.request == Sending::Complete && matches!(self.response, Receiving::Complete) {
            self.state = State::Closed;
            *open_streams -= 1;
        }
    }
}

/// Stores a caller's waker.
fn register(place: &mut Option<Waker>, waker: &Waker) {
    match place {
        Some(stored) => stored.clone_from(waker),
        None => *place = Some(waker.clone()),
    }
}

#[cfg(test)]
mod tests;
