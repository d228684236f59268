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
    /// The form of all its messages.
    pub codec: Codec,
    /// The arguments, without the context and the stream of requests.
    pub parameters: &'static [Parameter],
    /// The items of its stream of requests.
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
    /// Its type.
    pub traced: Traced,
}

impl Signature {
    /// Returns the signature of a method without a trait, whose one argument is the whole body.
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

    /// Returns the value of the header's key `Streams`.
    pub(crate) fn streams(&self) -> u8 {
        u8::from(self.returns == Returns::Replies) * Form::REPLIES + u8::from(self.requests.is_some()) * Form::REQUESTS
    }
}

/// `Is::<T>::OPTION` is true for an `Option`, also behind an alias: an inherent constant is preferred to the one of [`NotOption`].
#[derive(Debug)]
pub struct Is<T>(PhantomData<T>);

impl<T> Is<Option<T>> {
    /// See [`Is`].
    pub const OPTION: bool = true;
}

/// See [`Is`].
pub trait NotOption {
    /// See [`Is`].
    const OPTION: bool = false;
}

impl<T> NotOption for Is<T> {}

impl<T, E> Is<Result<T, E>> {
    /// See [`Is`].
    pub const RESULT: bool = true;
}

/// As [`NotOption`], for a `Result`.
pub trait NotResult {
    /// See [`Is`].
    const RESULT: bool = false;
}

impl<T> NotResult for Is<T> {}
