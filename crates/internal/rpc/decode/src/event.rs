//! Defines the events that decoding recorded traffic produces, such as opened connections, frames, calls and replies.

use std::{borrow::Cow, net::SocketAddr, time::Duration};

use bytes::Bytes;
use proconsul_types::{GrpcRow, MethodRow};
use proconsul_yamux::internal::Header;

/// Number of a connection within a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnId(pub u64);

/// Direction of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Direction {
    /// From the client, which opened the connection.
    ToServer,
    /// From the server, which accepted the connection, to the client.
    ToClient,
}

impl Direction {
    /// Index in a pair: 0 to the server, 1 to the client.
    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}

/// Event with its connection, stream and time.
#[derive(Clone, Debug)]
pub struct Event {
    /// The connection on which the event occurred.
    pub conn: ConnId,
    /// The ID of its yamux or HTTP/2 stream. It is `None` for an event about the whole connection, and in protocols
    /// without streams.
    pub stream: Option<u32>,
    /// The time since the start of the recording.
    pub at: Duration,
    /// The direction of the bytes, or `None` if the event concerns both directions.
    pub direction: Option<Direction>,
    /// The event itself.
    pub what: EventKind,
}

/// Kind of event, with its facts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// A connection begins.
    Opened {
        /// Client and server, if the recording has their addresses.
        between: Option<(SocketAddr, SocketAddr)>,
        /// True if the recording lacks the beginning of the connection.
        midway: bool,
    },
    /// The connection's route, which is the protocol that its first bytes select, has been detected.
    Route {
        /// A short name of the detected protocol, such as `rpc`, `raft` or `http2`. It is `tls` if the connection begins with a handshake.
        label: &'static str,
        /// A short description of the protocol that the connection carries.
        carries: &'static str,
        /// True if the protocol was guessed from the content, because the recording lacks the connection's first bytes, which select it.
        guessed: bool,
    },
    /// One direction has ended if the event has a direction. Otherwise the whole connection has.
    Ended,
    /// A yamux frame. The bytes of a data frame follow as events of its stream.
    Frame(Header),
    /// A net/rpc request.
    Call(Message),
    /// A net/rpc reply.
    Reply {
        /// The reply; its body is empty if there is an error.
        message: Message,
        /// The error text, if the call has failed.
        error: Option<String>,
        /// Time since its request was complete; `None` if the request is not in the recording.
        took: Option<Duration>,
    },
    /// A request that still had no reply when its stream or the recording ended.
    Unanswered {
        /// The method.
        method: String,
        /// The sequence number of the unanswered request.
        seq: u64,
        /// Time since the request.
        waited: Duration,
    },
    /// A msgpack value that is not part of any protocol.
    Value(Body),
    /// A raft message: a request, or a reply to one.
    Raft {
        /// The call that it belongs to.
        call: RaftCall,
        /// The encoded Raft request or reply.
        body: Body,
        /// `None` for a request; for a reply, its error, and the time since its request.
        reply: Option<(Option<String>, Option<Duration>)>,
    },
    /// An entry of the Raft log, which belongs to the preceding `AppendEntries` event.
    RaftEntry {
        /// Index in the log.
        index: u64,
        /// The Raft term in which the log entry was created.
        term: u64,
        /// Raft's own type: `command`, `noop`, `barrier`, `configuration`.
        kind: Cow<'static, str>,
        /// For a command, Consul's name for the message type in its first byte.
        name: Option<Cow<'static, str>>,
        /// The content, without the type byte.
        body: Body,
    },
    /// Request or reply of a snapshot connection.
    Snapshot {
        /// True for the reply, and false for the request.
        reply: bool,
        /// The encoded snapshot request or reply, without the archive that may follow it.
        body: Body,
        /// Time since the request, for a reply.
        took: Option<Duration>,
    },
    /// The end of a snapshot's archive. An archive is a plain stream of bytes, so it has only this one event.
    Archive {
        /// Protocol that it is part of: `snapshot` or `raft snapshot`.
        of: &'static str,
        /// Number of bytes.
        bytes: u64,
        /// The format, as recognised from the first bytes. It is empty if that is unknown.
        form: &'static str,
    },
    /// An HTTP/2 frame.
    Http2 {
        /// The HTTP/2 frame type, such as `DATA` or `HEADERS`.
        kind: Http2Kind,
        /// The flags in the frame's header.
        flags: u8,
        /// The length of the HTTP/2 frame's payload in bytes.
        length: u32,
    },
    /// A gRPC call begins.
    GrpcCall {
        /// The path: `/package.Service/Method`.
        path: String,
        /// The method's entry in the table of known gRPC methods, if it has one.
        row: Option<&'static GrpcRow>,
        /// The call's metadata without the headers that every call has. Names are in lower case, and secret values are
        /// hidden.
        metadata: Vec<(String, String)>,
    },
    /// A message of a gRPC call.
    GrpcMessage {
        /// The path of the call; `None` if its beginning is not in the recording.
        path: Option<String>,
        /// Number of earlier messages in this direction of the call.
        number: u64,
        /// The message.
        body: Body,
        /// Time since the call began, for a message from the server.
        took: Option<Duration>,
    },
    /// A gRPC call ends.
    GrpcEnd(GrpcEnd),
    /// A TLS record.
    Tls(TlsRecord),
    /// Bytes of a protocol that is not decoded.
    Opaque {
        /// The name of the protocol that is not decoded, such as `WAN gossip packets`.
        of: &'static str,
        /// Number of bytes.
        bytes: u64,
    },
    /// Bytes that are missing in the recording.
    Lost {
        /// The number of bytes that are missing in the recording.
        bytes: u64,
    },
    /// The rest of a message whose beginning is missing in the recording.
    Tail {
        /// The number of bytes that were skipped to reach the next complete message.
        bytes: u64,
    },
    /// Bytes that are invalid, or a connection or stream beyond the decoder's limits. The affected bytes are not decoded further.
    Trouble {
        /// A description of what is wrong with the bytes.
        why: String,
        /// Offset in this direction of the stream or connection, from 0.
        offset: u64,
    },
}

