//! Limit on the elements of repeated fields in a request message.
//!
//! An empty element of a repeated field has two bytes on the wire and may have hundreds in memory, so a message's size does not
//! limit what its decoder allocates. The elements are counted on the bytes, before the decoder has the whole message.
mod counter; // counts the elements of messages that arrive in pieces
mod schema; // fields of messages

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use tonic::{Status, body::Body, codegen::BoxFuture, server::NamedService};

use self::{counter::FieldCounter, schema::SCHEMA};
use crate::Handler;

/// Elements of all repeated fields and maps of one request message, at most, including its nested messages.
const MESSAGE_ELEMENTS_MAX: usize = 65_536;

/// Service whose requests are limited to [`MESSAGE_ELEMENTS_MAX`] elements. Every service with a repeated field in a request needs it.
pub(crate) struct FieldLimit<S>(pub(crate) S);

impl<S: NamedService> NamedService for FieldLimit<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Handler> Handler for FieldLimit<S> {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let counter = FieldCounter::new(&SCHEMA, SCHEMA.request_of(request.uri().path()));
        self.0.call(request.map(|inner| Body::new(CountedBody { inner, counter })))
    }
}

struct CountedBody {
    inner: Body,
    counter: FieldCounter,
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && frame.data_ref().is_some_and(|piece| !self.counter.admits(piece))
        {
            let text =
                format!("the message has more than {MESSAGE_ELEMENTS_MAX} elements (MESSAGE_ELEMENTS_MAX): send fewer");
            return Poll::Ready(Some(Err(Status::resource_exhausted(text))));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}
