//! Push/pull: two members exchange their whole state over a stream, when one joins and periodically afterwards. This is
//! anti-entropy, which repairs what gossip has missed.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use proconsul_msgpack::Decoder;

use super::{Memberlist, Transmit};
use crate::{
    delegate::Delegate,
    message::{Ack, ErrorText, Kind, Ping, PushNode, PushPullHeader, UserHeader, append, decode, encode},
    node::{State, check_names},
    shared_node::SharedNode,
    stream::{pack, unpack},
    table::MemberRecord,
    trouble::{Refusal, TcpProbe, beginning},
};

/// Identifies a stream that this member opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StreamId(u64);

/// Purpose of a stream that this member opened.
#[derive(Debug)]
pub(super) enum StreamPurpose {
    /// A push/pull exchange that joins the pool of the member at this address.
    Join(SocketAddr),
    /// A periodic push/pull exchange.
    Compare(SocketAddr),
    /// The TCP fallback of the probe with this sequence number.
    Probe(u32),
}

/// Answer to a message on a stream that another member opened.
#[derive(Debug, Default)]
pub struct StreamReply {
    /// Bytes to send before the stream is closed; empty: none.
    pub bytes: Vec<u8>,
}

impl<D: Delegate> Memberlist<D> {
    /// Joins the pool of the member at `to`. The result comes from [`stream_ended`](Self::stream_ended).
    pub fn join(&mut self, to: SocketAddr, name: Option<Arc<str>>, now: Instant) -> Option<StreamId> {
        let state = self.own_state(true);
        self.open_to(to, name, state, now + self.config.stream_timeout, StreamPurpose::Join(to))
    }

    /// Returns true if this outbound TCP stream was opened to join another member's gossip pool.
    pub(crate) fn is_join(&self, id: StreamId) -> bool {
        matches!(self.streams.get(&id), Some(StreamPurpose::Join(_)))
    }

    /// Starts a push/pull exchange with a random live member.
    pub(super) fn compare_states(&mut self, now: Instant) {
        let own = self.identity.name.as_bytes();
        let fits = |member: &MemberRecord| member.state == State::Alive && member.node.name_bytes() != own;
        let Some(node) = self.table.pick(1, &mut self.random, fits).pop() else { return };
        let state = self.own_state(false);
        self.open(&node, state, now + self.config.stream_timeout, StreamPurpose::Compare(node.socket()));
    }

    pub(super) fn open(&mut self, node: &SharedNode, message: Vec<u8>, deadline: Instant, purpose: StreamPurpose) {
        self.open_to(node.socket(), Some(node.name().into()), message, deadline, purpose);
    }

    fn open_to(
        &mut self,
        to: SocketAddr,
        name: Option<Arc<str>>,
        message: Vec<u8>,
        deadline: Instant,
        purpose: StreamPurpose,
    ) -> Option<StreamId> {
        let bytes = pack(message, self.sealing())?;
        self.next_stream += 1;
        let id = StreamId(self.next_stream);
        self.streams.insert(id, purpose);
        self.transmits.push_back(Transmit::Stream { id, to, name, bytes, deadline });
        Some(id)
    }

    /// Handles the response on an outbound stream, or the error that ended the stream. Call it for every
    /// [`Transmit::Stream`].
    ///
    /// # Errors
    /// The reason why a join failed.
    pub fn stream_ended(&mut self, id: StreamId, result: Result<Vec<u8>, String>, now: Instant) -> Result<(), String> {
        match self.streams.remove(&id) {
            None => Ok(()),
            Some(StreamPurpose::Probe(number)) => {
                let result = match result.and_then(|message| self.read_ack(message, number)) {
                    Ok(()) => TcpProbe::Answered,
                    Err(error) => TcpProbe::Failed(error),
                };
                self.tcp_probed(number, result);
                Ok(())
            }
            Some(StreamPurpose::Compare(from)) => self.merge_answer(result, from, false, now),
            Some(StreamPurpose::Join(to)) => self.merge_answer(result, to, true, now),
        }
    }

