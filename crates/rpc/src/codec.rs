//! The forms in which a service's messages can travel.
//!
//! A service *declares* one of two dialects of MessagePack, which every peer may use. Two peers that are built with this crate use the
//! compact form instead. A compact message is recognized by its first bytes, so a decoder only needs to know the declared form.
#[cfg(feature = "standard-msgpack")]
mod standard; // rmp-serde, within limits

use proconsul_compact::{
    Budget, ELEMENT_BYTES, EncodeVerdict, Gaps, Offers, Version, byte_strings, check_received_as_messagepack,
    check_sent_as_messagepack, check_some_is_kept, encode_verified, has_two_forms, have_same_contents, is_compact,
};
use proconsul_msgpack::{
    DecodeError, EncodeError, REQUEST_MEMORY_BYTES_MAX,
    internal::{decoding_message, expanding_up_to, from_slice_with_path, with_path},
};
use proconsul_netrpc::client::REPLY_BYTES_MAX;
use serde::{Serialize, de::DeserializeOwned};

use crate::{BoxError, Result};

/// The default limit on the encoded size of a net/rpc request or of a stream's item, in bytes: 16 MiB.
pub const MESSAGE_BYTES_MAX: usize = proconsul_netrpc::BODY_BYTES_MAX;

/// The highest value to which the user can raise the size limit of a net/rpc message (`netrpc_message_bytes_max`). It is half of the bytes
/// that a connection may buffer for incomplete requests.
pub(crate) const MESSAGE_BYTES_CEILING: usize = proconsul_netrpc::server::HELD_BYTES_MAX / 2;

/// Capacity with which a message is encoded. Most need no more.
pub(crate) const MESSAGE_BYTES: usize = 256;

/// The advice in the error message for a value that MessagePack cannot carry, but this library's own compact encoding can.
const USE_COMPACT_PEER: &str = "connect directly to a peer that is built with proconsul-rpc";

/// [`proconsul_compact::offers_to`], instantiated for a handler's argument type.
///
/// It returns how the byte strings and map keys of a request are presented to that type, so that a tower layer that decodes the request as
/// another type gets the same values.
pub(crate) type OffersTo = fn(&[u8], Budget) -> Offers;

/// The wire encoding of a net/rpc service's arguments and replies: a dialect of MessagePack, or this library's compact encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// The dialect of HashiCorp's Go codec.
    Consul,
    /// Standard MessagePack, with structs as maps of field names, as `rmp_serde::to_vec_named` writes them.
    #[cfg(feature = "standard-msgpack")]
    Standard,
    /// The encoding of `proconsul-compact`, used between two peers built with this crate.
    ///
    /// A message that contains one of `proconsul-msgpack`'s Go-compatible types, such as `GoStr`, falls back to Consul's MessagePack.
    Compact,
    /// The encoding of `proconsul-compact`, for a service with the option `standard_msgpack`.
    ///
    /// A message that contains one of `proconsul-msgpack`'s Go-compatible types, such as `GoStr`, falls back to standard MessagePack.
    #[cfg(feature = "standard-msgpack")]
    CompactOrStandard,
}

/// Whether a message is a request or a reply, with the receiver's `netrpc_message_bytes_max`. Together they determine how much memory the
/// decoded message may take.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    Request(usize),
    Reply(usize),
}

impl Limit {
    /// Returns the fixed part of the memory budget for decoding a message. The whole budget is this amount plus 16 times the encoded size.
    ///
    /// The fixed part is four times the maximum size of a request or a reply. A lower size limit than the default does not reduce it.
    #[inline]
    fn memory_bytes(self) -> usize {
        let (setting, scale) = match self {
            Self::Request(setting) => (setting, 1),
            Self::Reply(setting) => (setting, REPLY_BYTES_MAX / MESSAGE_BYTES_MAX),
        };
        setting.max(MESSAGE_BYTES_MAX).saturating_mul(scale * (REQUEST_MEMORY_BYTES_MAX / MESSAGE_BYTES_MAX))
    }