/// A net/rpc request or reply.
#[derive(Clone, Debug)]
pub struct Message {
    /// The method's name, as the peer wrote it.
    pub method: String,
    /// The method's entry in the table of known net/rpc methods, if it has one.
    pub row: Option<&'static MethodRow>,
    /// Sequence number, chosen by the client.
    pub seq: u64,
    /// The caller's timeout, if the request has one.
    pub timeout: Option<Duration>,
    /// The argument or the reply.
    pub body: Body,
}

/// The encoded body of a message, with its encoding and, if known, its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body {
    /// Consul's name of the type, or the full name of a protobuf message; empty if unknown.
    pub type_name: &'static str,
    /// The format of `bytes`, such as msgpack or protobuf.
    pub encoding: Encoding,
    /// The message body, still encoded.
    pub bytes: Bytes,
}

impl Body {
    /// No content.
    pub const NONE: Self = Self { type_name: "", encoding: Encoding::Nothing, bytes: Bytes::new() };

    pub(crate) fn msgpack(type_name: &'static str, bytes: Bytes) -> Self {
        Self { type_name, encoding: Encoding::Msgpack, bytes }
    }

    pub(crate) fn protobuf(type_name: &'static str, bytes: Bytes) -> Self {
        Self { type_name, encoding: Encoding::Protobuf, bytes }
    }

    pub(crate) fn opaque(bytes: Bytes) -> Self {
        let encoding = if bytes.is_empty() { Encoding::Nothing } else { Encoding::Opaque };
        Self { type_name: "", encoding, bytes }
    }
}

/// The serialization format of a recorded message body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Encoding {
    /// There is no content.
    Nothing,
    /// One msgpack value.
    Msgpack,
    /// One protobuf message.
    Protobuf,
    /// A protobuf message, compressed as the call's metadata says.
    Compressed,
    /// The encoding is unknown.
    Opaque,
}

/// Call of raft's network transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RaftCall {
    /// Replicates log entries. Without entries, it is a heartbeat.
    AppendEntries,
    /// A candidate asks for a vote.
    RequestVote,
    /// A snapshot follows.
    InstallSnapshot,
    /// The receiver is to start an election at once.
    TimeoutNow,
    /// A node asks whether it would get a vote, before it becomes a candidate.
    RequestPreVote,
}

impl RaftCall {
    /// Returns the call that a request's type byte selects.
    pub const fn of(byte: u8) -> Option<Self> {
        Some(match byte {
            0 => Self::AppendEntries,
            1 => Self::RequestVote,
            2 => Self::InstallSnapshot,
            3 => Self::TimeoutNow,
            4 => Self::RequestPreVote,
            _ => return None,
        })
    }

    /// Returns the name of the Raft RPC, such as `AppendEntries`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AppendEntries => "AppendEntries",
            Self::RequestVote => "RequestVote",
            Self::InstallSnapshot => "InstallSnapshot",
            Self::TimeoutNow => "TimeoutNow",
            Self::RequestPreVote => "RequestPreVote",
        }
    }
}

/// The type of an HTTP/2 frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Http2Kind(pub u8);

impl Http2Kind {
    /// Its name in RFC 9113, or `unknown`.
    pub const fn name(self) -> &'static str {
        match self.0 {
            0 => "DATA",
            1 => "HEADERS",
            2 => "PRIORITY",
            3 => "RST_STREAM",
            4 => "SETTINGS",
            5 => "PUSH_PROMISE",
            6 => "PING",
            7 => "GOAWAY",
            8 => "WINDOW_UPDATE",
            9 => "CONTINUATION",
            _ => "unknown",
        }
    }
}

/// End of a gRPC call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrpcEnd {
    /// The path; `None` if the call's beginning is not in the recording.
    pub path: Option<String>,
    /// Its outcome.
    pub whose: GrpcOutcome,
    /// Time since it began.
    pub took: Option<Duration>,
}

/// Outcome of a gRPC call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrpcOutcome {
    /// Status from the server: code and message.
    Status(u32, String),
    /// A reset of the stream, with HTTP/2's error code.
    Reset(u32),
    /// The connection or the recording ended before the call did.
    Cut,
}

/// A TLS record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsRecord {
    /// Its type: `handshake`, `application data`, `alert` or `change cipher spec`.
    pub kind: &'static str,
    /// A description of its unencrypted part: the types of handshake messages, the names offered, and the parameters
    /// chosen.
    pub says: String,
    /// Length of its content.
    pub length: u16,
}
