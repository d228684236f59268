//! What the services of `proconsul-rpc` read: frames of streams, lists of arguments, and schemas.
use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

use proconsul_netrpc::Arity;
use proconsul_rpc::{
    Schema,
    wire::{Codec, Frames, adapt, split_query},
};
use serde::de::IgnoredAny;

const ITEM_BYTES_MAX: usize = 1000;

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
        if let Ok(Some(adapted)) = adapt(body, sent, arity(*declared), &fits) {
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
