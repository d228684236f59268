//! Turns the user's typed handlers into functions of bytes.
use std::{
    future::Future,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_msgpack::EncodeError;
use proconsul_netrpc::{Fault, client::REPLY_BYTES_MAX};

use super::{Method, Signature};
use crate::{
    BoxError, Context, Message, NotLeader, Response, Result, Streaming, Watched,
    codec::{Codec, Limit, MESSAGE_BYTES},
    error::{ErrorText, is_not_leader},
    error_texts,
    inherited::Scope,
    layers::{Calling, Passes, Reply},
    server::{Invocation, NetRpcRequest, Requests},
    watched::Query,
};

/// Greatest capacity with which the encoding of a reply begins.
const EXPECTED_BYTES_MAX: usize = 64 * 1024;

/// A handler whose types are erased.
pub(crate) trait Start: Send + Sync {
    /// Returns the future that decodes the argument, runs the handler and encodes its reply. It does nothing before its first poll,
    /// so a request that a layer holds back stays charged to the server's memory.
    fn start(self: Arc<Self>, call: Call) -> Calling;
}

type Call = Box<Invocation<NetRpcRequest>>;

/// The user's handler, and the function that makes its futures.
struct Typed<H> {
    handler: H,
    capacity: ReplyCapacity,
    start: fn(Arc<Self>, Call) -> Calling,
}

impl<H: Send + Sync> Start for Typed<H> {
    fn start(self: Arc<Self>, call: Call) -> Calling {
        (self.start)(self, call)
    }
}

/// The state that is kept while a call's handler runs, in order to encode its reply or report its error afterwards.
struct Begun {
    responder: Responder,
    passes: Passes,
    message_bytes_max: usize,
}

impl Begun {
    /// Decodes the body of a call. Then it frees the body, and releases its charge on the server's memory.
    #[inline]
    #[allow(
        clippy::boxed_local,
        reason = "the layers have boxed the call, and the future that awaits its first poll stays small"
    )]
    fn decode<B: Message>(call: Call) -> Result<(Self, Context, B, Requests)> {
        let Invocation { context, request, passes } = *call;
        let NetRpcRequest { method, body, requests, message_bytes_max, charge: _charge } = request;
        let (signature, limit) = (&method.signature, Limit::Request(message_bytes_max));
        let responder = Responder { method: signature.name, codec: signature.codec.replying_to(&body) };
        match proconsul_compact::lending(&body, || signature.codec.decode_message(&body, limit)) {
            Ok(decoded) => Ok((Self { responder, passes, message_bytes_max }, context, decoded, requests)),
            Err(error) => Err(passes.fail(error_texts::undecodable(signature, error))),
        }
    }

    /// Records the handler's error for the caller, and returns its text as the error for the user's tower layers. `NotLeader` is recorded
    /// as a rejection of a call that has not run.
    #[cold]
    fn fail(&self, error: &BoxError) -> BoxError {
        if is_not_leader(&**error) {
            return self.passes.fail(error_texts::refused(NotLeader));
        }
        self.passes.fail(self.responder.failure(error))
    }
}

/// Encodes what one call sends back: its reply, its items and its error.
#[derive(Clone, Copy)]
pub(super) struct Responder {
    method: &'static str,
    pub(super) codec: Codec,
}

impl Responder {
    pub(super) fn failure(self, error: &BoxError) -> HandlerFailure {
        let value = error.downcast_ref::<Declared>().and_then(|declared| {
            let log = |error: &_| tracing::error!(method = self.method, %error, "a typed error cannot be encoded");
            (declared.encode)(self.codec).inspect_err(log).ok().map(Bytes::from)
        });
        HandlerFailure { fault: error_texts::of_handler(self.method, error), value }
    }

    /// Appends a value.
    #[inline]
    pub(super) fn encode(self, out: &mut Vec<u8>, value: &impl Message, bytes_max: usize) -> Result<(), Fault> {
        self.codec.encode_message(out, value, bytes_max).map_err(|error| self.unencodable(&error))
    }

    #[cold]
    fn unencodable(self, error: &EncodeError) -> Fault {
        tracing::error!(method = self.method, %error, "a reply cannot be encoded");
        Fault::unencodable(error)
    }
}

/// The initial buffer capacity for a method's next reply: the size of its last reply, rounded up and capped. Replies often have similar
/// sizes, and growing a buffer copies it.
struct ReplyCapacity(AtomicUsize);

impl ReplyCapacity {
    fn encode(&self, responder: Responder, reply: &impl Message) -> Result<Bytes, Fault> {
        let expected = self.0.load(Relaxed);
        let mut encoded = Vec::with_capacity(expected);
        responder.encode(&mut encoded, reply, REPLY_BYTES_MAX)?;
        let capacity = encoded.len().clamp(MESSAGE_BYTES, EXPECTED_BYTES_MAX).next_power_of_two();
        if capacity != expected {
            self.0.store(capacity, Relaxed);
        }
        Ok(proconsul_compact::recycled(encoded))
    }
}

/// The error of a call, with the encoded value of a typed error.
pub(crate) struct HandlerFailure {
    pub(crate) fault: Fault,
    pub(crate) value: Option<Bytes>,
}

impl From<Fault> for HandlerFailure {
    fn from(fault: Fault) -> Self {
        Self { fault, value: None }
    }
}

