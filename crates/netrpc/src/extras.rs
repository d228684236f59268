//! Parts of a request that only `proconsul-rpc` services use. Go's codec neither writes nor reads their header keys.
use std::{borrow::Cow, fmt};

use bytes::Bytes;
use proconsul_compact::Version;

/// The encoded argument of one request: `start`, and then each part of `rest`.
#[derive(Clone, Debug, Default)]
pub struct Payload<'a> {
    /// The first part of the body. For a small body, this is the whole body.
    pub start: Cow<'a, [u8]>,
    /// The chunks of a large request body that follow `start`. They are reference-counted, so a stream can write them without a copy.
    pub rest: Vec<Bytes>,
    /// The method's signature as the caller knows it, which is sent in the header keys `Arguments` and `Streams`.
    pub form: Form,
}

impl Payload<'_> {
    /// Returns the encoded size.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.start.len() + self.rest.iter().map(Bytes::len).sum::<usize>()
    }

    /// Returns the same payload for another request, without copying a byte.
    #[inline]
    pub fn share(&self) -> Payload<'_> {
        Payload { start: Cow::Borrowed(&self.start), rest: self.rest.clone(), form: self.form }
    }
}

impl<'a> From<&'a [u8]> for Payload<'a> {
    #[inline]
    fn from(body: &'a [u8]) -> Self {
        Self { start: Cow::Borrowed(body), ..Self::default() }
    }
}

/// The argument of a call, which can be encoded for each attempt in the format that the attempt's server supports.
pub trait Payloads: Send + Sync {
    /// Returns the call's argument, encoded for one server. `compact` is the version of `proconsul-rpc`'s own binary format that the server
    /// has negotiated, or `None` if it supports only MessagePack.
    ///
    /// # Errors
    /// The value cannot be represented in the encoding that this server supports. The error says why.
    fn payload(&self, compact: Option<Version>) -> Result<Payload<'_>, String>;
}

impl fmt::Debug for dyn Payloads + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Payloads")
    }
}

/// A summary of an RPC method's signature as the client knows it: the number of arguments, and which directions stream.
///
/// It is sent with the request, because the server may have been built from another version of the service definition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Form {
    /// The number of arguments. It is sent in the header key `Arguments`, as a list of two numbers.
    pub arguments: Option<Arity>,
    /// Which directions are streaming, as the bit flags [`Self::REPLIES`] and [`Self::REQUESTS`], or 0 for a unary method. It is sent in
    /// the header key `Streams`.
    pub streams: u8,
}

impl Form {
    /// The method has a stream of replies.
    pub const REPLIES: u8 = 1;
    /// The method has a stream of requests.
    pub const REQUESTS: u8 = 2;
}

/// The number of a method's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arity {
    /// The total number of arguments, including optional ones.
    pub all: u8,
    /// The number of arguments up to and including the last argument that is not optional.
    pub required: u8,
}
