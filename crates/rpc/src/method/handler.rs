//! Turns the user's typed handlers into functions of bytes.
use std::{fmt::Display, future::Future, pin::pin, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_netrpc::{Encode, Fault};
use serde::de::DeserializeOwned;

use super::{
    Method, Signature,
    coding::{Coding, DirectReply},
};
use crate::{
    BoxError, Context, Message, Result, Streaming, Watched, codec::Codec, error_texts, inherited::Scope, layers::Reply,
    server::Requests, watched::Query,
};

/// Decodes an argument, and starts a handler. Its error is a refusal.
pub(crate) type Start = dyn Fn(Invocation, &[u8]) -> Result<Handling, Fault> + Send + Sync;

pub(crate) type Handling = BoxFuture<'static, Result<Produced, Failure>>;

/// What a handler is started with, beside its argument.
pub(crate) struct Invocation {
    pub(crate) context: Context,
    pub(crate) requests: Requests,
    pub(crate) message_bytes_max: usize,
    /// Nothing stands between the handler and its connection.
    pub(crate) is_direct: bool,
}

pub(crate) enum Produced {
    /// Only for a direct invocation.
    Direct(Box<dyn Encode + Send>),
    Reply(Reply),
}

/// The error of a call, with the encoded value of a typed error.
pub(crate) struct Failure {
    pub(crate) fault: Fault,
    pub(crate) value: Option<Bytes>,
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        Self { fault, value: None }
    }
}

impl Failure {
    pub(super) fn of_handler(signature: &Signature, error: &BoxError) -> Self {
        let value = error.downcast_ref::<Declared>().and_then(|declared| declared.value.clone());
        Self { fault: error_texts::of_handler(signature.name, error), value }
    }
}

/// A typed error on its way from the handler to the wire.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
struct Declared {
    text: String,
    value: Option<Bytes>,
}

/// The body of an error's response. Other errors have an empty map there, which a bare value could be taken for.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ErrorBody<E> {
    /// The error.
    pub value: E,
}

/// Converts a typed error. If its value cannot be encoded, the client gets the text.
pub fn typed_error<E: Message + Display>(signature: &Signature, error: E) -> BoxError {
    let text = error.to_string();
    let value = signature.codec.encode(&ErrorBody { value: error });
    let value =
        value.inspect_err(|error| tracing::error!(method = signature.name, %error, "a typed error cannot be encoded"));
    Box::new(Declared { text, value: value.ok().map(Bytes::from) })
}

/// Makes a method with one reply.
pub fn replying<A: Message, R: Message, F>(
    signature: Signature,
    handler: impl Fn(Context, A, Requests) -> F + Send + Sync + 'static,
) -> Method
where
    F: Future<Output = Result<R>> + Send + 'static,
{
    method::<A, A>(signature, move |coding, Invocation { context, requests, is_direct, .. }, argument| {
        let mut scope = Scope::new(context.deadline);
        let handling = handler(context, argument, requests);
        Box::pin(async move {
            let reply =
                scope.around(pin!(handling)).await.map_err(|error| Failure::of_handler(&coding.signature, &error))?;
            if is_direct && coding.encoding.is_quick(0) {
                return Ok(Produced::Direct(Box::new(DirectReply::new(reply, coding))));
            }
            Ok(Produced::Reply(Reply::NetRpc(coding.encode(reply).await?)))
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
    method::<A, Query<A>>(signature, move |coding, Invocation { context, requests, .. }, query| {
        let seen = query.seen();
        let wait = query.wait();
        let mut scope = Scope::new(context.deadline);
        let handling = handler(context, query.argument, requests);
        Box::pin(async move {
            let watched =
                scope.around(pin!(handling)).await.map_err(|error| Failure::of_handler(&coding.signature, &error))?;
            Ok(Produced::Reply(Reply::Watched(watched.subscribe(coding.signature.codec, seen, wait))))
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
    method::<A, A>(signature, move |coding, Invocation { context, requests, message_bytes_max, .. }, argument| {
        let mut scope = Scope::new(context.deadline);
        let handling = handler(context, argument, requests);
        Box::pin(async move {
            let replies =
                scope.around(pin!(handling)).await.map_err(|error| Failure::of_handler(&coding.signature, &error))?;
            let items = super::replies::encode(replies, scope, coding, message_bytes_max);
            Ok(Produced::Reply(Reply::Items(Mutex::new(items))))
        })
    })
}

/// Makes a method whose arguments are an `A`, within a body that is a `B`.
fn method<A: Message, B: DeserializeOwned>(
    signature: Signature,
    handle: impl Fn(Arc<Coding>, Invocation, B) -> Handling + Send + Sync + 'static,
) -> Method {
    let coding = Coding::new(signature);
    let shared = Arc::clone(&coding);
    let start = move |invocation: Invocation, body: &[u8]| {
        let decoded = signature.codec.decode_request(body, invocation.message_bytes_max);
        let body = decoded.map_err(|error| error_texts::undecodable(&signature, error))?;
        Ok(handle(Arc::clone(&shared), invocation, body))
    };
    Method { coding, start: Box::new(start), fits: Some(fits::<A>) }
}

/// Returns true if `body` is an `A`. Consul's dialect reads an empty map as an empty list too, but here it stands for no argument.
fn fits<A: Message>(codec: Codec, body: &[u8], message_bytes_max: usize) -> bool {
    let is_list = |value: &A| matches!(codec.encode(value).as_deref(), Ok([0x90 | 0xa0]));
    codec.decode_request::<A>(body, message_bytes_max).is_ok_and(|value| body != [0x80] || !is_list(&value))
}
