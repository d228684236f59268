//! Keys of a request's header that only services other than Consul's use. Go's codec neither writes nor reads them.
use std::{borrow::Cow, fmt};

use bytes::Bytes;
use proconsul_compact::Version;

/// The encoded argument of one request: `start`, and then each part of `rest`.
#[derive(Clone, Debug, Default)]
pub struct Payload<'a> {
    /// The beginning, or all of a small body.
    pub start: Cow<'a, [u8]>,
    /// The further parts of a large body, which a stream may write without a copy.
    pub rest: Vec<Bytes>,
    /// `Arguments` and `Streams`.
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

/// An argument that each attempt gets in the form that its server understands.
pub trait Payloads: Send + Sync {
    /// Returns the argument for a server that has agreed on this version of the compact form of values, or on none.
    ///
    /// # Errors
    /// The reason why such a server cannot be sent this value.
    fn payload(&self, compact: Option<Version>) -> Result<Payload<'_>, String>;
}

impl fmt::Debug for dyn Payloads + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Payloads")
    }
}

/// The method as the caller knows it, which may be another version than the server has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Form {
    /// `Arguments`, a list of two numbers.
    pub arguments: Option<Arity>,
    /// `Streams`: the sum of [`Self::REPLIES`] and [`Self::REQUESTS`], or 0.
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
    /// All arguments.
    pub all: u8,
    /// The arguments up to the last one that is not optional.
    pub required: u8,
}
