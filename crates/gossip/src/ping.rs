//! Requests that a diagnostic tool sends from outside the pool: a ping, and a request for the member list. Neither
//! changes anything in the pool.
//!
//! Source: memberlist 0.5.0.
use std::time::Instant;

use bytes::Bytes;
use proconsul_members::internal::VersionBytes;
use proconsul_msgpack::Decoder;

use crate::{
    Keyring, Member, Node, Refusal, SealVersion, State, Status, Versions,
    message::{Ack, ErrorText, Kind, Ping, PushNode, PushPullHeader, decode, encode, read_address},
    packet::{self, PACKET_EXPANDED_BYTES_MAX, expand, split_compound, unreadable},
    stream,
};

/// The maximum number of members that are read from a member list response. The rest is ignored.
pub const PROBED_MEMBERS_MAX: usize = 1024;

/// Sequence number of the ping, which its ack repeats.
const NUMBER: u32 = 1;

/// Builds memberlist (gossip) requests for diagnostics, and reads the responses. It can ping an agent or ask for its member list, without
/// joining the gossip pool.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    source: String,
    keyring: Keyring,
}

/// Answer to a [`Probe`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// The member answers the ping.
    Ack,
    /// Members of the pool, [`PROBED_MEMBERS_MAX`] at most.
    Members(Vec<Member>),
    /// The probed agent encrypts its gossip, but this probe was given no encryption key.
    Encrypted,
    /// The pool is encrypted with another key.
    OtherKey,
    /// The probed agent gossips in plaintext, and so has rejected this probe's encrypted request.
    InClear,
    /// The member has refused the request with this error message.
    Error(String),
    /// The bytes are not a response to this probe.
    Foreign,
}

impl Probe {
    /// Makes a probe that encrypts with the first key, if there is one. `source` is the name by which the member knows the sender, or
    /// empty. Servers whose gossip goes through mesh gateways answer packets only if it is `NAME.DATACENTER`, with their own datacenter.
    pub fn new(source: impl Into<String>, keyring: Keyring) -> Self {
        Self { source: source.into(), keyring }
    }

    /// Ping to send over UDP; empty if the operating system gives no random bytes for the encryption.
    pub fn packet(&self) -> Vec<u8> {
        packet::pack(self.ping(), false, self.sealing()).unwrap_or_default()
    }

    /// Ping to send over TCP. Like [`packet`](Self::packet), it is empty if encryption fails.
    pub fn stream(&self) -> Vec<u8> {
        stream::pack(self.ping(), self.sealing()).unwrap_or_default()
    }

    /// Request for the list of members, to send over TCP. Like [`packet`](Self::packet), it is empty if encryption
    /// fails.
    pub fn members_request(&self) -> Vec<u8> {
        // A push/pull message with an empty state: the member responds with its own, and has nothing to merge.
        stream::pack(encode(Kind::PushPull, &PushPullHeader::default()), self.sealing()).unwrap_or_default()
    }

    fn ping(&self) -> Vec<u8> {
        encode(Kind::Ping, &Ping { seq_no: NUMBER, source_node: (&*self.source).into(), ..Ping::default() })
    }

    fn sealing(&self) -> Option<(&Keyring, SealVersion)> {
        (!self.keyring.is_empty()).then_some((&self.keyring, SealVersion::Plain))
    }

    /// Interprets a UDP packet that was received in response to the ping from [`packet`](Self::packet).
    pub fn read_packet(&self, packet: &[u8]) -> Reply {
        // A pool in transition to encryption may answer in clear.
        let Ok(message) = packet::unpack(packet, &self.keyring, false) else { return Reply::Foreign };
        if acks_in(&message).is_some_and(|numbers| numbers.contains(&NUMBER)) {
            return Reply::Ack;
        }
        match message.first().map(|first| unreadable(*first, message.len())) {
            Some(Refusal::Encrypted) if self.keyring.is_empty() => Reply::Encrypted,
            Some(Refusal::Encrypted) => Reply::OtherKey,
            _ => Reply::Foreign,
        }
    }

    /// Reads the message of a stream, as an [`Assembler`](crate::Assembler) collects it.
    pub fn read_stream(&self, message: Vec<u8>, now: Instant) -> Reply {
        let message = match stream::unpack(message, &self.keyring, false) {
            Ok(message) => message,
            Err(Refusal::Encrypted) => return Reply::Encrypted,
            Err(Refusal::OtherKey) => return Reply::OtherKey,
            Err(_) => return Reply::Foreign,
        };
        let Some((&kind, body)) = message.split_first() else { return Reply::Foreign };
        let reply = match Kind::of(kind) {
            Some(Kind::Ack) => decode(body).ok().filter(|ack: &Ack<'_>| ack.seq_no == NUMBER).map(|_| Reply::Ack),
            Some(Kind::PushPull) => members(body, now).map(Reply::Members),
            Some(Kind::Error) => decode(body).ok().map(|ErrorText { error }| refused(&error)),
            _ => None,
        };
        reply.unwrap_or(Reply::Foreign)
    }
}

/// Interprets the error text with which a member has refused a stream.
fn refused(error: &str) -> Reply {
    match error {
        "Encryption is configured but remote state is not encrypted" => Reply::Encrypted,
        "Remote state is encrypted and encryption is not configured" => Reply::InClear,
        "No installed keys could decrypt the message" => Reply::OtherKey,
        other => Reply::Error(other.to_owned()),
    }
}

/// Returns the sequence numbers of the acks in a packet. Members piggyback gossip on an ack and compress the whole
/// packet, so the ack may be nested.
fn acks_in(message: &[u8]) -> Option<Vec<u32>> {
    let expanded;
    let message = match message.split_first()? {
        (kind, body) if *kind == Kind::Compressed as u8 => {
            expanded = expand(body, PACKET_EXPANDED_BYTES_MAX).ok()?;
            &expanded
        }
        _ => message,
    };
    let parts = match message.split_first()? {
        (kind, body) if *kind == Kind::Compound as u8 => split_compound(body).ok()?.0,
        _ => vec![message],
    };
    let acks = parts.into_iter().filter_map(|part| part.strip_prefix(&[Kind::Ack as u8]));
    Some(acks.filter_map(|body| decode::<Ack<'_>>(body).ok()).map(|ack| ack.seq_no).collect())
}

/// Reads the members from the body of a push/pull message.
fn members(body: &[u8], now: Instant) -> Option<Vec<Member>> {
    let mut decoder = Decoder::new(body);
    let header: PushPullHeader = decoder.decode().ok()?;
    let count = usize::try_from(header.nodes).ok()?.min(PROBED_MEMBERS_MAX);
    let mut members = Vec::new();
    for _ in 0..count {
        let node: PushNode<'_> = decoder.decode().ok()?;
        members.extend(member(&node, now));
    }
    Some(members)
}

fn member(node: &PushNode<'_>, now: Instant) -> Option<Member> {
    let status = match State::of(node.state)? {
        State::Alive | State::Suspect => Status::Alive,
        State::Dead => Status::Failed,
        State::Left => Status::Left,
    };
    let node = Node {
        name: (&*node.name).into(),
        address: read_address(&node.addr)?,
        port: node.port,
        meta: Bytes::copy_from_slice(&node.meta),
        versions: Versions::read(&node.vsn).unwrap_or_default(),
    };
    Some(crate::serf::member_of(&node, status, now))
}

#[cfg(test)]
mod tests;