    #[inline]
    fn budget(self) -> Budget {
        match self {
            Self::Request(_) => Budget::of_request(self.memory_bytes()),
            Self::Reply(_) => Budget::of_reply(self.memory_bytes()),
        }
    }

    #[cold]
    fn exceeded(self) -> BoxError {
        let memory = self.memory_bytes();
        let (what, whose) = match self {
            Self::Request(_) => (
                format!("has too many strings, lists and map entries (above {}), or ", memory / ELEMENT_BYTES),
                "server",
            ),
            Self::Reply(_) => (String::new(), "client"),
        };
        let remedy = format!("send it in parts, or raise the {whose}'s netrpc_message_bytes_max");
        format!("it {what}would take more than {} MiB of memory: {remedy}", memory >> 20).into()
    }
}

impl Codec {
    /// Returns the encoding to use with a peer: `proconsul-compact`'s if the peer has negotiated a version of it (`compact`), and otherwise
    /// the service's dialect of MessagePack.
    ///
    /// ```
    /// use proconsul_rpc::internal::Codec;
    ///
    /// assert_eq!(Codec::Consul.agreed(None), Codec::Consul);
    /// ```
    #[inline]
    #[must_use]
    pub fn agreed(self, compact: Option<Version>) -> Self {
        let [declared, preferred] = match self {
            Self::Consul | Self::Compact => [Self::Consul, Self::Compact],
            #[cfg(feature = "standard-msgpack")]
            Self::Standard | Self::CompactOrStandard => [Self::Standard, Self::CompactOrStandard],
        };
        if compact.is_some() { preferred } else { declared }
    }

    /// Returns true if this codec uses `proconsul-compact`'s encoding where it can, and false if it always uses MessagePack.
    #[inline]
    fn prefers_compact(self) -> bool {
        self != self.declared()
    }

    /// Returns the service's dialect of MessagePack, Consul's or the standard one, which is used with peers that lack the compact encoding.
    #[inline]
    pub(crate) fn declared(self) -> Self {
        self.agreed(None)
    }

    /// Returns the codec for everything that is sent in response to `request`: `proconsul-compact`'s encoding if the request uses it, and
    /// otherwise the service's dialect of MessagePack.
    #[inline]
    pub(crate) fn replying_to(self, request: &[u8]) -> Self {
        self.agreed(is_compact(request).then_some(Version::LATEST))
    }

    /// Encodes one value.
    pub fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, EncodeError> {
        let mut bytes = Vec::with_capacity(MESSAGE_BYTES);
        self.encode_into(&mut bytes, value)?;
        Ok(bytes)
    }

    fn encode_into(self, out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), EncodeError> {
        if self.prefers_compact() && proconsul_compact::encode_into(out, value)? == EncodeVerdict::Written {
            return Ok(());
        }
        self.encode_declared(out, value)
    }

    /// Encodes `value` into `out`, for a receiver that will decode it as a `T`.
    ///
    /// Some types, such as IP addresses, have both a text and a binary serde representation. Knowing `T` lets the compact encoding leave
    /// out the binary ones that the receiver does not need.
    #[inline]
    pub(crate) fn encode_as<T: Serialize + DeserializeOwned>(
        self,
        out: &mut Vec<u8>,
        value: &impl Serialize,
    ) -> Result<(), EncodeError> {
        if self.prefers_compact() && encode_verified::<T>(out, None, value)? == EncodeVerdict::Written {
            return Ok(());
        }
        self.encode_declared_as::<T>(out, value)
    }

    /// Appends a value in the service's dialect of MessagePack. Fails if a `T` would read it as another value, such as `None` for
    /// `Some(None)`.
    #[inline(never)]
    fn encode_declared_as<T: Serialize + DeserializeOwned>(
        self,
        out: &mut Vec<u8>,
        value: &impl Serialize,
    ) -> Result<(), EncodeError> {
        let start = out.len();
        self.encode_declared(out, value)?;
        let read_back = || self.decode_declared::<T>(&out[start..], Limit::Reply(MESSAGE_BYTES_CEILING)).ok();
        let checked = check_some_is_kept(value, read_back).and_then(|()| check_sent_as_messagepack(value, read_back));
        checked.inspect_err(|_| out.truncate(start))
    }

