//! Events of one index, encoded once for all subscribers.
use std::sync::OnceLock;

use bytes::Bytes;
use proconsul_convert::ConvertError;
use proconsul_stream::Batch;

use super::{
    Payload,
    event::Event,
    messages::{EVENTS_BYTES_MAX, Messages, is_one, unframed},
    wire,
};
use crate::Rights;

/// Event that has no protobuf form.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unencodable {
    /// The event is of a topic without a number.
    #[error("events of this topic stay within the server")]
    Internal,
    /// A record has a value that its message cannot hold.
    #[error(transparent)]
    Record(#[from] ConvertError),
}

/// Events of one subject that one index made, or a part of a snapshot. It has at least one event.
#[derive(Debug)]
pub struct EventBatch {
    index: u64,
    events: Box<[Event]>,
    /// The events in full. They are built only for a subscriber within the server.
    payloads: OnceLock<Box<[Payload]>>,
    /// True if each event is a separate message.
    is_apart: bool,
    encoded: OnceLock<Result<Messages, Unencodable>>,
}

impl EventBatch {
    /// Creates a batch. `None` without events.
    pub fn new(index: u64, events: Vec<Payload>) -> Option<Self> {
        Self::of(index, events.into_iter().map(Event::from).collect())
    }

    pub(super) fn of(index: u64, events: Vec<Event>) -> Option<Self> {
        let (events, payloads, encoded) = (events.into_boxed_slice(), OnceLock::new(), OnceLock::new());
        (!events.is_empty()).then_some(Self { index, events, payloads, is_apart: false, encoded })
    }

    /// Creates a part of a snapshot in which each event is a separate message. `None` without events.
    pub(super) fn apart(index: u64, events: Vec<Event>) -> Option<Self> {
        Some(Self { is_apart: true, ..Self::of(index, events)? })
    }

    /// The events, in the order in which they take effect.
    pub fn events(&self) -> &[Payload] {
        self.payloads.get_or_init(|| self.events.iter().map(|event| event.payload().into_owned()).collect())
    }

    /// True if subscribers receive all events in one message, and so take them together. A batch that cannot be encoded counts, too.
    pub(crate) fn is_one_message(&self) -> bool {
        // A single event is not encoded for this.
        self.events.len() == 1 || self.encoded().map_or(true, |messages| is_one(messages.framed()))
    }

    /// Returns the message for a subscriber that may read all events: a `subscribe.Event`, or a `proconsul.events.Event` for a private
    /// topic. A single event is not wrapped in a batch. All calls share the bytes, unless subscribers get
    /// several messages.
    ///
    /// # Errors
    /// An event has no protobuf form.
    pub fn message(&self) -> Result<Bytes, Unencodable> {
        Ok(self.message_for(&Rights::default())?.unwrap_or_default())
    }

    /// Returns the message with the events that a caller may read; `None` if there are none. Several events stay a batch when only one
    /// event is left, as in Consul.
    ///
    /// # Errors
    /// An event has no protobuf form.
    pub fn message_for(&self, rights: &Rights) -> Result<Option<Bytes>, Unencodable> {
        let Some(framed) = self.framed_for(rights)? else { return Ok(None) };
        if is_one(&framed) {
            return Ok(Some(unframed(&framed)));
        }
        let whole = Messages::batches(self.index, &self.encoded()?.of(&self.visible_to(rights)), usize::MAX);
        Ok(Some(unframed(whole.framed())))
    }

    /// Like [`message_for`](Self::message_for), with the prefix of a gRPC message. There are several messages, one behind the other, if
    /// one would be over [`EVENTS_BYTES_MAX`], and for a part of a snapshot whose events are sent one by one.
    ///
    /// # Errors
    /// An event has no protobuf form.
    pub(crate) fn framed_for(&self, rights: &Rights) -> Result<Option<Bytes>, Unencodable> {
        if rights.allows_all() || self.events.iter().all(|event| event.is_visible_to(rights)) {
            return self.encoded().map(|messages| Some(messages.framed().clone()));
        }
        let visible = self.visible_to(rights);
        if visible.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.arrange(&self.encoded()?.of(&visible)).framed().clone()))
    }

    /// Places of the events that a caller may read.
    fn visible_to(&self, rights: &Rights) -> Vec<usize> {
        (0..self.events.len()).filter(|at| rights.allows_all() || self.events[*at].is_visible_to(rights)).collect()
    }

    fn encoded(&self) -> Result<&Messages, Unencodable> {
        self.encoded.get_or_init(|| self.encode()).as_ref().map_err(Clone::clone)
    }

    fn encode(&self) -> Result<Messages, Unencodable> {
        let events = self.events.iter().map(|event| wire::encode(self.index, &event.payload()));
        Ok(self.arrange(&events.collect::<Result<Vec<_>, _>>()?))
    }

    /// Makes the messages of events of this batch.
    fn arrange(&self, events: &[impl AsRef<[u8]>]) -> Messages {
        if self.is_apart || self.events.len() == 1 {
            Messages::singles(events)
        } else {
            Messages::batches(self.index, events, EVENTS_BYTES_MAX)
        }
    }
}

impl Batch for EventBatch {
    fn index(&self) -> u64 {
        self.index
    }

    fn weight(&self) -> usize {
        size_of::<Self>() + self.events.iter().map(Event::weight).sum::<usize>()
    }
}
