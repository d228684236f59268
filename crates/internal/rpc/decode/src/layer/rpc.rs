//! net/rpc: requests and replies of one stream, matched by their sequence numbers.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use proconsul_msgpack::from_slice;
use proconsul_netrpc::{
    HEADER_BYTES_MAX,
    internal::{ResponseHeader, read_request_header},
};
use proconsul_structs::{METHODS, methods};
use proconsul_types::MethodRow;

use crate::{
    Body, Direction, EventKind, Message,
    layer::{Broken, EventSink, WAITING_MAX, looks_like},
    values::Values,
};

/// State of one stream.
#[derive(Debug, Default)]
pub(crate) struct Rpc {
    held: [Values; 2],
    broken: Broken,
    /// For each direction, the bytes skipped so far in the search for the next header, or `None` if no search is in
    /// progress.
    resync: [Option<u64>; 2],
    /// The request whose header has been decoded, and whose body comes next.
    request: Option<Message>,
    /// The reply whose header has been decoded and whose body comes next, with its error text.
    reply: Option<(Message, String)>,
    waiting: VecDeque<Waiting>,
    /// Some replies may be missing in the recording.
    replies_lost: bool,
    /// True if it is only a guess that the connection is plain net/rpc. A yamux frame between two messages disproves
    /// the guess, and sets `framed`.
    guessed: bool,
    framed: bool,
}

/// A request that has no reply yet.
#[derive(Debug)]
struct Waiting {
    method: String,
    seq: u64,
    since: Duration,
}

impl Rpc {
    /// Creates the state of a stream whose beginning is missing.
    pub(crate) fn midway() -> Self {
        Self { resync: [Some(0); 2], ..Self::default() }
    }

    /// Creates the state of a connection whose beginning is missing, and which may turn out to be a yamux session; see [`Self::framed`].
    pub(crate) fn guessed() -> Self {
        Self { guessed: true, ..Self::midway() }
    }

    /// If the bytes have turned out to be yamux frames, takes the buffered bytes of both directions for the yamux
    /// decoder.
    pub(crate) fn framed(&mut self) -> Option<[Bytes; 2]> {
        self.framed.then(|| self.held.each_mut().map(Values::give_up))
    }

    pub(crate) fn bytes(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        if self.broken.is(direction) {
            return;
        }
        self.held[direction.index()].push(bytes);
        if !self.found(out, direction) {
            return;
        }
        loop {
            let due = self.body_is_due(direction);
            let held = &mut self.held[direction.index()];
            if self.guessed && !due && held.peek() == Some(0) {
                if held.len() < looks_like::BYTES {
                    return;
                }
                if looks_like::yamux(held.bytes()) {
                    self.framed = true;
                    return;
                }
            }
            let at = held.offset();
            let step = held.value().and_then(|value| match value {
                None => Ok(false),
                Some(value) if direction == Direction::ToServer => self.request(out, value).map(|()| true),
                Some(value) => self.reply(out, value).map(|()| true),
            });
            match step {
                Ok(true) => {}
                Ok(false) => return,
                Err(why) => {
                    // After invalid bytes, nothing more can be decoded in this direction of the stream, so drop what is buffered.
                    self.held[direction.index()].give_up();
                    return self.broken.report(out, direction, at, why);
                }
            }
        }
    }

    fn body_is_due(&self, direction: Direction) -> bool {
        match direction {
            Direction::ToServer => self.request.is_some(),
            Direction::ToClient => self.reply.is_some(),
        }
    }

    /// Searches for the next header if the recording has joined the stream in the middle of a message. Returns true
    /// once decoding can continue.
    fn found(&mut self, out: &mut EventSink<'_>, direction: Direction) -> bool {
        let Some(passed) = &mut self.resync[direction.index()] else { return true };
        let held = &mut self.held[direction.index()];
        let header = looks_like::find_rpc(held.bytes());
        let frame = header.and_then(|at| looks_like::frame_before(held.bytes(), at)).filter(|_| self.guessed);
        // Skip to the net/rpc header that was found, or to the yamux frame around it. If there is none, keep the last few bytes, because
        // one may begin in them.
        let before = frame.or(header).unwrap_or(held.len().saturating_sub(looks_like::SOUGHT_BYTES - 1));
        *passed += held.up_to(before as u64).len() as u64;
        if header.is_none() {
            return false;
        }
        self.framed = frame.is_some();
        self.tail(out, direction);
        !self.framed
    }

    /// Ends the search for a header, and reports the skipped bytes.
    fn tail(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        if let Some(bytes) = self.resync[direction.index()].take().filter(|passed| *passed > 0) {
            out.emit(direction, EventKind::Tail { bytes });
        }
    }

    /// Handles a header or body to the server.
    fn request(&mut self, out: &mut EventSink<'_>, value: Bytes) -> Result<(), String> {
        if let Some(message) = self.request.take() {
            let body = Body::msgpack(message.row.map_or("", |row| row.arg), value);
            self.called(out, Message { body, ..message });
            return Ok(());
        }
        if value.len() > HEADER_BYTES_MAX {
            return Err(format!("a request header of {} bytes", value.len()));
        }
        if has_key(&value, b"\xa5Error") {
            return Err("a reply where a request is due: was it the server who sent this?".to_owned());
        }
        let header = match read_request_header(&value) {
            Ok(Some((header, used))) if used == value.len() => header,
            Ok(_) => return Err("no request header".to_owned()),
            Err(error) => return Err(format!("no request header: {error}")),
        };
        self.request = Some(Message {
            method: String::from_utf8_lossy(&header.method).into_owned(),
            row: row(&header.method),
            seq: header.seq.0,
            timeout: header.timeout,
            body: Body::NONE,
        });
        Ok(())
    }

