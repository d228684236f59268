//! Keys of a request's header that only services other than Consul's use. Go's codec neither writes nor reads them.
use std::fmt;

use bytes::Bytes;
use proconsul_compact::Version;

/// An encoded argument: `start`, and then `tail`.
#[derive(Clone, Debug, Default)]
pub struct Payload {
    /// The beginning, or all of a small body.
    pub start: Vec<u8>,
    /// The rest of a large body, which a stream may write without a copy.
    pub tail: Option<Bytes>,
    /// `Arguments` and `Streams`.
    pub form: Form,
}

impl Payload {
    /// Returns the encoded size.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.start.len() + self.tail.as_ref().map_or(0, Bytes::len)
    }
}

/// An argument that each attempt gets in the form that its server understands.
pub trait Payloads: Send + Sync {
    /// Returns the argument for a server that has agreed on this version of the compact form of values, or on none.
    ///
    /// # Errors
    /// The reason why such a server cannot be sent this value.
    fn payload(&self, compact: Option<Version>) -> Result<&Payload, String>;

    /// Returns the parts that follow the [`payload`](Self::payload), if the argument has large fields that are written without a copy.
    fn continuation(&self, _compact: Option<Version>) -> &[Payload] {
        &[]
    }
}

impl Payloads for Payload {
    fn payload(&self, _compact: Option<Version>) -> Result<&Payload, String> {
        Ok(self)
    }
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
