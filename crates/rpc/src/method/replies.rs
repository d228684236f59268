//! Encodes a stream of replies. Items that are ready together share one buffer, and so one write.
use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::Pin,
    task::{Context, Poll},
    thread,
    time::Duration,
};

use futures_util::{
    Stream,
    future::poll_fn,
    stream::{self, BoxStream},
};
use tokio::time::Instant;

use super::{Failure, handler::Responder};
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

/// Batches of whole frames.
pub(crate) type Items = BoxStream<'static, Result<Vec<u8>, Failure>>;

/// What has ended a batch.
enum Next {
    Batch,
    /// The producer computes.
    Yield,
    End(Option<Failure>),
}

struct Encoder<R> {
    replies: Streaming<R>,
    scope: Scope,
    responder: Responder,
    item_bytes_max: usize,
    /// An error is a panic, which is resumed after the earlier items have been sent.
    next: thread::Result<Next>,
}

pub(super) fn encode<R: Message>(
    replies: Streaming<R>,
    scope: Scope,
    responder: Responder,
    item_bytes_max: usize,
) -> Items {
    let encoder = Encoder { replies, scope, responder, item_bytes_max, next: Ok(Next::Batch) };
    Box::pin(stream::try_unfold(encoder, |mut encoder| async move {
        Ok(encoder.next().await?.map(|encoded| (encoded, encoder)))
    }))
}

impl<R: Message> Encoder<R> {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        match std::mem::replace(&mut self.next, Ok(Next::Batch)).unwrap_or_else(|panic| resume_unwind(panic)) {
            Next::Batch => {}
            Next::Yield => tokio::task::yield_now().await,
            Next::End(failure) => return failure.map_or(Ok(None), Err),
        }
        Ok(Some(poll_fn(|cx| self.poll_batch(cx)).await))
    }

    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Vec<u8>> {
        let Self { replies, scope, responder, item_bytes_max, next } = self;
        let mut batch = Batch { frames: Vec::new(), complete: 0 };
        let filled =
            scope.enter(|| catch_unwind(AssertUnwindSafe(|| batch.fill(replies, *responder, *item_bytes_max, cx))));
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
        responder: Responder,
        item_bytes_max: usize,
        cx: &mut Context<'_>,
    ) -> Result<Next, Failure> {
        let began = Instant::now();
        let mut items = 0;
        let mut next_look = 1;
        while self.complete < BATCH_BYTES {
            let reply = match Pin::new(&mut *replies).poll_next(cx) {
                Poll::Pending => break,
                Poll::Ready(None) => return Ok(Next::End(None)),
                Poll::Ready(Some(reply)) => reply.map_err(|error| responder.failure(&error))?,
            };
            begin_item(&mut self.frames);
            responder.encode(&mut self.frames, &reply, item_bytes_max)?;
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
