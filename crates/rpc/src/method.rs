//! A net/rpc service as a list of methods, each with its handler.
pub(crate) mod arguments; // callers with fewer or more optional arguments
mod by_value; // one compile error for a `Context` that is taken by value
mod handler; // typed handlers as functions of bytes
mod replies; // encodes a stream of replies
mod signature; // what a server and a client both know about a method

use std::{fmt, future::Future, sync::Arc};

use proconsul_msgpack::EncodeError;
use proconsul_netrpc::internal::Arity;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, IgnoredAny},
    ser::SerializeMap,
};

pub use self::{
    by_value::{NamedContext, NotContext, OwnContext, check as check_context},
    handler::{ErrorBody, replying, streaming, typed_error, watching},
    signature::{Is, NotOption, NotResult, Parameter, Returns, Signature},
};
pub(crate) use self::{
    handler::{HandlerFailure, Start},
    replies::{Items, PollFrame},
};
use crate::{Context, Result, Watched, codec::Codec};

/// A type that can be an argument or a reply of a service trait. It is implemented for every type that meets its bounds, so you only need
/// to derive `Serialize` and `Deserialize`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the argument or the reply of a method",
    label = "this needs serde's `Serialize` and `Deserialize`, and `Send`",
    note = "add `#[derive(serde::Serialize, serde::Deserialize)]` to `{Self}`",
    note = "a stream is written `Streaming<Item>`, without an alias, and a `typed_error` needs these derives too"
)]
pub trait Message: Serialize + DeserializeOwned + Send + 'static {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + Send + 'static> Message for T {}

/// A net/rpc service, for [`ServerBuilder::service`](crate::ServerBuilder::service). The servers that [`service`](crate::service) generates
/// implement this trait. It is unrelated to tower's `Service`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a net/rpc service",
    note = "wrap the implementation of a trait `Greeter` in `GreeterServer::new(…)`; a server of tonic goes to `grpc(…)`"
)]
pub trait Service {
    /// Returns the methods with their handlers.
    fn methods(self) -> Vec<Method>;
}

/// Lets a server take a single method, without a service trait.
impl Service for Method {
    fn methods(self) -> Vec<Method> {
        vec![self]
    }
}

/// A net/rpc method with its handler. Use it to serve a closure without declaring a service trait, and call it with
/// [`Client::call`](crate::Client::call).
pub struct Method {
    pub(crate) signature: Signature,
    /// The method's total and required numbers of arguments, cached from `signature` because every call needs them.
    pub(crate) arity: Arity,
    /// Its calls run in their connection's task.
    pub(crate) is_inline: bool,
    pub(crate) handler: Arc<dyn Start>,
    /// A function that tests whether a request body decodes as the method's arguments, used to adapt callers with more or fewer arguments.
    ///
    /// It is `None` for a method made from a closure, whose body is never adapted.
    pub(crate) fits: Option<Fits>,
    pub(crate) settle: Settle,
    pub(crate) offers: crate::codec::OffersTo,
}

/// A function that rewrites a method's request body so that tower layers and the handler decode the same value from it. It is
/// [`codec::settle`](crate::codec::settle), instantiated for the body's type.
type Settle = fn(&[u8], usize) -> Result<Option<Vec<u8>>, EncodeError>;

/// Says whether a body decodes as the arguments, under a limit on the size of messages.
type Fits = fn(Codec, &[u8], usize) -> bool;

impl Method {
    /// Creates a unary method that is not idempotent, so its calls must not run twice. `name` has the form `Service.Method`.
    pub fn once<A: Message, R: Message, F>(
        name: &'static str,
        handler: impl Fn(Context, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let signature = Signature::plain::<A, R>(name, false, Returns::Reply);
        Self { fits: None, ..replying(signature, move |context, argument, _| handler(context, argument)) }
    }

    /// Creates a unary method that is repeatable: a read, or a write with an idempotency key. `name` has the form `Service.Method`.
    ///
    /// This sets only what the server's layers see in [`Context::is_repeatable`]. For hedging and resending, call the method with
    /// [`Client::call_repeatable`](crate::Client::call_repeatable).
    pub fn repeatable<A: Message, R: Message, F>(
        name: &'static str,
        handler: impl Fn(Context, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let signature = Signature::plain::<A, R>(name, true, Returns::Reply);
        Self { fits: None, ..replying(signature, move |context, argument, _| handler(context, argument)) }
    }

    /// Creates a method for [`Client::watch`](crate::Client::watch). The handler returns the value to watch. It runs for each long poll,
    /// and again before a change is sent, so it should have no side effects.
    pub fn watch<A: Message, V: Message, F>(
        name: &'static str,
        handler: impl Fn(Context, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Watched<V>>> + Send + 'static,
    {
        let signature = Signature::plain::<A, V>(name, true, Returns::Watched);
        Self { fits: None, ..watching(signature, move |context, argument, _| handler(context, argument)) }
    }

    /// Runs this method's calls in their connection's task, and not in tasks of their own.
    ///
    /// While such a call decodes, computes or blocks, the connection's other calls and its pings wait. A streaming call always gets its own
    /// task.
    ///
    /// ```
    /// let price = proconsul_rpc::Method::once("Shop.Price", async |_, _item: String| Ok(3)).inline();
    /// ```
    #[must_use]
    pub fn inline(self) -> Self {
        Self { is_inline: true, ..self }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.signature.name
    }

    /// Returns true if `body` can go to the handler without adding or removing arguments. `sent` is the number of arguments that the caller
    /// has announced, if any. False means that a closer look is needed.
    #[inline]
    pub(crate) fn takes_as_it_is(&self, body: &[u8], sent: Option<Arity>) -> bool {
        let is_within_query = self.signature.returns == Returns::Watched && sent.is_none();
        self.fits.is_none() || (!is_within_query && arguments::is_as_declared(body, sent, self.arity))
    }
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Method").field("name", &self.name()).finish_non_exhaustive()
    }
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

/// Lets the constructor of the generated server `S` accept either an implementation of its trait or an `Arc` of one. You do not need to
/// implement it.
///
/// The compiler infers `Implementation` from the argument. If both a type `T` and `Arc<T>` implement the service, name the one that you mean,
/// as in `ShopServer::<Arc<T>>::new(shared)`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not implement this service",
    label = "pass an implementation of the trait, or an `Arc` of one"
)]
pub trait IntoShared<Implementation, S> {
    /// Wraps the implementation in an `Arc`, unless it is already in one.
    fn into_shared(self) -> Arc<Implementation>;
}

impl<Implementation, S: Service> IntoShared<Implementation, S> for Implementation {
    fn into_shared(self) -> Arc<Self> {
        Arc::new(self)
    }
}

impl<Implementation, S: Service> IntoShared<Implementation, S> for Arc<Implementation> {
    fn into_shared(self) -> Self {
        self
    }
}
