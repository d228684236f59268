//! A handler's answer: a reply now, a reply later, or a fault.
use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use proconsul_msgpack::EncodeError;

use crate::Fault;

/// A value that can be written as one msgpack value. Every [`serde::Serialize`] is.
pub trait Encode {
    /// Appends the value to `out`.
    ///
    /// # Errors
    /// The codec cannot write the value; `out` may then hold a part of the value.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError>;
}

impl<T: serde::Serialize + ?Sized> Encode for T {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        proconsul_msgpack::encode_into(out, self)
    }
}

/// Encodes a value into a new buffer, as for [`Reply::Encoded`].
///
/// # Errors
/// The value cannot be encoded. The `Fault` is the error to send to the caller in place of the reply.
pub fn encoded(value: &(impl Encode + ?Sized)) -> Result<Bytes, Fault> {
    let mut out = Vec::new();
    value.encode(&mut out).map_err(|error| Fault::unencodable(&error))?;
    Ok(out.into())
}

/// The body of a successful answer.
pub enum Reply {
    /// A value that is written straight into the connection's output.
    Value(Box<dyn Encode + Send>),
    /// An encoded value, perhaps shared by many answers.
    Encoded(Bytes),
}

impl Reply {
    /// Creates a reply from this value.
    pub fn value(value: impl Encode + Send + 'static) -> Self {
        Self::Value(Box::new(value))
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(_) => f.write_str("Reply::Value"),
            Self::Encoded(bytes) => write!(f, "Reply::Encoded({} bytes)", bytes.len()),
        }
    }
}

/// Successful answer of a handler.
pub enum Answer {
    /// The reply, at once.
    Now(Reply),
    /// The reply will be delivered later, as for a blocking query. Meanwhile the connection stores a small record of the call, and polls no
    /// future for it.
    Later(Box<dyn Park>),
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Now(reply) => f.debug_tuple("Now").field(reply).finish(),
            Self::Later(_) => f.write_str("Later"),
        }
    }
}

/// A call that can be parked: it waits for its answer without a task.
pub trait Park: Send {
    /// Starts waiting for the call's result, and returns a handle whose drop cancels the call. The result must be sent through `to` exactly
    /// once, at any later time and from any thread.
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked>;
}

/// A connection's handle to a call whose response will be delivered later, such as a blocking query. Dropping the handle cancels the call,
/// and frees everything that it waited on.
pub trait Parked: Send {
    /// Reports that the call's response has been written. `ok` is true for a reply, and false for an error. If the client cancels or
    /// disconnects first, the handle is dropped without this call.
    fn done(self: Box<Self>, ok: bool);
}

/// Implemented by a connection, so that other tasks can send it the responses to its pending calls.
pub trait SendAnswer: Send + Sync {
    /// Hands the connection the response to its pending call with the number `slot`. The response is dropped if that call has been
    /// cancelled.
    fn send(&self, slot: u64, answer: Result<Bytes, Fault>);

    /// Downcasts to this crate's `Connection`, which also accepts other messages than plain responses, such as the start of a streaming
    /// call. Other implementations return `None`.
    #[cfg(feature = "tokio")]
    fn as_connection(&self) -> Option<&crate::server::Connection> {
        None
    }
}

/// The address to which a delayed response is sent: a connection, and the number of the pending call on that connection.
#[derive(Clone)]
pub struct ReplyTo {
    pub(crate) connection: Arc<dyn SendAnswer>,
    pub(crate) slot: u64,
}

impl ReplyTo {
    /// Sends the answer: one encoded value, or a fault.
    pub fn send(self, answer: Result<Bytes, Fault>) {
        self.connection.send(self.slot, answer);
    }
}

/// Creates the handle through which another task sends the response to a pending call. `slot` is the number that identifies the call on
/// `connection`.
pub fn reply_to(connection: Arc<dyn SendAnswer>, slot: u64) -> ReplyTo {
    ReplyTo { connection, slot }
}

impl fmt::Debug for ReplyTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplyTo({})", self.slot)
    }
}

/// Wraps a call whose response comes later. When the response has been written, it calls the callback `finish` with true for a reply, or
/// false for an error.
struct Observed<T, F> {
    inner: T,
    finish: Option<F>,
}

impl<F: FnOnce(bool) + Send + 'static> Park for Observed<Box<dyn Park>, F> {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        Box::new(Observed { inner: self.inner.park(to), finish: self.finish })
    }
}

impl<F: FnOnce(bool) + Send + 'static> Parked for Observed<Box<dyn Parked>, F> {
    fn done(mut self: Box<Self>, ok: bool) {
        if let Some(finish) = self.finish.take() {
            finish(ok);
        }
        self.inner.done(ok);
    }
}

impl proconsul_types::Outcome for Answer {
    fn is_done(&self) -> bool {
        matches!(self, Self::Now(_))
    }

    fn when_done<F: FnOnce(bool) + Send + 'static>(self, finish: F) -> Self {
        match self {
            Self::Now(reply) => {
                finish(true);
                Self::Now(reply)
            }
            Self::Later(inner) => Self::Later(Box::new(Observed { inner, finish: Some(finish) })),
        }
    }
}

/// The future that a handler returns: either a result that is available immediately, without an allocation, or a boxed future that the
/// connection polls.
pub enum HandlerFuture {
    /// The answer, taken by the first poll.
    Ready(Option<Result<Answer, Fault>>),
    /// A pending answer. Dropping it cancels the call.
    Pending(Pin<Box<dyn Future<Output = Result<Answer, Fault>> + Send>>),
}

impl HandlerFuture {
    /// Creates a future that is ready with this answer.
    pub fn ready(answer: Result<Answer, Fault>) -> Self {
        Self::Ready(Some(answer))
    }

    /// Creates a future that may have to wait.
    pub fn pending(future: impl Future<Output = Result<Answer, Fault>> + Send + 'static) -> Self {
        Self::Pending(Box::pin(future))
    }
}

impl Future for HandlerFuture {
    type Output = Result<Answer, Fault>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            // Polled again after its end, the future stays pending.
            Self::Ready(answer) => answer.take().map_or(Poll::Pending, Poll::Ready),
            Self::Pending(future) => future.as_mut().poll(cx),
        }
    }
}
