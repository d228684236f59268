//! Messages of memberlist: a type byte, then a structure in MessagePack.
//!
//! Source: memberlist 0.5.0.
use std::{
    borrow::Cow,
    net::{IpAddr, SocketAddr},
};

use proconsul_msgpack::{DecodeError, Decoder, Wire, encode_into, internal::decoding_leniently};
use serde::Serialize;

/// Type byte of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Ping = 0,
    IndirectPing = 1,
    Ack = 2,
    Suspect = 3,
    Alive = 4,
    Dead = 5,
    PushPull = 6,
    Compound = 7,
    User = 8,
    Compressed = 9,
    Encrypted = 10,
    Nack = 11,
    Checksummed = 12,
    Error = 13,
    /// The first byte of a label header, which memberlist can prepend to keep pools apart. Consul's pools use no label.
    Labelled = 244,
}

impl Kind {
    pub(crate) const fn of(byte: u8) -> Option<Self> {
        Some(match byte {
            0 => Self::Ping,
            1 => Self::IndirectPing,
            2 => Self::Ack,
            3 => Self::Suspect,
            4 => Self::Alive,
            5 => Self::Dead,
            6 => Self::PushPull,
            7 => Self::Compound,
            8 => Self::User,
            9 => Self::Compressed,
            10 => Self::Encrypted,
            11 => Self::Nack,
            12 => Self::Checksummed,
            13 => Self::Error,
            244 => Self::Labelled,
            _ => return None,
        })
    }
}

/// A direct probe. The ack is sent to the source address.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Ping<'a> {
    pub(crate) seq_no: u32,
    /// Name of the target. A member with another name does not respond.
    pub(crate) node: Cow<'a, str>,
    #[wire(omit_empty)]
    pub(crate) source_addr: Cow<'a, [u8]>,
    #[wire(omit_empty)]
    pub(crate) source_port: u16,
    #[wire(omit_empty)]
    pub(crate) source_node: Cow<'a, str>,
}

/// Request to probe another member.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct IndirectPing<'a> {
    pub(crate) seq_no: u32,
    pub(crate) target: Cow<'a, [u8]>,
    pub(crate) port: u16,
    pub(crate) node: Cow<'a, str>,
    /// The sender wants a [`Nack`] if the target does not answer in time.
    pub(crate) nack: bool,
    #[wire(omit_empty)]
    pub(crate) source_addr: Cow<'a, [u8]>,
    #[wire(omit_empty)]
    pub(crate) source_port: u16,
    #[wire(omit_empty)]
    pub(crate) source_node: Cow<'a, str>,
}

/// Answer to a probe.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Ack<'a> {
    pub(crate) seq_no: u32,
    #[wire(nil_when_empty)]
    pub(crate) payload: Cow<'a, [u8]>,
}

/// Answer to an indirect probe whose target did not answer in time.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Nack {
    pub(crate) seq_no: u32,
}

/// An error message that a member sends on a stream before it closes the stream.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct ErrorText<'a> {
    pub(crate) error: Cow<'a, str>,
}

/// The member `from` suspects that the member `node` has failed.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Suspect<'a> {
    pub(crate) incarnation: u32,
    pub(crate) node: Cow<'a, str>,
    pub(crate) from: Cow<'a, str>,
}

/// A member has failed. If it says so itself, it has left.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Dead<'a> {
    pub(crate) incarnation: u32,
    pub(crate) node: Cow<'a, str>,
    pub(crate) from: Cow<'a, str>,
}

/// A member is alive, at this address and with this metadata.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Alive<'a> {
    pub(crate) incarnation: u32,
    pub(crate) node: Cow<'a, str>,
    pub(crate) addr: Cow<'a, [u8]>,
    pub(crate) port: u16,
    #[wire(nil_when_empty)]
    pub(crate) meta: Cow<'a, [u8]>,
    /// Versions, see [`Versions`](crate::Versions).
    #[wire(nil_when_empty)]
    pub(crate) vsn: Cow<'a, [u8]>,
}

/// Header of a push/pull message; `nodes` [`PushNode`]s and `user_state_len` bytes follow.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct PushPullHeader {
    pub(crate) nodes: i64,
    pub(crate) user_state_len: i64,
    /// True if the exchange is part of a join, and false if it is a periodic one.
    pub(crate) join: bool,
}

/// State of one member in a push/pull message.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct PushNode<'a> {
    pub(crate) name: Cow<'a, str>,
    pub(crate) addr: Cow<'a, [u8]>,
    pub(crate) port: u16,
    #[wire(nil_when_empty)]
    pub(crate) meta: Cow<'a, [u8]>,
    pub(crate) incarnation: u32,
    /// Whether the member is alive (0), suspected (1), dead (2) or has left (3). See [`State`](crate::State).
    pub(crate) state: i64,
    #[wire(nil_when_empty)]
    pub(crate) vsn: Cow<'a, [u8]>,
}

/// Header of a user message in a stream; `user_msg_len` bytes follow.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct UserHeader {
    pub(crate) user_msg_len: i64,
}

/// A compressed message.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Compressed<'a> {
    /// The compression algorithm. The only defined value is 0, which is LZW.
    pub(crate) algo: u8,
    pub(crate) buf: Cow<'a, [u8]>,
}

/// Encodes a message with its type byte.
pub(crate) fn encode(kind: Kind, message: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.push(kind as u8);
    append(&mut bytes, message);
    bytes
}

/// Appends a message without a type byte.
pub(crate) fn append(bytes: &mut Vec<u8>, message: &impl Serialize) {
    let appended = encode_into(bytes, message);
    debug_assert!(appended.is_ok(), "only lengths above 4 GiB have no encoding");
}

/// Decodes the value that follows a type byte. Trailing bytes are ignored, as in Go.
pub(crate) fn decode<'a, T: serde::Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    decoding_leniently(|| Decoder::new(bytes).decode())
}

/// Bytes of an address, as Go has them: 4 or 16.
pub(crate) fn address_bytes(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// Reads an address. An IPv4-mapped IPv6 address is not converted to IPv4, because members compare these bytes.
pub(crate) fn read_address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

/// Returns the reply address in a request, if it has one.
pub(crate) fn source(address: &[u8], port: u16) -> Option<SocketAddr> {
    read_address(address).filter(|_| port > 0).map(|address| SocketAddr::new(address.to_canonical(), port))
}
