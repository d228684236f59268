//! What a server and a client both know about a method. The macro writes one constant of it for each method.
use std::marker::PhantomData;

use proconsul_netrpc::internal::{Arity, Form};

use crate::{Message, codec::Codec, schema::Traced};

/// A method without its handler.
#[derive(Clone, Copy, Debug)]
pub struct Signature {
    /// `Service.Method`.
    pub name: &'static str,
    /// The method may run twice.
    pub is_repeatable: bool,
    /// The dialect of MessagePack that the method's service declares for its arguments and replies.
    pub codec: Codec,
    /// The arguments, without the context and the stream of requests.
    pub parameters: &'static [Parameter],
    /// The item type of the method's request stream, as a handle for building its schema, or `None` if the method does not stream requests.
    pub requests: Option<Traced>,
    /// The number of its replies.
    pub returns: Returns,
    /// The type of each reply.
    pub reply: Traced,
    /// The type of its error, if clients get more than the text.
    pub error: Option<Traced>,
}

/// What a method returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Returns {
    /// One reply.
    Reply,
    /// A stream of replies.
    Replies,
    /// A value to watch.
    Watched,
}

/// An argument of a method.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// Its name in the trait, which is not on the wire.
    pub name: &'static str,
    /// Its type is an `Option`.
    pub is_option: bool,
    /// The argument's type, as a type-erased handle from which its schema is built.
    pub traced: Traced,
}

impl Signature {
    /// Returns the signature of a method that is made from a closure instead of a service trait. Its single argument is the whole request
    /// body.
    pub(crate) const fn plain<A: Message, R: Message>(
        name: &'static str,
        is_repeatable: bool,
        returns: Returns,
    ) -> Self {
        let parameters = const { &[Parameter { name: "argument", is_option: false, traced: Traced::of::<A>() }] };
        let reply = Traced::of::<R>();
        Self { name, is_repeatable, codec: Codec::Consul, parameters, requests: None, returns, reply, error: None }
    }

    /// The macro allows at most 16 arguments, as serde does for a tuple.
    pub(crate) fn arity(&self) -> Arity {
        let required = self.parameters.iter().rposition(|parameter| !parameter.is_option).map_or(0, |last| last + 1);
        Arity { all: self.parameters.len() as u8, required: required as u8 }
    }

    /// Returns bit flags that say whether the method streams its replies and its requests. They are sent as `Streams` in the request
    /// header.
    pub(crate) fn streams(&self) -> u8 {
        u8::from(self.returns == Returns::Replies) * Form::REPLIES + u8::from(self.requests.is_some()) * Form::REQUESTS
    }
}

/// `Is::<T>::OPTION` is true for an `Option`, also behind an alias: an inherent constant is preferred to the one of [`NotOption`].
#[derive(Debug)]
pub struct Is<T>(PhantomData<T>);

impl<T> Is<Option<T>> {
    /// Makes `Is::<T>::OPTION` true if `T` is an `Option`, by taking precedence over the trait constant that is false.
    pub const OPTION: bool = true;
}

/// Makes `Is::<T>::OPTION` false for every type other than `Option`, for which an inherent constant takes precedence.
pub trait NotOption {
    /// False, because the tested type is not an `Option`.
    const OPTION: bool = false;
}

impl<T> NotOption for Is<T> {}

impl<T, E> Is<Result<T, E>> {
    /// Makes `Is::<T>::RESULT` true if `T` is a `Result`, by taking precedence over the trait constant that is false.
    pub const RESULT: bool = true;
}

/// Makes `Is::<T>::RESULT` false for every type other than `Result`, for which an inherent constant takes precedence.
pub trait NotResult {
    /// False, because the tested type is not a `Result`.
    const RESULT: bool = false;
}

impl<T> NotResult for Is<T> {}
