//! What the services of `proconsul-rpc` read: compact messages, frames of streams, lists of arguments, and schemas.
use std::{
    collections::BTreeMap,
    pin::pin,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use proconsul_compact::{Budget, Parts, Version, decode, decode_verified};
use proconsul_netrpc::internal::Arity;
use proconsul_rpc::{
    Schema,
    internal::{Codec, Frames, adapt, split_query},
};
use serde::{Deserialize, Serialize, de::IgnoredAny};

const ITEM_BYTES_MAX: usize = 1000;

/// Has a part for each way in which serde reads a value.
#[derive(Serialize, Deserialize)]
enum Tree {
    Leaf,
    Numbers(u8, i128, f32),
    Lists(Vec<u8>, Vec<i32>, [f64; 8]),
    Change(Option<Option<u8>>, Option<u8>),
    Keyed(BTreeMap<i8, Bytes>),
    Node { name: String, children: Vec<Tree>, extra: Option<Buffered> },
    Rows(Vec<[i16; 2]>, Vec<Vec<u8>>),
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Buffered {
    Text(String),
    Data(Bytes),
    Fields { flag: bool },
    Change { value: Option<Option<u8>> },
    Numbers(Vec<i64>),
}

/// Decodes a message in the compact form, with and without a type. The first byte is the length of the table of shapes, which comes last.
///
/// # Panics
/// A decoded value is not one value to the skipper, or changes when it is encoded and decoded again.
pub fn rpc_compact(data: &[u8]) {
    let Some((&table_bytes, content)) = data.split_first() else { return };
    let length = |bytes: usize| u32::try_from(bytes).unwrap_or(0).to_be_bytes();
    let value_bytes = content.len().saturating_sub(table_bytes.into());
    let message =
        [&[0xc9][..], &length(content.len() + 4), &[Version::LATEST as u8], &length(value_bytes), content].concat();
    let budget = Budget::of_request(1 << 20);
    drop(decode::<IgnoredAny>(data, budget));

    let tree = decode_verified::<Tree>(&message, budget);
    // An appendix, which ends with this byte, may replace the part of the value that is malformed.
    let has_appendix = table_bytes > 0 && message.last() == Some(&0xff);
    if (decode::<serde_json::Value>(&message, budget).is_ok() || tree.is_ok()) && !has_appendix {
        let is_one_value = |parts: Parts<'_>| parts.split_first(parts.value()).is_some_and(|(_, rest)| rest.is_empty());
        assert!(Parts::of(&message, budget).is_ok_and(is_one_value));
    }
    if let Ok(Ok(encoded)) = tree.map(|tree| Codec::Compact.encode(&tree)) {
        let again = decode_verified::<Tree>(&encoded, Budget::of_reply(usize::MAX)).ok();
        assert_eq!(again.and_then(|tree| Codec::Compact.encode(&tree).ok()), Some(encoded));
    }
    for is_query in [false, true] {
        let declared = Arity { all: 2, required: 0 };
        if let Ok(Some(adapted)) = adapt(&message, is_query, None, declared, &|_| true) {
            assert!(Parts::value_of(&adapted).is_some());
        }
    }
}

/// Reads the frames of a stream. The first byte is the number of bytes that were read ahead, which must not matter.
///
/// # Panics
/// The frames are not exactly the bytes that they were read from.
pub fn rpc_frames(data: &[u8]) {
    let Some((&read_ahead, data)) = data.split_first() else { return };
    let rewritten = async |read_ahead: usize| {
        let (buffer, rest) = data.split_at(read_ahead.min(data.len()));
        let mut frames = Frames::new(rest, buffer.into(), ITEM_BYTES_MAX);
        let mut written = Vec::new();
        loop {
            match frames.next().await {
                Ok(frame) => assert!(frame.write(&mut written).await.is_ok()),
                Err(error) => return (written, error.to_string()),
            }
        }
    };
    let checked = pin!(async {
        let whole = rewritten(0).await;
        assert!(data.starts_with(&whole.0));
        assert_eq!(rewritten(read_ahead.into()).await, whole);
    });
    assert_eq!(checked.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(()));
}

/// Adapts a body to another number of arguments. The first two bytes have the caller's and the server's numbers.
///
/// # Panics
/// One whole value becomes anything else.
pub fn rpc_arguments(data: &[u8]) {
    let [sent, declared, body @ ..] = data else { return };
    let arity = |byte: u8| Arity { all: byte >> 4, required: byte & 0x0f };
    let is_value = |body: &[u8]| {
        proconsul_msgpack::Scanner::standard().feed(body) == Ok(proconsul_msgpack::Scan::Complete { used: body.len() })
    };
    let fits = |body: &[u8]| Codec::Standard.decode::<(IgnoredAny, Option<u8>)>(body).is_ok();
    for sent in [None, Some(arity(*sent))] {
        if let Ok(Some(adapted)) = adapt(body, false, sent, arity(*declared), &fits) {
            assert!(is_value(&adapted) || !is_value(body));
        }
        if let Ok(Some(adapted)) = adapt(body, true, sent, arity(*declared), &fits) {
            assert!(is_value(&adapted) || !is_value(body));
        }
    }
    assert!(split_query(body).is_none_or(|parts| parts.concat() == body && is_value(parts[1])));
}

/// Reads a schema, and compares it with itself.
///
/// # Panics
/// Its text reads as another schema.
pub fn rpc_schema(data: &[u8]) {
    let Ok(schema) = String::from_utf8_lossy(data).parse::<Schema>() else { return };
    assert_eq!(schema.to_string().parse().ok().as_ref(), Some(&schema));
    drop(schema.breaking_changes(&schema));
}
