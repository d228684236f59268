//! A net/rpc service as a list of methods, each with its handler.
use std::{cell::Cell, fmt, future::Future, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_msgpack::{EncodeError, decoding_request, from_slice};
use proconsul_netrpc::{Answer, Encode, Fault, HandlerFuture, Reply};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, IgnoredAny},
    ser::SerializeMap,
};

use crate::{
    BoxError, Context, Result, Watched, error_texts,
    watched::{Query, Subscription},
};

/// A type that can be an argument or a reply. Every type with serde's two traits is one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the argument or the reply of a method",
    label = "this needs serde's `Serialize` and `Deserialize`, and `Send`",
    note = "add `#[derive(serde::Serialize, serde::Deserialize)]` to `{Self}`"
)]
pub trait Message: Serialize + DeserializeOwned + Send + 'static {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + Send + 'static> Message for T {}

/// A net/rpc service, for [`ServerBuilder::service`](crate::ServerBuilder::service). [`service`](crate::service) implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a net/rpc service",
    note = "wrap the implementation of a trait `Greeter` in `GreeterServer::new(…)`; a server of tonic goes to `grpc(…)`"
)]
pub trait Service {
    /// Returns the methods with their handlers.
    fn methods(self) -> Vec<Method>;
}

/// A method is a service by itself, for a handler without a trait.
impl Service for Method {
    fn methods(self) -> Vec<Method> {
        vec![self]
    }
}

/// A net/rpc method and its handler.
pub struct Method {
    pub(crate) name: &'static str,
    pub(crate) is_repeatable: bool,
    pub(crate) handler: Handler,
}

/// Decodes an argument, and starts a handler.
#[derive(Clone)]
pub(crate) enum Handler {
    Call(Arc<Start<HandlerFuture>>),
    Watch(Arc<Start<Result<Subscribing, Fault>>>),
}

type Subscribing = BoxFuture<'static, Result<Subscription, Fault>>;

type Start<T> = dyn Fn(Context, &[u8]) -> T + Send + Sync;

/// Capacity with which a message is encoded. Most need no more.
const MESSAGE_BYTES: usize = 256;

impl Method {
    /// Makes a method that must not run twice. `name` is `Service.Method`.
    pub fn once<A: Message, R: Message, F>(
        name: &'static str,
        handler: impl Fn(Context, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let start = move |context, body: &[u8]| {
            let handling = match decode(name, body) {
                Ok(argument) => handler(context, argument),
                Err(fault) => return HandlerFuture::ready(Err(fault)),
            };
            HandlerFuture::pending(async move {
                let reply = handling.await.map_err(|error| error_texts::of_handler(name, &error))?;
                Ok(Answer::Now(Reply::value(Uninterrupted(Cell::new(Some(reply))))))
            })
        };
        Self { name, is_repeatable: false, handler: Handler::Call(Arc::new(start)) }
    }

    /// Makes a method that may run twice.
    pub fn repeatable<A: Message, R: Message, F>(
        name: &'static str,
        handler: impl Fn(Context, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        Self { is_repeatable: true, ..Self::once(name, handler) }
    }

    /// Makes a blocking query. Its handler chooses the value to watch, and runs again before a change is sent.
    pub fn watch<A: Message, V: Message, F>(
        name: &'static str,
        handler: impl Fn(Context, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Watched<V>>> + Send + 'static,
    {
        let start = move |context, body: &[u8]| {
            let query: Query<A> = decode(name, body)?;
            let seen = query.seen();
            let wait = query.wait();
            let handling = handler(context, query.argument);
            Ok(Box::pin(async move {
                let watched = handling.await.map_err(|error| error_texts::of_handler(name, &error))?;
                Ok(watched.subscribe(seen, wait))
            }) as Subscribing)
        };
        Self { name, is_repeatable: true, handler: Handler::Watch(Arc::new(start)) }
    }
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Method").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A reply that the connection encodes straight into its output.
///
/// A connection interrupts a long encoding by unwinding, which would poison a lock that the user's `Serialize` holds. So this encoding has
/// no time limit. It also drops the reply, because the connection catches a panic only while it encodes.
struct Uninterrupted<R>(Cell<Option<R>>);

impl<R: Serialize> Encode for Uninterrupted<R> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let encoded = self.0.take().and_then(|reply| proconsul_budget::within(Duration::MAX, || reply.encode(out)));
        encoded.unwrap_or_else(|| Err(serde::ser::Error::custom("the reply was encoded before")))
    }
}

pub(crate) fn decode<A: DeserializeOwned>(method: &str, body: &[u8]) -> Result<A, Fault> {
    decoding_request(|| from_slice(body))
        .map_err(|error| error_texts::refused(format_args!("the argument of {method} cannot be decoded: {error}")))
}

pub(crate) fn encode(value: &(impl Encode + ?Sized)) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = Vec::with_capacity(MESSAGE_BYTES);
    value.encode(&mut bytes)?;
    Ok(bytes)
}

/// The argument of a method without parameters. It is written as Go writes an empty struct, and any value is read as it.
#[derive(Debug)]
pub struct NoArgument;

impl Serialize for NoArgument {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_map(Some(0))?.end()
    }
}

impl<'de> Deserialize<'de> for NoArgument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self)
    }
}

/// Compiles only for a [`Message`]. The macro calls it with the span of the user's type.
pub const fn is_message<T: Message>() {}

/// Converts the error of a handler. The macro calls it with the span of the user's return type.
pub fn boxed_error<T>(result: Result<T, impl Into<BoxError>>) -> Result<T> {
    result.map_err(Into::into)
}
