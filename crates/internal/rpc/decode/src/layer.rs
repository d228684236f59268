//! Decoders of the protocols, one file each. Each reads both directions of one connection or stream.

mod bare_values; // msgpack values by themselves
mod grpc; // messages of gRPC within the streams of HTTP/2
mod http2; // HTTP/2: frames, headers
pub(crate) mod looks_like; // recognises protocols by their content
mod opaque; // protocols that are not decoded
mod raft; // raft's network transport
mod raft_log; // entries of raft's log
mod raft_messages; // shapes of raft's own messages
mod rpc; // net/rpc
mod snapshot; // snapshots, saved or restored
mod tls; // TLS records
mod yamux; // yamux: frames and streams

use std::{collections::VecDeque, time::Duration};

pub use http2::HEADER_BLOCK_BYTES_MAX;
pub use raft_messages::raft_shape;
pub(crate) use {
    bare_values::BareValues, http2::Http2, opaque::Opaque, raft::Raft, rpc::Rpc, snapshot::Snapshot, tls::Tls,
    yamux::Yamux,
};

use crate::{ConnId, Direction, Event, EventKind};

/// The maximum number of streams of one connection that are decoded at once. For further streams, only the frames are reported.
pub const STREAMS_MAX: usize = 16_384;

/// The maximum number of unanswered requests that are remembered for one stream. Older ones are forgotten, so their replies are reported
/// without a latency.
pub const WAITING_MAX: usize = 16_384;

/// Decoder of a connection, by its protocol.
#[derive(Debug)]
pub(crate) enum Layer {
    Rpc(Box<Rpc>),
    Yamux(Box<Yamux>),
    Raft(Raft),
    Snapshot(Snapshot),
    Http2(Box<Http2>),
    Tls(Tls),
    BareValues(BareValues),
    Opaque(Opaque),
}

/// Runs the same code on the protocol decoder in a [`Layer`], whichever variant it is.
macro_rules! each {
    ($layer:expr, $inner:ident => $act:expr) => {
        match $layer {
            Layer::Rpc($inner) => $act,
            Layer::Yamux($inner) => $act,
            Layer::Raft($inner) => $act,
            Layer::Snapshot($inner) => $act,
            Layer::Http2($inner) => $act,
            Layer::Tls($inner) => $act,
            Layer::BareValues($inner) => $act,
            Layer::Opaque($inner) => $act,
        }
    };
}

impl Layer {
    pub(crate) fn bytes(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        each!(self, layer => layer.bytes(out, direction, bytes));
    }

    pub(crate) fn lost(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: u64) {
        each!(self, layer => layer.lost(out, direction, bytes));
    }

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        each!(self, layer => layer.half_end(out, direction));
    }

    pub(crate) fn end(&mut self, out: &mut EventSink<'_>) {
        each!(self, layer => layer.end(out));
    }
}

/// Queue for events, with the connection, stream and time that they have in common.
#[derive(Debug)]
pub(crate) struct EventSink<'e> {
    conn: ConnId,
    stream: Option<u32>,
    at: Duration,
    events: &'e mut VecDeque<Event>,
}

impl<'e> EventSink<'e> {
    pub(crate) fn new(conn: ConnId, at: Duration, events: &'e mut VecDeque<Event>) -> Self {
        Self { conn, stream: None, at, events }
    }

    pub(crate) fn at(&self) -> Duration {
        self.at
    }

    /// Queue for events of a stream.
    pub(crate) fn of_stream(&mut self, stream: u32) -> EventSink<'_> {
        EventSink { conn: self.conn, stream: Some(stream), at: self.at, events: self.events }
    }

    pub(crate) fn emit(&mut self, direction: Direction, what: EventKind) {
        self.push(Some(direction), what);
    }

    /// Adds an event about both directions.
    pub(crate) fn both(&mut self, what: EventKind) {
        self.push(None, what);
    }

    fn push(&mut self, direction: Option<Direction>, what: EventKind) {
        self.events.push_back(Event { conn: self.conn, stream: self.stream, at: self.at, direction, what });
    }
}

/// Directions that had invalid bytes, and are not decoded any further.
#[derive(Debug, Default)]
pub(crate) struct Broken([bool; 2]);

impl Broken {
    pub(crate) fn is(&self, direction: Direction) -> bool {
        self.0[direction.index()]
    }

    /// Stops decoding a direction, without reporting a reason.
    pub(crate) fn set(&mut self, direction: Direction) {
        self.0[direction.index()] = true;
    }

    /// Stops decoding a direction, and reports the reason unless it was already stopped.
    pub(crate) fn report(
        &mut self,
        out: &mut EventSink<'_>,
        direction: Direction,
        offset: u64,
        why: impl Into<String>,
    ) {
        if !self.is(direction) {
            self.set(direction);
            out.emit(direction, EventKind::Trouble { why: why.into(), offset });
        }
    }
}