    /// Emits a call, and remembers it until its reply. Beyond `WAITING_MAX` unanswered calls, the oldest is forgotten.
    fn called(&mut self, out: &mut EventSink<'_>, message: Message) {
        if self.waiting.len() >= WAITING_MAX {
            self.waiting.pop_front();
        }
        let method = message.method.clone();
        self.waiting.push_back(Waiting { method, seq: message.seq, since: out.at() });
        out.emit(Direction::ToServer, EventKind::Call(message));
    }

    /// Handles a header or body to the client.
    fn reply(&mut self, out: &mut EventSink<'_>, value: Bytes) -> Result<(), String> {
        if let Some((message, error)) = self.reply.take() {
            let body = Body::msgpack(message.row.map_or("", |row| row.reply), value);
            self.answered(out, message, error, body);
            return Ok(());
        }
        let header: ResponseHeader = from_slice(&value).map_err(|error| format!("no reply header: {error}"))?;
        if !has_key(&value, b"\xadServiceMethod") {
            return Err("no reply header".to_owned());
        }
        if !has_key(&value, b"\xa5Error") {
            return Err("a request where a reply is due: was it the client who sent this?".to_owned());
        }
        let message = Message {
            method: header.service_method.to_str_lossy().into_owned(),
            row: row(header.service_method.as_bytes()),
            seq: header.seq,
            timeout: None,
            body: Body::NONE,
        };
        self.reply = Some((message, header.error.to_str_lossy().into_owned()));
        Ok(())
    }

    /// Emits a reply, with the time since its request.
    fn answered(&mut self, out: &mut EventSink<'_>, mut message: Message, error: String, body: Body) {
        let asked = self.waiting.iter().position(|waiting| waiting.seq == message.seq);
        let asked = asked.and_then(|at| self.waiting.remove(at));
        let took = asked.map(|waiting| out.at().saturating_sub(waiting.since));
        let error = (!error.is_empty()).then_some(error);
        if error.is_none() {
            message.body = body;
        }
        out.emit(Direction::ToClient, EventKind::Reply { message, error, took });
    }

    /// Handles a gap in the recording: emits the part of the current message that has arrived, and starts a search for
    /// the next header.
    pub(crate) fn lost(&mut self, out: &mut EventSink<'_>, direction: Direction, _: u64) {
        self.replies_lost |= direction == Direction::ToClient;
        let held = self.held[direction.index()].give_up();
        if let Some(passed) = &mut self.resync[direction.index()] {
            *passed += held.len() as u64;
            return;
        }
        if self.broken.is(direction) {
            return;
        }
        let rest = Body::opaque(held);
        match direction {
            Direction::ToServer => {
                if let Some(message) = self.request.take() {
                    self.called(out, Message { body: rest, ..message });
                }
            }
            Direction::ToClient => {
                if let Some((message, error)) = self.reply.take() {
                    self.answered(out, message, error, rest);
                }
            }
        }
        self.resync[direction.index()] = Some(0);
    }

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        if let Some(passed) = &mut self.resync[direction.index()] {
            *passed += self.held[direction.index()].give_up().len() as u64;
            self.tail(out, direction);
        }
        let held = &self.held[direction.index()];
        let awaited = match direction {
            Direction::ToServer => self.request.as_ref().map(|request| format!("the body of {}", request.method)),
            Direction::ToClient => self.reply.as_ref().map(|(reply, _)| format!("the reply to {}", reply.method)),
        };
        if !held.is_empty() || awaited.is_some() {
            let what = awaited.unwrap_or_else(|| "a header".to_owned());
            let why = format!("{what} ends after {} bytes of it", held.len());
            self.broken.report(out, direction, held.offset(), why);
        }
        if direction == Direction::ToClient {
            self.unanswered(out);
        }
    }

    pub(crate) fn end(&mut self, out: &mut EventSink<'_>) {
        self.half_end(out, Direction::ToServer);
        self.half_end(out, Direction::ToClient);
    }

    /// Emits events for requests that will get no reply any more, unless the recording has a gap that may have contained their replies.
    fn unanswered(&mut self, out: &mut EventSink<'_>) {
        for Waiting { method, seq, since } in self.waiting.drain(..).filter(|_| !self.replies_lost) {
            let waited = out.at().saturating_sub(since);
            out.emit(Direction::ToClient, EventKind::Unanswered { method, seq, waited });
        }
    }
}

/// Returns true if an encoded header contains a key. Decoding the header would not show that, because a missing key
/// decodes to its zero value.
fn has_key(header: &[u8], key: &[u8]) -> bool {
    header.windows(key.len()).any(|window| window == key)
}

fn row(name: &[u8]) -> Option<&'static MethodRow> {
    METHODS.get(usize::from(methods::find(name)?))
}
