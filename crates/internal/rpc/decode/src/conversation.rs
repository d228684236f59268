//! Decodes one connection. It detects the route, which is the protocol that the connection's first bytes select, and
//! passes the bytes to the layer that decodes that protocol.

use std::time::Duration;

use bytes::{Buf, BytesMut};
use proconsul_mux::{ForeignProtocol, Posture, Route, Row, Then, Verdict, by_first_bytes, internal::row_of_byte};

use crate::{
    Direction, EventKind,
    layer::{BareValues, EventSink, Http2, Layer, Opaque, Raft, Rpc, Snapshot, Tls, Yamux, looks_like},
};

/// The maximum number of bytes from the server that are buffered until the client's first byte. An HTTP/2 server may send before its
/// client does.
const EARLY_BYTES_MAX: usize = 64 * 1024;

/// The maximum number of a connection's first bytes that are needed to detect its protocol.
const DETECTION_BYTES: usize = 24;

/// Position of the first recorded byte within its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Begins {
    /// The recording starts at the beginning of the connection.
    Here,
    /// The recording starts somewhere within the connection, possibly in the middle of a message.
    Midway,
    /// The recording starts at a message boundary, which may or may not be the beginning of the connection.
    Anywhere,
}

/// The decoding state of one recorded connection, for both directions.
#[derive(Debug)]
pub(crate) struct Conversation {
    begins: Begins,
    /// The bytes of each direction, buffered until the connection's protocol is detected.
    early: [BytesMut; 2],
    /// For each direction, the state of the search for the first complete message, if the captured bytes begin in the middle of a message.
    resync: [Option<Resync>; 2],
    layer: Option<Box<Layer>>,
    /// Time of the last event on this connection.
    pub(crate) last: Duration,
}

/// The search for the first complete message in bytes that begin in the middle of a message.
#[derive(Debug)]
struct Resync {
    passed: u64,
    /// The first bytes that were searched. The error text shows them if the search finds no complete message.
    first: Vec<u8>,
}

impl Conversation {
    pub(crate) fn new(begins: Begins, last: Duration) -> Self {
        Self { begins, early: Default::default(), resync: [None, None], layer: None, last }
    }

    pub(crate) fn bytes(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        if let Some(layer) = &mut self.layer {
            layer.bytes(out, direction, bytes);
            return self.reconsider(out);
        }
        self.early[direction.index()].extend_from_slice(bytes);
        let held = &self.early[direction.index()];
        let found = match (self.begins, direction) {
            (Begins::Here, Direction::ToServer) => by_bytes(held, false),
            (Begins::Here, Direction::ToClient) if held.len() > EARLY_BYTES_MAX => Detection::None,
            (Begins::Here, Direction::ToClient) => Detection::NotYet,
            _ if self.resync[direction.index()].is_some() => Detection::None,
            (Begins::Midway, Direction::ToServer) if looks_like::may_have_type_byte(held) => Detection::NotYet,
            (Begins::Midway, _) => by_content(held, direction, false),
            (Begins::Anywhere, _) => match by_content(held, direction, false) {
                Detection::None if direction == Direction::ToServer => match by_bytes(held, false) {
                    Detection::None => bare_value(held),
                    found => found,
                },
                Detection::None => bare_value(held),
                found => found,
            },
        };
        let found = match found {
            Detection::None if self.begins != Begins::Here => self.seek(out, direction),
            found => found,
        };
        self.apply(out, direction, found);
    }

    /// Searches for the first complete message, and skips the bytes before it.
    fn seek(&mut self, out: &mut EventSink<'_>, direction: Direction) -> Detection {
        let held = &mut self.early[direction.index()];
        let resync = self.resync[direction.index()]
            .get_or_insert_with(|| Resync { passed: 0, first: held[..held.len().min(DETECTION_BYTES)].to_vec() });
        let header = looks_like::find_rpc(held);
        let frame = header.and_then(|at| looks_like::frame_before(held, at));
        let before = frame.or(header).unwrap_or(held.len().saturating_sub(looks_like::SOUGHT_BYTES - 1));
        held.advance(before);
        resync.passed += before as u64;
        if header.is_none() {
            return Detection::NotYet;
        }
        out.emit(direction, EventKind::Tail { bytes: resync.passed });
        self.resync[direction.index()] = None;
        by_content(held, direction, false)
    }

