//! Decides how long to keep a connection open if its client has selected one of Consul's protocols for which this server has no handler.
//!
//! Consul would accept such a connection and wait for a request. So this server also keeps it open, instead of closing it at once.
use std::time::Duration;

use crate::{Route, Then, routes::HTTP2_PREFACE};

/// The highest message type in the protocol of HashiCorp's Raft transport. The type is the first byte of each message.
const RAFT_TYPE_LAST: u8 = 4;

/// Length of a TLS record's header. A client that asks for TLS is not rejected until it has sent this many bytes.
const TLS_RECORD_HEADER_BYTES: usize = 5;

/// Maximum size of a WAN gossip packet, as in Consul.
pub(crate) const WAN_PACKET_BYTES_MAX: u32 = 4 * 1024 * 1024;
/// Idle timeout of a connection that carries WAN gossip packets, as in Consul.
pub(crate) const WAN_PACKET_IDLE_MAX: Duration = Duration::from_secs(120);

/// Idle timeout of a WAN gossip stream. It equals memberlist's timeout for WAN gossip.
pub(crate) const WAN_STREAM_IDLE_MAX: Duration = Duration::from_secs(30);

/// Tracks what a peer has sent on a route for which this server has no handler, to decide when to close the connection.
#[derive(Clone, Debug)]
pub struct Unserved {
    then: Then,
    seen: usize,
    packets: Packets,
}

/// The parser's position in a sequence of packets, each of which has a 4-byte big-endian length prefix.
#[derive(Clone, Debug, Default)]
struct Packets {
    /// The part of the length prefix that has been read. `digits` counts its bytes.
    length: u32,
    digits: u8,
    /// Bytes of the packet that are still to come.
    rest: u32,
}

impl Packets {
    /// Discards received bytes. Returns false if a length prefix exceeds [`WAN_PACKET_BYTES_MAX`].
    fn skip(&mut self, mut bytes: &[u8]) -> bool {
        while let Some((first, others)) = bytes.split_first() {
            if self.rest > 0 {
                let taken = bytes.len().min(self.rest as usize);
                self.rest -= u32::try_from(taken).unwrap_or(self.rest);
                bytes = &bytes[taken..];
                continue;
            }
            self.length = self.length << 8 | u32::from(*first);
            self.digits += 1;
            bytes = others;
            if self.digits == 4 {
                if self.length > WAN_PACKET_BYTES_MAX {
                    return false;
                }
                *self = Self { rest: self.length, ..Self::default() };
            }
        }
        true
    }
}

impl Unserved {
    /// Starts tracking a connection whose protocol has no handler on this server. `then` says what the client has asked for: a protocol or
    /// a TLS handshake.
    pub fn new(then: Then) -> Self {
        Self { then, seen: 0, packets: Packets::default() }
    }

    /// Discards bytes received for a protocol that has no handler on this server, and returns true if the connection should stay open.
    ///
    /// For Raft, internal gRPC and WAN gossip, Consul closes a connection whose first bytes are invalid for the protocol, and so does this.
    /// A valid peer stays connected, but gets no response. A peer that asks for TLS is closed once it has sent a record header. Any other
    /// peer is closed as soon as it sends data.
    pub fn receive(&mut self, bytes: &[u8]) -> bool {
        let first = self.seen == 0;
        let start = self.seen.min(HTTP2_PREFACE.len());
        self.seen = self.seen.saturating_add(bytes.len());
        match self.then {
            Then::Retired => false,
            Then::StartTls(_) => self.seen < TLS_RECORD_HEADER_BYTES,
            Then::Serve(Route::Raft) => !first || bytes.first().is_none_or(|kind| *kind <= RAFT_TYPE_LAST),
            Then::Serve(Route::InternalGrpc | Route::RaftForwarding) => {
                HTTP2_PREFACE[start..].iter().zip(bytes).all(|(expected, byte)| expected == byte)
            }
            Then::Serve(Route::WanPacket) => self.packets.skip(bytes),
            Then::Serve(Route::WanStream) => true,
            Then::Serve(_) => false,
        }
    }

    /// Returns the connection's idle timeout, or `None` if its route has no idle timeout.
    pub fn patience(&self) -> Option<Duration> {
        match self.then {
            Then::Serve(Route::WanPacket) => Some(WAN_PACKET_IDLE_MAX),
            Then::Serve(Route::WanStream) => Some(WAN_STREAM_IDLE_MAX),
            _ => None,
        }
    }

    /// Returns true if the peer has asked for a TLS handshake, in which case the handshake timeout applies to the connection.
    pub fn is_handshake(&self) -> bool {
        matches!(self.then, Then::StartTls(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TlsPolicy;

    fn kept(then: Then, pieces: &[&[u8]]) -> Vec<bool> {
        let mut connection = Unserved::new(then);
        pieces.iter().map(|piece| connection.receive(piece)).collect()
    }

    #[test]
    fn a_route_without_a_handler_keeps_who_begins_as_its_protocol_does() {
        let raft = Then::Serve(Route::Raft);
        assert_eq!(kept(raft, &[b"\x00", b"\xff"]), [true, true]);
        assert_eq!(kept(raft, &[b"\xff"]), [false]);
        let tls = Then::StartTls(TlsPolicy::Verify);
        assert_eq!(kept(tls, &[b"\0\0\0\0", b"\0"]), [true, false]);
        let grpc = Then::Serve(Route::InternalGrpc);
        assert_eq!(kept(grpc, &[&HTTP2_PREFACE[..10], &HTTP2_PREFACE[10..], b"any frame"]), [true, true, true]);
        assert_eq!(kept(grpc, &[b"\xde\xad"]), [false]);
        assert_eq!(kept(grpc, &[b"PRI", b"NT"]), [true, false]);
        assert_eq!(kept(Then::Serve(Route::Snapshot), &[b"\x84"]), [false]);
        let packet = Then::Serve(Route::WanPacket);
        assert_eq!(
            kept(packet, &[b"\0\0\0\x03\xff", b"\xff\xff\0\0", b"\0\0", b"\x7f\xff", b"\xff\xff"]),
            [true, true, true, true, false]
        );
        assert_eq!(kept(packet, &[b"\0\x40\0\0any"]), [true]);
        assert_eq!(kept(packet, &[b"\0\x40\0\x01"]), [false]);
        assert_eq!(kept(Then::Serve(Route::WanStream), &[b"any"]), [true]);
        assert_eq!(kept(Then::Retired, &[b""]), [false]);
    }
}
