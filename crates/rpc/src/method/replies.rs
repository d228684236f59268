//! Encodes a stream of replies. Items that are ready together share one buffer, and so one write.
use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    thread,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    Stream,
    future::poll_fn,
    stream::{self, BoxStream},
};
use proconsul_netrpc::Fault;
use tokio::time::Instant;

use super::{Coding, Failure};
use crate::{
    Message, Streaming, error_texts,
    inherited::Scope,
    stream::frames::{begin_item, end_item},
};

/// Size at which a batch takes no further item.
const BATCH_BYTES: usize = 16 * 1024;

/// Time after which a batch takes no further item, and other tasks get their turn. The clock is read whenever the number of items
/// has grown fourfold.
const BATCH_TIME: Duration = Duration::from_micros(200);

pub(crate) type Items = BoxStream<'static, Result<Encoded, Failure>>;

pub(crate) enum Encoded {
    /// Whole frames.
    Batch(Vec<u8>),
    /// The payload of one frame.
    Item(Bytes),
}

/// What has ended a batch.
enum Next<R> {
    Batch,
    /// The producer computes.
    Yield,
    /// This item is large or slow to encode.
    Alone(R),
    End(Option<Failure>),
}

struct Encoder<R> {
    replies: Streaming<R>,
    scope: Scope,
    coding: Arc<Coding>,
    item_bytes_max: usize,
    /// An error is a panic, which is resumed after the earlier items have been sent.
    next: thread::Result<Next<R>>,
}

pub(super) fn encode<R: Message>(
    replies: Streaming<R>,
    scope: Scope,
    coding: Arc<Coding>,
    item_bytes_max: usize,
) -> Items {
    let encoder = Encoder { replies, scope, coding, item_bytes_max, next: Ok(Next::Batch) };
    Box::pin(stream::try_unfold(encoder, |mut encoder| async move {
        Ok(encoder.next().await?.map(|encoded| (encoded, encoder)))
    }))
}

impl<R: Message> Encoder<R> {
    async fn next(&mut self) -> Result<Option<Encoded>, Failure> {
        match std::mem::replace(&mut self.next, Ok(Next::Batch)).unwrap_or_else(|panic| resume_unwind(panic)) {
            Next::Batch => {}
            Next::Yield => tokio::task::yield_now().await,
            Next::Alone(reply) => return Ok(Some(Encoded::Item(self.coding.encode(reply).await?))),
            Next::End(failure) => return failure.map_or(Ok(None), Err),
        }
        Ok(Some(Encoded::Batch(poll_fn(|cx| self.poll_batch(cx)).await)))
    }

    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Vec<u8>> {
        let Self { replies, scope, coding, item_bytes_max, next } = self;
        let mut batch = Batch { frames: Vec::new(), complete: 0 };
        let filled =
            scope.enter(|| catch_unwind(AssertUnwindSafe(|| batch.fill(replies, coding, *item_bytes_max, cx))));
        *next = filled.map(|result| result.unwrap_or_else(|failure| Next::End(Some(failure))));
        batch.frames.truncate(batch.complete);
        if batch.complete == 0 && matches!(next, Ok(Next::Batch)) { Poll::Pending } else { Poll::Ready(batch.frames) }
    }
}

struct Batch {
    frames: Vec<u8>,
    /// Length of the complete frames. An item that fails leaves a part of its frame behind them.
    complete: usize,
}

impl Batch {
    fn fill<R: Message>(
        &mut self,
        replies: &mut Streaming<R>,
        coding: &Coding,
        item_bytes_max: usize,
        cx: &mut Context<'_>,
    ) -> Result<Next<R>, Failure> {
        let began = Instant::now();
        let mut items = 0;
        let mut next_look = 1;
        while self.complete < BATCH_BYTES {
            let reply = match Pin::new(&mut *replies).poll_next(cx) {
                Poll::Pending => break,
                Poll::Ready(None) => return Ok(Next::End(None)),
                Poll::Ready(Some(reply)) => reply.map_err(|error| Failure::of_handler(&coding.signature, &error))?,
            };
            begin_item(&mut self.frames);
            let Some(encoded) = coding.encode_quickly(&mut self.frames, &reply) else { return Ok(Next::Alone(reply)) };
            encoded.map_err(|error| Fault::unencodable(&error))?;
            end_item(&mut self.frames[self.complete..], item_bytes_max).map_err(error_texts::aborted)?;
            self.complete = self.frames.len();
            items += 1;
            if items == next_look {
                if began.elapsed() >= BATCH_TIME {
                    return Ok(Next::Yield);
                }
                next_look *= 4;
                // The last item ends beyond the batch's size.
                let rest = BATCH_BYTES.checked_sub(self.complete).map_or(0, |rest| rest + 2 * self.complete / items);
                self.frames.reserve(if items < 16 { rest.min(4 * self.complete) } else { rest });
            }
        }
        Ok(Next::Batch)
    }
}