    #[inline(never)]
    fn encode_declared(self, out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), EncodeError> {
        match self.declared() {
            #[cfg(feature = "standard-msgpack")]
            Self::Standard => standard::encode(out, value),
            _ => proconsul_msgpack::encode_into(out, value).map_err(with_remedy),
        }
    }

    /// Encodes an argument, a reply or a stream item into `out`. Fails if its receiver would decode it as another value.
    ///
    /// A UUID or an IP address is longer in `proconsul-compact`'s encoding than in MessagePack. So a message above `bytes_max` is sent as
    /// MessagePack instead, if a trial decode shows that its value is unchanged there.
    #[inline]
    pub(crate) fn encode_message<T: Serialize + DeserializeOwned>(
        self,
        out: &mut Vec<u8>,
        value: &T,
        bytes_max: usize,
    ) -> Result<(), EncodeError> {
        self.encode_message_with_gaps(out, None, value, bytes_max)
    }

    /// Like [`encode_message`](Self::encode_message), but avoids copying `Bytes` fields that use [`shared_bytes`](crate::shared_bytes).
    ///
    /// The compact encoding leaves their contents out of `out`, and records them with their offsets in `gaps`. MessagePack copies them.
    #[inline]
    pub(crate) fn encode_message_with_gaps<T: Serialize + DeserializeOwned>(
        self,
        out: &mut Vec<u8>,
        mut gaps: Option<&mut Gaps>,
        value: &T,
        bytes_max: usize,
    ) -> Result<(), EncodeError> {
        let start = out.len();
        if !self.prefers_compact() || encode_verified::<T>(out, gaps.as_deref_mut(), value)? != EncodeVerdict::Written {
            return self.encode_declared_as::<T>(out, value);
        }
        if out.len() - start + gaps.as_deref().map_or(0, Gaps::bytes) > bytes_max
            && let Some(declared) = self.declared().encode_if_exact(value)
        {
            out.truncate(start);
            out.extend(declared);
            if let Some(gaps) = gaps {
                *gaps = Gaps::default();
            }
        }
        Ok(())
    }

    #[cold]
    fn encode_if_exact<T: Serialize + DeserializeOwned>(self, value: &T) -> Option<Vec<u8>> {
        let encoded = self.encode(value).ok()?;
        have_same_contents(&self.decode::<T>(&encoded).ok()?, value).then_some(encoded)
    }

    /// Fails if the argument must be sent as MessagePack, but would not decode from it.
    ///
    /// That happens to a type such as `IpAddr` inside serde's `tag`, `untagged` or `flatten`, which only `proconsul-compact`'s encoding can
    /// carry.
    ///
    /// A Rust server also refuses a UUID there whose bytes are valid UTF-8. Such an argument is still sent, because a Go server can read
    /// it.
    pub(crate) fn check_argument<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<(), EncodeError> {
        let arrives = |codec: Self| codec.encode(value).is_ok_and(|encoded| codec.decode::<T>(&encoded).is_ok());
        let is_suspect = !self.prefers_compact() && has_two_forms(value) && !byte_strings(value, false).has_text;
        if is_suspect && self.encode(value).is_ok() && !arrives(self) && arrives(self.agreed(Some(Version::LATEST))) {
            let text = "MessagePack cannot carry a type such as an address under `tag`, `untagged` or `flatten`";
            return Err(EncodeError::Custom(format!("{text}: {USE_COMPACT_PEER}").into()));
        }
        Ok(())
    }

    /// Decodes what a server has sent, with the default limit.
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T> {
        self.decode_within(bytes, Limit::Reply(MESSAGE_BYTES_MAX))
    }

    /// Decodes a type without `Serialize`.
    #[inline]
    pub(crate) fn decode_within<T: DeserializeOwned>(self, bytes: &[u8], limit: Limit) -> Result<T> {
        self.decode_by(bytes, limit, |bytes, budget| proconsul_compact::decode(bytes, budget))
    }

