//! Encoded events as gRPC messages.
use std::ops::Range;

use bytes::Bytes;
use proconsul_types::internal::GRPC_PREFIX_BYTES;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

/// Largest message with several events, in bytes: the limit of a gRPC client that sets none. Consul's agents accept 8 MiB. A message
/// with a single event may be larger, as events are not divided.
pub const EVENTS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Number of the field `Index` of an event.
const INDEX_FIELD: u32 = 1;
/// Number of the field `EventBatch` of an event.
const BATCH_FIELD: u32 = 4;
/// Number of the field `Events` of a batch.
const EVENTS_FIELD: u32 = 1;
/// Most bytes of a message with several events beside the events: two keys, an index and a length.
const WRAPPER_BYTES_MAX: usize = 2 * (1 + 10);

/// Events in messages, each with its gRPC prefix, one behind the other.
#[derive(Debug)]
pub(super) struct Messages {
    framed: Bytes,
    /// Position of each event.
    events: Box<[Range<usize>]>,
}

impl Messages {
    /// Makes a message of each event.
    pub(super) fn singles(events: &[impl AsRef<[u8]>]) -> Self {
        let mut framed = Vec::with_capacity(events.iter().map(|event| GRPC_PREFIX_BYTES + event.as_ref().len()).sum());
        let mut places = Vec::with_capacity(events.len());
        for event in events.iter().map(AsRef::as_ref) {
            framed.extend_from_slice(&prefix(event.len()));
            places.push(framed.len()..framed.len() + event.len());
            framed.extend_from_slice(event);
        }
        Self { framed: framed.into(), events: places.into() }
    }

    /// Makes events that hold batches of these events: one, unless it would be larger than `bytes_max`.
    pub(super) fn batches(index: u64, events: &[impl AsRef<[u8]>], bytes_max: usize) -> Self {
        let mut framed = Vec::new();
        let mut places = Vec::with_capacity(events.len());
        let mut rest = events;
        while !rest.is_empty() {
            let (count, batch_length) = fitting(rest, bytes_max);
            let (part, behind) = rest.split_at(count);
            rest = behind;
            let length = 2 + encoded_len_varint(index) + encoded_len_varint(batch_length as u64) + batch_length;
            framed.reserve(GRPC_PREFIX_BYTES + length);
            framed.extend_from_slice(&prefix(length));
            encode_key(INDEX_FIELD, WireType::Varint, &mut framed);
            encode_varint(index, &mut framed);
            encode_key(BATCH_FIELD, WireType::LengthDelimited, &mut framed);
            encode_varint(batch_length as u64, &mut framed);
            for event in part.iter().map(AsRef::as_ref) {
                encode_key(EVENTS_FIELD, WireType::LengthDelimited, &mut framed);
                encode_varint(event.len() as u64, &mut framed);
                places.push(framed.len()..framed.len() + event.len());
                framed.extend_from_slice(event);
            }
        }
        Self { framed: framed.into(), events: places.into() }
    }

    pub(super) fn framed(&self) -> &Bytes {
        &self.framed
    }

    /// Returns the encoded events at these places.
    pub(super) fn of(&self, places: &[usize]) -> Vec<&[u8]> {
        places.iter().map(|at| &self.framed[self.events[*at].clone()]).collect()
    }
}

/// Number of the first events that fit into one message, at least one, and the length of their batch.
fn fitting(events: &[impl AsRef<[u8]>], bytes_max: usize) -> (usize, usize) {
    let mut length = 0;
    for (at, event) in events.iter().map(AsRef::as_ref).enumerate() {
        let longer = length + 1 + encoded_len_varint(event.len() as u64) + event.len();
        if at > 0 && longer > bytes_max - WRAPPER_BYTES_MAX {
            return (at, length);
        }
        length = longer;
    }
    (events.len(), length)
}

/// Prefix of a gRPC message that is not compressed.
fn prefix(length: usize) -> [u8; GRPC_PREFIX_BYTES] {
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    [0, a, b, c, d]
}

/// Adds the prefix of a gRPC message.
pub(super) fn framed(message: &[u8]) -> Bytes {
    [&prefix(message.len())[..], message].concat().into()
}

/// Removes the prefix of a gRPC message.
pub(super) fn unframed(framed: &Bytes) -> Bytes {
    framed.slice(GRPC_PREFIX_BYTES..)
}

/// Length of the first of several gRPC messages, with its prefix.
fn first_length(framed: &[u8]) -> usize {
    let length = framed.first_chunk::<GRPC_PREFIX_BYTES>().map_or(0, |[_, length @ ..]| u32::from_be_bytes(*length));
    framed.len().min(GRPC_PREFIX_BYTES + length as usize)
}

/// True if there is no more than one gRPC message.
pub(super) fn is_one(framed: &[u8]) -> bool {
    first_length(framed) == framed.len()
}

/// Takes the first of several gRPC messages, with its prefix, and those behind it that fit into `bytes_max` with it.
pub(super) fn take(framed: &mut Bytes, bytes_max: usize) -> Bytes {
    let mut length = first_length(framed);
    while length < framed.len() {
        let longer = length + first_length(&framed[length..]);
        if longer > bytes_max {
            break;
        }
        length = longer;
    }
    framed.split_to(length)
}
