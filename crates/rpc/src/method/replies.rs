//! Encodes a stream of replies.
//!
//! Each item goes to the connection before the next one is asked for, because that poll may compute for a long time. The connection
//! gathers what has arrived into one write.
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::{Failure, handler::Responder};
use crate::{
    Message, Streaming, error_texts,
    inherited::Scope,
    stream::{
        frames::{begin_item, end_item},
        turns::Turns,
    },
};

/// Greatest capacity with which the encoding of an item begins.
const EXPECTED_BYTES_MAX: usize = 64 * 1024;

/// Whole frames.
pub(crate) type Items = BoxStream<'static, Result<Vec<u8>, Failure>>;

struct Encoder<R> {
    replies: Streaming<R>,
    scope: Scope,
    responder: Responder,
    item_bytes_max: usize,
    /// The capacity for the next frame, which is often as long as the last.
    expected_bytes: usize,
    turns: Turns,
}

pub(super) fn encode<R: Message>(
    replies: Streaming<R>,
    scope: Scope,
    responder: Responder,
    item_bytes_max: usize,
) -> Items {
    let encoder = Encoder { replies, scope, responder, item_bytes_max, expected_bytes: 0, turns: Turns::new() };
    // The box keeps the encoder from being moved for each item.
    Box::pin(stream::try_unfold(Box::new(encoder), |mut encoder| async move {
        Ok(encoder.next().await?.map(|frame| (frame, encoder)))
    }))
}

impl<R: Message> Encoder<R> {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let Self { replies, scope, responder, item_bytes_max, expected_bytes, turns } = self;
        let mut frame_of = |reply: crate::Result<R>| {
            let reply = reply.map_err(|error| responder.failure(&error))?;
            let mut frame = Vec::with_capacity(*expected_bytes);
            begin_item(&mut frame);
            responder.encode(&mut frame, &reply, *item_bytes_max)?;
            end_item(&mut frame, *item_bytes_max).map_err(error_texts::aborted)?;
            *expected_bytes = frame.len().min(EXPECTED_BYTES_MAX).next_power_of_two();
            Ok(frame)
        };
        turns.next(|cx| scope.enter(|| replies.poll_next_unpin(cx).map(|it| it.map(&mut frame_of)))).await.transpose()
    }
}