    /// Decodes a request as a `T` for a tower layer, which must see the same values as the handler. [`settle`] must already have removed
    /// any choice between text and binary representations from `bytes`.
    pub(crate) fn decode_like<T: DeserializeOwned>(self, bytes: &[u8], limit: Limit, handler: OffersTo) -> Result<T> {
        self.decode_by(bytes, limit, |bytes, budget| proconsul_compact::decode_like(bytes, budget, handler))
    }

    /// Decodes an argument, a reply or an item.
    #[inline]
    pub(crate) fn decode_message<T: Serialize + DeserializeOwned>(self, bytes: &[u8], limit: Limit) -> Result<T> {
        let value: T =
            self.decode_by(bytes, limit, |bytes, budget| proconsul_compact::decode_verified(bytes, budget))?;
        if is_compact(bytes) {
            return Ok(value);
        }
        let round_trip = || self.decode_declared(&self.declared().encode(&value).ok()?, limit).ok();
        check_received_as_messagepack(&value, limit.budget(), round_trip)
            .map_err(|error| with_path(&error, error.path()))?;
        if let Limit::Request(bytes_max) = limit
            && self.declared() == Self::Consul
        {
            proconsul_compact::check_fallback(&value, bytes.len(), bytes_max)?;
        }
        Ok(value)
    }

    #[inline]
    fn decode_by<T: DeserializeOwned>(
        self,
        bytes: &[u8],
        limit: Limit,
        compact: impl FnOnce(&[u8], Budget) -> Result<T, proconsul_compact::DecodeError>,
    ) -> Result<T> {
        if !is_compact(bytes) {
            return self.decode_declared(bytes, limit);
        }
        compact(bytes, limit.budget()).map_err(|error| {
            if error.is_too_large() { limit.exceeded() } else { with_path(&error, error.path()).into() }
        })
    }

    #[inline(never)]
    fn decode_declared<T: DeserializeOwned>(self, bytes: &[u8], limit: Limit) -> Result<T> {
        let decode = || expanding_up_to(limit.memory_bytes(), || from_slice_with_path(bytes));
        let decoded = match (self.declared(), limit) {
            #[cfg(feature = "standard-msgpack")]
            (Self::Standard, _) => return standard::decode(bytes, limit),
            (_, Limit::Request(_)) => decoding_message(limit.memory_bytes(), decode),
            (_, Limit::Reply(_)) => decode(),
        };
        decoded.map_err(|(error, path)| match error {
            DecodeError::TooLarge | DecodeError::TooSparse => limit.exceeded(),
            other => with_path(&other, &path).into(),
        })
    }
}

/// Rewrites a request of type `T` so that it can be decoded in only one way, and tower layers see the same value as the handler.
///
/// A compact message may carry a value such as an IP address both as text and in binary, and this selects one of the two. Returns `None` if
/// the request is already unambiguous.
pub(crate) fn settle<T: Serialize + DeserializeOwned>(
    body: &[u8],
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, EncodeError> {
    proconsul_compact::settle::<T>(body, Limit::Request(bytes_max).budget())
}

/// Adds advice on what to do to the error for a number that is too wide for Consul's dialect of MessagePack. Other errors are returned
/// unchanged.
pub(crate) fn with_remedy(error: EncodeError) -> EncodeError {
    match error {
        EncodeError::TooWide => {
            let remedy = format!("{USE_COMPACT_PEER}, or declare the service with `standard_msgpack`");
            EncodeError::Custom(format!("{error} in Consul's dialect: {remedy}").into())
        }
        other => other,
    }
}

/// The codec of `#[service(standard_msgpack)]`.
#[cfg(feature = "standard-msgpack")]
#[doc(hidden)]
#[macro_export]
macro_rules! __standard_msgpack {
    () => {
        $crate::__private::Codec::Standard
    };
}

/// The codec of `#[service(standard_msgpack)]`.
#[cfg(not(feature = "standard-msgpack"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __standard_msgpack {
    () => {
        ::core::compile_error!("`standard_msgpack` needs the feature `standard-msgpack` of proconsul-rpc")
    };
}
