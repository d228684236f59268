//! Messages of hashicorp/raft's network transport, protocol version 3.
//!
//! A request is a type byte and one MessagePack value. Its reply is two values: an error text, empty on success, and the response.
//! Replies come in the order of their requests. The bytes of a snapshot follow its request.
//!
//! Source: hashicorp/raft 1.7.3.
mod decoder; // messages out of a byte stream
#[cfg(feature = "engine")]
pub(crate) mod extended; // keys that only proconsul reads
mod validate; // checks of a leader's requests

use bytes::Bytes;
use proconsul_msgpack::{EncodeError, Wire, encode_into};
use serde::Serialize;

pub use self::decoder::{Decoder, MESSAGE_BYTES_MAX, WireError};
pub use self::validate::COUNTER_MAX;
use crate::{Entry, Position};

/// Version of the protocol.
pub const PROTOCOL_VERSION: i64 = 3;

const APPEND_ENTRIES: u8 = 0;
const REQUEST_VOTE: u8 = 1;
const INSTALL_SNAPSHOT: u8 = 2;
const TIMEOUT_NOW: u8 = 3;
const REQUEST_PRE_VOTE: u8 = 4;

/// Sender of a message.
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct Header {
    /// [`PROTOCOL_VERSION`].
    pub protocol_version: i64,
    /// The sender's id.
    #[wire("ID")]
    pub id: String,
    /// The sender's address.
    pub addr: String,
}

/// Request of another server.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Answered by an [`AppendEntriesResponse`].
    AppendEntries(AppendEntriesRequest),
    /// Answered by a [`VoteResponse`].
    Vote(VoteRequest),
    /// Answered by an [`InstallSnapshotResponse`].
    InstallSnapshot(InstallSnapshotRequest),
    /// Asks for an election at once. Answered by a [`Header`].
    TimeoutNow(Header),
    /// Asks whether a vote would be granted, and changes nothing. Answered by a [`VoteResponse`].
    PreVote(VoteRequest),
}

/// Entries for a follower's log.
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct AppendEntriesRequest {
    /// The id and address of the leader that sends this request.
    #[wire(embed)]
    pub header: Header,
    /// The leader's term.
    pub term: u64,
    /// The leader's address, repeated outside the header for older versions of hashicorp/raft.
    pub leader: String,
    /// Index of the log entry that precedes this request's entries.
    pub prev_log_entry: u64,
    /// Term of the log entry that precedes this request's entries.
    pub prev_log_term: u64,
    /// The entries.
    #[wire(nil_when_empty)]
    pub entries: Vec<Entry>,
    /// Index up to which entries are committed, or 0 if the request does not say.
    pub leader_commit_index: u64,
}

/// Answer to an [`AppendEntriesRequest`].
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct AppendEntriesResponse {
    /// The id and address of the follower that sends this response.
    #[wire(embed)]
    pub header: Header,
    /// The follower's current term.
    pub term: u64,
    /// Index of the follower's last log entry.
    pub last_log: u64,
    /// True if the follower has accepted the request, and the request's entries are on its disk.
    pub success: bool,
    /// True if the request failed only because the follower lacks the previous entry, so the leader may retry without backoff.
    pub no_retry_backoff: bool,
}

/// Request for a vote or a pre-vote.
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct VoteRequest {
    /// The id and address of the candidate that sends this request.
    #[wire(embed)]
    pub header: Header,
    /// The term that the candidate wants to lead.
    pub term: u64,
    /// The candidate's address, repeated outside the header for older versions of hashicorp/raft.
    pub candidate: String,
    /// Index of the candidate's last log entry.
    pub last_log_index: u64,
    /// Term of the candidate's last log entry.
    pub last_log_term: u64,
    /// The leader asked for this election, so voters grant their vote even if they have heard from the leader recently.
    pub leadership_transfer: bool,
}

/// Answer to a [`VoteRequest`].
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct VoteResponse {
    /// The id and address of the voter that sends this response.
    #[wire(embed)]
    pub header: Header,
    /// The voter's current term. The response to a pre-vote may repeat the candidate's proposed term instead.
    pub term: u64,
    /// The vote is granted.
    pub granted: bool,
}