    fn read_ack(&self, message: Vec<u8>, number: u32) -> Result<(), String> {
        let message =
            unpack(message, &self.config.keyring, self.config.verify_incoming).map_err(|error| error.to_string())?;
        let ack = message.split_first().filter(|(kind, _)| **kind == Kind::Ack as u8);
        let ack = ack.and_then(|(_, body)| decode::<Ack<'_>>(body).ok());
        ack.filter(|ack| ack.seq_no == number).map(drop).ok_or_else(|| "it gave no response to the probe".to_owned())
    }

    fn merge_answer(
        &mut self,
        result: Result<Vec<u8>, String>,
        from: SocketAddr,
        join: bool,
        now: Instant,
    ) -> Result<(), String> {
        let message = unpack(result?, &self.config.keyring, self.config.verify_incoming);
        let merged = message.and_then(|message| match message.split_first() {
            Some((kind, body)) if *kind == Kind::PushPull as u8 => self.merge(from, body, Some(join), now),
            Some((kind, body)) if *kind == Kind::Error as u8 => {
                let text = decode::<ErrorText<'_>>(body).map_err(|_| Refusal::Malformed)?;
                Err(Refusal::Rule(format!("remote error: {}", beginning(&text.error))))
            }
            _ => Err(Refusal::Malformed),
        });
        merged.map_err(|refusal| {
            let text = refusal.to_string();
            self.troubles.note(from.ip(), None, refusal, now);
            text
        })
    }

    /// Handles the request on an inbound stream from `from`.
    pub fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> StreamReply {
        let answered = unpack(message, &self.config.keyring, self.config.verify_incoming)
            .and_then(|message| self.answer_stream(from, &message, now));
        let bytes = match answered {
            Ok(answer) => answer.and_then(|answer| pack(answer, self.sealing())),
            Err(refusal) => {
                let text = encode(Kind::Error, &ErrorText { error: wire_text(&refusal).into() });
                self.troubles.note(from.ip(), None, refusal, now);
                pack(text, self.sealing())
            }
        };
        StreamReply { bytes: bytes.unwrap_or_default() }
    }

    fn answer_stream(&mut self, from: SocketAddr, message: &[u8], now: Instant) -> Result<Option<Vec<u8>>, Refusal> {
        let (&kind, body) = message.split_first().ok_or(Refusal::Truncated)?;
        match Kind::of(kind) {
            Some(Kind::PushPull) => {
                let join = decode::<PushPullHeader>(body).map_err(|_| Refusal::Malformed)?.join;
                // Send this member's state even if the merge is refused. The peer runs its own checks on it, and so can
                // report the reason too.
                let state = self.own_state(join);
                if let Err(refusal) = self.merge(from, body, None, now) {
                    self.troubles.note(from.ip(), None, refusal, now);
                }
                Ok(Some(state))
            }
            Some(Kind::Ping) => {
                let ping: Ping<'_> = decode(body).map_err(|_| Refusal::Malformed)?;
                check_names([&ping.node])?;
                if !ping.node.is_empty() && !self.is_own(&ping.node) {
                    self.troubles.note(from.ip(), None, Refusal::Misdirected(ping.node.to_string()), now);
                    return Ok(None);
                }
                Ok(Some(encode(Kind::Ack, &Ack { seq_no: ping.seq_no, ..Ack::default() })))
            }
            Some(Kind::User) => {
                let mut decoder = Decoder::new(body);
                let UserHeader { user_msg_len } = decoder.decode().map_err(|_| Refusal::Malformed)?;
                let length = usize::try_from(user_msg_len).map_err(|_| Refusal::Malformed)?;
                let message = decoder.remaining().get(..length).ok_or(Refusal::Truncated)?;
                self.delegate.message(message, now);
                Ok(None)
            }
            _ => Err(Refusal::Malformed),
        }
    }

    /// Encodes a push/pull message with all members and the delegate's state.
    fn own_state(&mut self, join: bool) -> Vec<u8> {
        let user_state = self.delegate.local_state(join);
        let header = PushPullHeader { nodes: self.table.len() as i64, user_state_len: user_state.len() as i64, join };
        let mut message = encode(Kind::PushPull, &header);
        for member in self.table.iter() {
            let node = &member.node;
            let state = PushNode {
                name: node.name().into(),
                addr: node.address_bytes().into(),
                port: node.port(),
                meta: node.meta().into(),
                incarnation: member.incarnation,
                state: member.state as i64,
                vsn: node.version_bytes().into(),
            };
            append(&mut message, &state);
        }
        message.extend_from_slice(&user_state);
        message
    }
}

/// Returns the error text that is sent to a peer whose stream is refused, and that a Go member displays.
fn wire_text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Encrypted => "Remote state is encrypted and encryption is not configured".into(),
        Refusal::InClear => "Encryption is configured but remote state is not encrypted".into(),
        Refusal::OtherKey => "No installed keys could decrypt the message".into(),
        other => other.to_string(),
    }
}
