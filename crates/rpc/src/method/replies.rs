//! Encodes a stream of replies.
use std::task::{Context, Poll, ready};

use futures_util::StreamExt;

use super::{HandlerFailure, handler::Responder};
use crate::{
    Message, Streaming, error_texts,
    inherited::Scope,
    stream::frames::{begin_item, end_item},
};

/// Polls for the next reply, and puts its frame into an empty buffer. `None` is the end of the replies.
pub(crate) type PollFrame =
    dyn FnMut(&mut Context<'_>, &mut Vec<u8>) -> Poll<Option<Result<(), HandlerFailure>>> + Send;

/// The replies of a call, without their type.
pub(crate) struct Items {
    pub(crate) poll_frame: Box<PollFrame>,
    /// The call's deadline and cancellation. `poll_frame` must run inside this scope, so that calls made by the reply stream inherit them.
    pub(crate) scope: Scope,
}

pub(super) fn encode<R: Message>(
    mut replies: Streaming<R>,
    scope: Scope,
    responder: Responder,
    item_bytes_max: usize,
) -> Box<Items> {
    let poll_frame: Box<PollFrame> = Box::new(move |cx, frame| {
        Poll::Ready(ready!(replies.poll_next_unpin(cx)).map(|reply| {
            let reply = reply.map_err(|error| responder.failure(&error))?;
            begin_item(frame);
            responder.encode(frame, &reply, item_bytes_max)?;
            Ok(end_item(frame, item_bytes_max).map_err(error_texts::aborted)?)
        }))
    });
    Box::new(Items { poll_frame, scope })
}