    fn apply(&mut self, out: &mut EventSink<'_>, direction: Direction, found: Detection) {
        let (layer, skip) = match found {
            Detection::NotYet => return,
            Detection::Route { label, carries, layer, skip, guessed } => {
                out.emit(direction, EventKind::Route { label, carries, guessed });
                (layer, skip)
            }
            Detection::None => {
                let resync = self.resync[direction.index()].take();
                let first = resync.as_ref().map_or(&self.early[direction.index()][..], |resync| &resync.first);
                out.emit(direction, EventKind::Trouble { why: describe_unknown(first), offset: 0 });
                (Box::new(Layer::Opaque(Opaque::silent())), 0)
            }
        };
        let layer = self.layer.insert(layer);
        let [to_server, to_client] = std::mem::take(&mut self.early);
        // The order in which the two directions were interleaved is not known any more. Decode the client's bytes
        // first, so that a request always precedes its reply.
        if to_server.len() > skip {
            layer.bytes(out, Direction::ToServer, &to_server[skip..]);
        }
        if !to_client.is_empty() {
            layer.bytes(out, Direction::ToClient, &to_client);
        }
        self.reconsider(out);
    }

    /// Corrects a wrong guess. If the connection was taken for plain net/rpc and a yamux frame then appears, it is
    /// decoded as a yamux session from there on.
    fn reconsider(&mut self, out: &mut EventSink<'_>) {
        let Some(Layer::Rpc(rpc)) = self.layer.as_deref_mut() else { return };
        let Some(held) = rpc.framed() else { return };
        let (label, carries) = ("rpc_multi", Route::RpcMulti.handler());
        out.both(EventKind::Route { label, carries, guessed: true });
        let mut yamux = Yamux::midway();
        for (direction, held) in [Direction::ToServer, Direction::ToClient].into_iter().zip(held) {
            yamux.bytes(out, direction, &held);
        }
        self.layer = Some(Box::new(Layer::Yamux(Box::new(yamux))));
    }

    pub(crate) fn lost(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: u64) {
        out.emit(direction, EventKind::Lost { bytes });
        match &mut self.layer {
            Some(layer) => layer.lost(out, direction, bytes),
            None => {
                self.early[direction.index()].clear();
                self.begins = Begins::Midway;
            }
        }
    }

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        self.give_up_waiting(out);
        if let Some(layer) = &mut self.layer {
            layer.half_end(out, direction);
        }
        out.emit(direction, EventKind::Ended);
    }

    /// Ends the decoding. `really` is true if the connection itself has closed, and false if only the recording has
    /// ended.
    pub(crate) fn end(&mut self, out: &mut EventSink<'_>, really: bool) {
        self.give_up_waiting(out);
        if let Some(layer) = &mut self.layer {
            layer.end(out);
        }
        if really {
            out.both(EventKind::Ended);
        }
    }

    /// Detects the connection's protocol from the bytes that are buffered, because no more will arrive.
    fn give_up_waiting(&mut self, out: &mut EventSink<'_>) {
        for direction in [Direction::ToServer, Direction::ToClient] {
            let (held, resync) = (&self.early[direction.index()], &self.resync[direction.index()]);
            if self.layer.is_some() || held.is_empty() && resync.is_none() {
                continue;
            }
            let found = match self.begins {
                Begins::Here if direction == Direction::ToServer => by_bytes(held, true),
                Begins::Here => Detection::None,
                Begins::Midway | Begins::Anywhere => by_content(held, direction, true),
            };
            let found = if let Detection::NotYet = found { Detection::None } else { found };
            self.apply(out, direction, found);
        }
    }
}

/// Result of detecting a connection's protocol (its route) from its first bytes.
enum Detection {
    NotYet,
    Route {
        label: &'static str,
        carries: &'static str,
        layer: Box<Layer>,
        /// The number of leading bytes that only select the protocol, and that are not passed to the protocol's decoder.
        skip: usize,
        guessed: bool,
    },
    None,
}

