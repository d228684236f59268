//! Defines the decoder that turns the recorded bytes of any number of connections into one sequence of events.

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use crate::{
    ConnId, Direction, Event, EventKind,
    conversation::{Begins, Conversation},
    layer::EventSink,
};

/// The maximum number of connections that are decoded at once. A further connection is reported with a `Trouble` event, and is not
/// decoded.
pub const CONNECTIONS_MAX: usize = 65_536;

/// Decodes the bytes of many connections into events.
///
/// It does no I/O and has no clock: the caller passes the bytes and their times in order.
///
/// Memory is bounded by the bytes passed in, and for any one message by [`crate::MESSAGE_BYTES_MAX`].
#[derive(Debug, Default)]
pub struct Decoder {
    open: HashMap<ConnId, Conversation>,
    events: VecDeque<Event>,
}

impl Decoder {
    /// Starts decoding a connection. `between` is the addresses of its client and server, and `midway` is true if the
    /// recording lacks its beginning.
    pub fn open(&mut self, conn: ConnId, at: Duration, between: Option<(SocketAddr, SocketAddr)>, midway: bool) {
        let begins = if midway { Begins::Midway } else { Begins::Here };
        self.begin(conn, at, between, begins);
    }

    /// Starts decoding an excerpt of a connection, which may begin with any message.
    pub fn open_excerpt(&mut self, conn: ConnId, at: Duration) {
        self.begin(conn, at, None, Begins::Anywhere);
    }

    /// Starts decoding an excerpt of a connection, which may begin with any message. `between` is the addresses of its client and server.
    pub(crate) fn open_copy(&mut self, conn: ConnId, at: Duration, between: Option<(SocketAddr, SocketAddr)>) {
        self.begin(conn, at, between, Begins::Anywhere);
    }

    fn begin(&mut self, conn: ConnId, at: Duration, between: Option<(SocketAddr, SocketAddr)>, begins: Begins) {
        self.end(conn, at);
        let midway = begins == Begins::Midway;
        self.emit(conn, at, None, EventKind::Opened { between, midway });
        if self.open.len() >= CONNECTIONS_MAX {
            let why = format!("more than {CONNECTIONS_MAX} connections at once: this one is not followed");
            self.emit(conn, at, None, EventKind::Trouble { why, offset: 0 });
            return;
        }
        self.open.insert(conn, Conversation::new(begins, at));
    }

    /// Decodes the next bytes of one direction.
    pub fn bytes(&mut self, conn: ConnId, at: Duration, direction: Direction, bytes: &[u8]) {
        self.with(conn, at, |conversation, out| conversation.bytes(out, direction, bytes));
    }

    /// Skips bytes of one direction that are missing in the recording.
    pub fn lost(&mut self, conn: ConnId, at: Duration, direction: Direction, bytes: u64) {
        self.with(conn, at, |conversation, out| conversation.lost(out, direction, bytes));
    }

    /// Ends one direction: its sender will send no more bytes.
    pub fn half_end(&mut self, conn: ConnId, at: Duration, direction: Direction) {
        self.with(conn, at, |conversation, out| conversation.half_end(out, direction));
    }

    /// Ends a connection.
    pub fn end(&mut self, conn: ConnId, at: Duration) {
        if let Some(mut conversation) = self.open.remove(&conn) {
            conversation.end(&mut EventSink::new(conn, at, &mut self.events), true);
        }
    }

    /// Ends the recording, and emits the remaining events of open connections.
    pub fn finish(&mut self) {
        let mut left: Vec<_> = self.open.drain().collect();
        left.sort_by_key(|(conn, _)| *conn);
        for (conn, mut conversation) in left {
            let at = conversation.last;
            conversation.end(&mut EventSink::new(conn, at, &mut self.events), false);
        }
    }

    /// Returns the next event. Events are in chronological order, as far as the recording shows it.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn with(&mut self, conn: ConnId, at: Duration, act: impl FnOnce(&mut Conversation, &mut EventSink<'_>)) {
        if let Some(conversation) = self.open.get_mut(&conn) {
            conversation.last = conversation.last.max(at);
            act(conversation, &mut EventSink::new(conn, at, &mut self.events));
        }
    }

    fn emit(&mut self, conn: ConnId, at: Duration, direction: Option<Direction>, what: EventKind) {
        self.events.push_back(Event { conn, stream: None, at, direction, what });
    }
}