/// A typed error on its way from the handler to the wire.
#[derive(thiserror::Error)]
#[error("{text}")]
struct Declared {
    text: String,
    encode: Box<EncodeLater>,
}

/// A closure that encodes a handler's error value later, once the codec of its call is known.
type EncodeLater = dyn Fn(Codec) -> Result<Vec<u8>, EncodeError> + Send + Sync;

impl std::fmt::Debug for Declared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Declared").field("text", &self.text).finish_non_exhaustive()
    }
}

/// The response body that carries a handler's typed error, as the map `{"Value": error}`.
///
/// An error without a value has an empty map as its body. The wrapper keeps a value that encodes as an empty map distinct from that.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ErrorBody<E> {
    /// The error.
    pub value: E,
}

/// Converts a typed error. If its value cannot be encoded, the client gets the text.
pub fn typed_error<E: Message + ErrorText>(error: E) -> BoxError {
    let text = error.to_string();
    // `BoxError` must be `Sync`, but `E` is only `Send`. The mutex is there to bridge that, and is never contended.
    let body = Mutex::new(ErrorBody { value: error });
    let encode = move |codec: Codec| {
        let body = body.lock();
        let mut encoded = Vec::with_capacity(MESSAGE_BYTES);
        codec.encode_message(&mut encoded, &*body, usize::MAX).map(|()| encoded)
    };
    Box::new(Declared { text, encode: Box::new(encode) })
}

/// Makes a method with one reply.
pub fn replying<A: Message, R: Message, F>(
    signature: Signature,
    handler: impl Fn(Context, A, Requests) -> F + Send + Sync + 'static,
) -> Method
where
    F: Future<Output = Result<R>> + Send + 'static,
{
    method::<A, A, _>(signature, handler, |typed, call| {
        Box::pin(async move {
            let (call, context, argument, requests) = Begun::decode(call)?;
            let mut scope = Scope::new(context.deadline);
            let result = scope.around(pin!((typed.handler)(context, argument, requests))).await;
            let reply = result.map_err(|error| call.fail(&error))?;
            let encoded = typed.capacity.encode(call.responder, &reply).map_err(|fault| call.passes.fail(fault))?;
            Ok(Response(Reply::NetRpc(encoded)))
        })
    })
}

/// Makes a blocking query.
pub fn watching<A: Message, V: Message, F>(
    signature: Signature,
    handler: impl Fn(Context, A, Requests) -> F + Send + Sync + 'static,
) -> Method
where
    F: Future<Output = Result<Watched<V>>> + Send + 'static,
{
    method::<A, Query<A>, _>(signature, handler, |typed, call| {
        Box::pin(async move {
            let (call, context, query, requests) = Begun::decode::<Query<A>>(call)?;
            let (seen, wait) = (query.seen(), query.wait());
            let mut scope = Scope::new(context.deadline);
            let result = scope.around(pin!((typed.handler)(context, query.argument, requests))).await;
            let watched = result.map_err(|error| call.fail(&error))?;
            Ok(Response(Reply::Watched(watched.subscribe(call.responder.codec, seen, wait))))
        })
    })
}

/// Makes a method with a stream of replies.
pub fn streaming<A: Message, R: Message, F>(
    signature: Signature,
    handler: impl Fn(Context, A, Requests) -> F + Send + Sync + 'static,
) -> Method
where
    F: Future<Output = Result<Streaming<R>>> + Send + 'static,
{
    method::<A, A, _>(signature, handler, |typed, call| {
        Box::pin(async move {
            let (call, context, argument, requests) = Begun::decode(call)?;
            let mut scope = Scope::new(context.deadline);
            let result = scope.around(pin!((typed.handler)(context, argument, requests))).await;
            let replies = result.map_err(|error| call.fail(&error))?;
            let items = super::replies::encode(replies, scope, call.responder, call.message_bytes_max);
            Ok(Response(Reply::Items(Mutex::new(items))))
        })
    })
}

/// Builds a `Method` from a typed handler. `A` is the type of its arguments, and `B` the type of the whole request body: `A` itself, or
/// `Query<A>` for a long poll.
fn method<A: Message, B: Message, H: Send + Sync + 'static>(
    signature: Signature,
    handler: H,
    start: fn(Arc<Typed<H>>, Call) -> Calling,
) -> Method {
    Method {
        signature,
        arity: signature.arity(),
        is_inline: false,
        handler: Arc::new(Typed { handler, capacity: ReplyCapacity(MESSAGE_BYTES.into()), start }),
        fits: Some(fits::<A>),
        settle: crate::codec::settle::<B>,
        offers: proconsul_compact::offers_to::<B>,
    }
}

/// Returns true if `body` decodes as an `A`.
///
/// An empty map means that the caller has sent no argument. So it does not count as an empty list or string, although the decoder for
/// Consul's MessagePack accepts it as one.
fn fits<A: Message>(codec: Codec, body: &[u8], message_bytes_max: usize) -> bool {
    let is_list = |value: &A| matches!(codec.encode(value).as_deref(), Ok([0x90 | 0xa0]));
    codec
        .decode_message::<A>(body, Limit::Request(message_bytes_max))
        .is_ok_and(|value| body != [0x80] || !is_list(&value))
}