/// Detects the protocol from the first bytes of a connection, as a server does. `last` is true if no more bytes will arrive.
fn by_bytes(bytes: &[u8], last: bool) -> Detection {
    // A Consul server selects the protocol from the first byte if it can. This decoder can afford to wait for more bytes, so that it can
    // name a foreign protocol such as HTTP/1.
    if !last && ForeignProtocol::may_become(bytes) {
        return Detection::NotYet;
    }
    let posture = Posture { native_tls: true, http2_preface: true, ..Posture::default() };
    let Some(verdict) = by_first_bytes(bytes, posture) else {
        return if bytes.len() < DETECTION_BYTES { Detection::NotYet } else { Detection::None };
    };
    let row = bytes.first().and_then(|byte| row_of_byte(*byte));
    match (verdict, row) {
        (Verdict::Http2, _) => {
            chosen("http2", "HTTP/2 without a type byte: gRPC", Layer::Http2(Box::new(Http2::new())), 0)
        }
        (Verdict::NativeTls, _) if bytes.first() == Some(&0x16) => {
            chosen("tls", "a TLS handshake; the ALPN name in it chooses the route", Layer::Tls(Tls::new()), 0)
        }
        (Verdict::StartTls(_), Some(row)) => chosen(row.label, "a TLS handshake follows", Layer::Tls(Tls::new()), 1),
        (Verdict::Serve(route), Some(row)) => chosen(row.label, route.handler(), layer_of(route), 1),
        (Verdict::Refuse(_), Some(Row { then: Then::Retired, label, .. })) => {
            chosen(label, "a route that servers refuse", Layer::Opaque(Opaque::new(label)), 1)
        }
        _ => Detection::None,
    }
}

fn chosen(label: &'static str, carries: &'static str, layer: Layer, skip: usize) -> Detection {
    Detection::Route { label, carries, layer: Box::new(layer), skip, guessed: false }
}

fn layer_of(route: Route) -> Layer {
    match route {
        Route::RpcSingle | Route::RpcInsecure => Layer::Rpc(Box::default()),
        Route::RpcMulti => Layer::Yamux(Box::default()),
        Route::Raft => Layer::Raft(Raft::default()),
        Route::Snapshot => Layer::Snapshot(Snapshot::default()),
        Route::InternalGrpc | Route::ExternalGrpc | Route::RaftForwarding => Layer::Http2(Box::new(Http2::new())),
        Route::WanPacket => Layer::Opaque(Opaque::new("WAN gossip packets")),
        Route::WanStream => Layer::Opaque(Opaque::new("a WAN gossip stream")),
    }
}

/// Guesses the connection's protocol from the content, for a recording that lacks the beginning of the connection.
fn by_content(bytes: &[u8], direction: Direction, last: bool) -> Detection {
    let guess =
        |label, carries, layer| Detection::Route { label, carries, layer: Box::new(layer), skip: 0, guessed: true };
    if !last && bytes.len() < looks_like::BYTES && looks_like::may_become(bytes) {
        return Detection::NotYet;
    }
    if direction == Direction::ToServer && looks_like::has_type_byte(bytes) {
        return by_bytes(bytes, last);
    }
    if looks_like::rpc(bytes).is_some() {
        return guess("rpc", Route::RpcSingle.handler(), Layer::Rpc(Box::new(Rpc::guessed())));
    }
    if looks_like::raft(bytes, direction) {
        return guess("raft", Route::Raft.handler(), Layer::Raft(Raft::default()));
    }
    if looks_like::tls(bytes) {
        return guess("tls", "TLS", Layer::Tls(Tls::new()));
    }
    let (yamux, http2) = (looks_like::yamux(bytes), looks_like::http2(bytes));
    if (yamux || http2) && !last && bytes.len() < looks_like::FRAME_BYTES {
        return Detection::NotYet;
    }
    if (yamux || http2) && looks_like::is_misaligned(bytes) {
        return Detection::None;
    }
    if yamux {
        return guess("rpc_multi", Route::RpcMulti.handler(), Layer::Yamux(Box::new(Yamux::midway())));
    }
    if http2 {
        return guess("http2", "HTTP/2: gRPC", Layer::Http2(Box::new(Http2::midway())));
    }
    // If the first byte is yamux's type byte, the frame header after it needs one more byte.
    if !last && bytes.len() == looks_like::BYTES && bytes[0] == 4 { Detection::NotYet } else { Detection::None }
}

/// Recognises a msgpack map or array that is not part of any protocol.
fn bare_value(bytes: &[u8]) -> Detection {
    match bytes.first() {
        Some(0x80..=0x9f | 0xdc..=0xdf) => {
            let layer = Box::new(Layer::BareValues(BareValues::default()));
            Detection::Route { label: "values", carries: "msgpack values by themselves", layer, skip: 0, guessed: true }
        }
        _ => Detection::None,
    }
}

/// Describes bytes that match no protocol of the server port, for an error event.
fn describe_unknown(bytes: &[u8]) -> String {
    let what = match ForeignProtocol::classify(bytes) {
        Some(stray) => format!("no route begins so; this is {}", stray.what()),
        None => "no route begins so, and no message".to_owned(),
    };
    let first: Vec<String> = bytes.iter().take(12).map(|byte| format!("{byte:02x}")).collect();
    format!("{what}: {}", first.join(" "))
}