/// Announcement of a snapshot, whose bytes follow.
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct InstallSnapshotRequest {
    /// The id and address of the leader that sends this request.
    #[wire(embed)]
    pub header: Header,
    /// Version of the snapshot's metadata: 1.
    pub snapshot_version: i64,
    /// The leader's term.
    pub term: u64,
    /// The leader's address, repeated outside the header for older versions of hashicorp/raft.
    pub leader: String,
    /// Index of the last entry in the snapshot.
    pub last_log_index: u64,
    /// Term of the last entry in the snapshot.
    pub last_log_term: u64,
    /// The list of servers in the legacy format of snapshot version 0. This crate does not read it.
    #[wire(nil_when_empty)]
    pub peers: Bytes,
    /// The encoded [`Configuration`](crate::Configuration) as of the snapshot's last entry.
    pub configuration: Bytes,
    /// Index of the log entry that introduced the snapshot's configuration.
    pub configuration_index: u64,
    /// The size of the snapshot in bytes.
    pub size: i64,
}

/// Answer to an [`InstallSnapshotRequest`].
#[derive(Clone, Debug, Default, PartialEq, Wire)]
pub struct InstallSnapshotResponse {
    /// The id and address of the follower that sends this response.
    #[wire(embed)]
    pub header: Header,
    /// The follower's current term.
    pub term: u64,
    /// The follower has installed the snapshot, or already had all its entries.
    pub success: bool,
}

impl Header {
    /// Creates the header of a server.
    pub fn new(id: impl Into<String>, address: impl Into<String>) -> Self {
        Self { protocol_version: PROTOCOL_VERSION, id: id.into(), addr: address.into() }
    }
}

impl Request {
    /// Sender of the request.
    pub fn header(&self) -> &Header {
        match self {
            Self::AppendEntries(request) => &request.header,
            Self::Vote(request) | Self::PreVote(request) => &request.header,
            Self::InstallSnapshot(request) => &request.header,
            Self::TimeoutNow(header) => header,
        }
    }

    /// Appends the type byte and the value to `to`.
    ///
    /// # Errors
    /// An entry is longer than MessagePack can express.
    pub fn encode(&self, to: &mut Vec<u8>) -> Result<(), EncodeError> {
        fn typed(to: &mut Vec<u8>, kind: u8, value: &impl Serialize) -> Result<(), EncodeError> {
            to.push(kind);
            encode_into(to, value)
        }
        match self {
            Self::AppendEntries(request) => typed(to, APPEND_ENTRIES, request),
            Self::Vote(request) => typed(to, REQUEST_VOTE, request),
            Self::InstallSnapshot(request) => typed(to, INSTALL_SNAPSHOT, request),
            Self::TimeoutNow(header) => typed(to, TIMEOUT_NOW, header),
            Self::PreVote(request) => typed(to, REQUEST_PRE_VOTE, request),
        }
    }
}

/// Appends a reply to `to`. `error` is empty on success.
///
/// # Errors
/// A string is longer than MessagePack can express.
pub fn encode_reply(to: &mut Vec<u8>, error: &str, response: &impl Serialize) -> Result<(), EncodeError> {
    encode_into(to, error)?;
    encode_into(to, response)
}

impl AppendEntriesRequest {
    /// Returns the position of the log entry that precedes this request's entries.
    pub fn previous(&self) -> Position {
        Position { term: self.prev_log_term, index: self.prev_log_entry }
    }

    /// Position up to which the follower's log matches the leader's if it accepts this request.
    pub fn covered(&self) -> Position {
        self.entries.last().map_or(self.previous(), Entry::position)
    }

    /// True if the request is a heartbeat, which has neither entries nor a previous entry. Followers answer it without
    /// waiting for their disk.
    pub fn is_heartbeat(&self) -> bool {
        self.prev_log_entry == 0 && self.entries.is_empty()
    }
}

impl VoteRequest {
    /// Position of the candidate's last entry.
    pub fn last(&self) -> Position {
        Position { term: self.last_log_term, index: self.last_log_index }
    }
}

impl InstallSnapshotRequest {
    /// Position of the last entry in the snapshot.
    pub fn last(&self) -> Position {
        Position { term: self.last_log_term, index: self.last_log_index }
    }
}
