//! Defines the trait that converts between Rust structures and protobuf messages, and implements it for strings, numbers, times, lists
//! and maps.

use std::collections::BTreeMap;

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Time};
use proconsul_structs::{GoDuration, List, Map, Secret, Shared, Token};
use prost_types::{Duration, Timestamp};

use crate::{ConvertError, Reason};

const NANOS_PER_SEC: i128 = 1_000_000_000;
const NANOS_MAX: u32 = 999_999_999;

/// A type of `proconsul-structs` that the protobuf type `P` mirrors.
///
/// Fields that the message lacks are dropped by `to_proto`, and have their default after `from_proto`.
/// `proconsul-structs` distinguishes a nil list or map from an empty one, and protobuf does not. `from_proto` chooses
/// as Consul does: nil if the elements are strings or numbers, and empty if they are messages.
pub trait Mirror<P>: Sized {
    /// True if an empty list or map with elements of this type converts from protobuf to nil, and not to an empty collection.
    const NONE_IS_NIL: bool = false;

    /// Converts to the protobuf form.
    ///
    /// # Errors
    /// Protobuf cannot represent the value: a string is not UTF-8, a number is too large for its field, or an enum
    /// value has no number.
    fn to_proto(&self) -> Result<P, ConvertError>;

    /// Converts to the form of `proconsul-structs`.
    ///
    /// # Errors
    /// The message has an unknown enum number, or a value that no peer writes.
    fn from_proto(proto: P) -> Result<Self, ConvertError>;
}

/// A type that converts from an absent message to its default value.
pub trait Part: Default {}

/// Marks a type whose `Option` converts to and from an optional protobuf message.
pub trait Optional {}

impl<T: Part + Mirror<P>, P> Mirror<Option<P>> for T {
    fn to_proto(&self) -> Result<Option<P>, ConvertError> {
        self.to_proto().map(Some)
    }

    fn from_proto(proto: Option<P>) -> Result<Self, ConvertError> {
        proto.map_or_else(|| Ok(Self::default()), Self::from_proto)
    }
}

impl<T: Optional + Mirror<P>, P> Mirror<Option<P>> for Option<T> {
    fn to_proto(&self) -> Result<Option<P>, ConvertError> {
        self.as_ref().map(T::to_proto).transpose()
    }

    fn from_proto(proto: Option<P>) -> Result<Self, ConvertError> {
        proto.map(T::from_proto).transpose()
    }
}

impl<T: Mirror<P>, P> Mirror<Box<P>> for Box<T> {
    fn to_proto(&self) -> Result<Box<P>, ConvertError> {
        T::to_proto(self).map(Box::new)
    }

    fn from_proto(proto: Box<P>) -> Result<Self, ConvertError> {
        T::from_proto(*proto).map(Box::new)
    }
}

impl<T> Optional for Box<T> {}

impl<T> Optional for Shared<T> {}

impl<T: Part + Mirror<P>, P> Mirror<P> for Shared<T> {
    fn to_proto(&self) -> Result<P, ConvertError> {
        T::to_proto(self)
    }

    fn from_proto(proto: P) -> Result<Self, ConvertError> {
        T::from_proto(proto).map(Self::from)
    }
}

impl<T: Mirror<P>, P> Mirror<Vec<P>> for List<T> {
    fn to_proto(&self) -> Result<Vec<P>, ConvertError> {
        self.iter().flatten().map(T::to_proto).collect()
    }

    fn from_proto(proto: Vec<P>) -> Result<Self, ConvertError> {
        if T::NONE_IS_NIL && proto.is_empty() {
            return Ok(None);
        }
        proto.into_iter().map(T::from_proto).collect::<Result<_, _>>().map(Some)
    }
}

impl<T: Mirror<P>, P> Mirror<BTreeMap<String, P>> for Map<T> {
    fn to_proto(&self) -> Result<BTreeMap<String, P>, ConvertError> {
        map_of(self.iter().flatten().map(|(key, value)| Ok((key.to_proto()?, value.to_proto()?))))
    }

    fn from_proto(proto: BTreeMap<String, P>) -> Result<Self, ConvertError> {
        if T::NONE_IS_NIL && proto.is_empty() {
            return Ok(None);
        }
        let convert = |(key, value)| Ok((GoStr::from_proto(key)?, T::from_proto(value)?));
        map_of(proto.into_iter().map(convert)).map(Some)
    }
}

impl Mirror<String> for GoStr {
    const NONE_IS_NIL: bool = true;

    fn to_proto(&self) -> Result<String, ConvertError> {
        self.to_str().map(str::to_owned).ok_or_else(|| Reason::NotUtf8.into())
    }

    fn from_proto(proto: String) -> Result<Self, ConvertError> {
        Ok(proto.into())
    }
}

impl Mirror<String> for Secret {
    fn to_proto(&self) -> Result<String, ConvertError> {
        self.reveal().to_proto()
    }

    fn from_proto(proto: String) -> Result<Self, ConvertError> {
        Ok(Self::new(proto))
    }
}

impl Mirror<String> for Token {
    fn to_proto(&self) -> Result<String, ConvertError> {
        self.reveal().to_proto()
    }

    fn from_proto(proto: String) -> Result<Self, ConvertError> {
        Ok(Self::new(proto))
    }
}

/// Empty bytes become nil.
impl Mirror<Bytes> for Option<Bytes> {
    fn to_proto(&self) -> Result<Bytes, ConvertError> {
        Ok(self.clone().unwrap_or_default())
    }

    fn from_proto(proto: Bytes) -> Result<Self, ConvertError> {
        Ok(Some(proto).filter(|bytes| !bytes.is_empty()))
    }
}

/// Defines the conversions between the number or boolean type of a Rust field and its protobuf type. They fail if a value does not fit.
macro_rules! plain {
    ($($ours:ty => $theirs:ty,)+) => {$(
        impl Mirror<$theirs> for $ours {
            const NONE_IS_NIL: bool = true;

            fn to_proto(&self) -> Result<$theirs, ConvertError> {
                <$theirs>::try_from(*self).map_err(|_| Reason::Range(stringify!($theirs)).into())
            }

            fn from_proto(proto: $theirs) -> Result<Self, ConvertError> {
                Self::try_from(proto).map_err(|_| Reason::Range(stringify!($ours)).into())
            }
        }
    )+};
}

plain! {
    bool => bool,
    i64 => i32,
    i64 => u32,
    u32 => u32,
    u64 => u32,
    u64 => u64,
}

/// Defines the conversion of optional numbers. Protobuf cannot distinguish unset from 0, so `None` converts back as
/// `Some(0)`, as in Consul.
macro_rules! plain_optional {
    ($($ours:ty => $theirs:ty,)+) => {$(
        impl Mirror<$theirs> for Option<$ours> {
            fn to_proto(&self) -> Result<$theirs, ConvertError> {
                self.unwrap_or_default().to_proto()
            }

            fn from_proto(proto: $theirs) -> Result<Self, ConvertError> {
                <$ours>::from_proto(proto).map(Some)
            }
        }
    )+};
}

plain_optional! {
    i64 => i32,
    u32 => u32,
}

impl Mirror<Duration> for GoDuration {
    fn to_proto(&self) -> Result<Duration, ConvertError> {
        // The remainder is below one billion, so it fits an `i32`.
        Ok(Duration { seconds: self.0 / NANOS_PER_SEC as i64, nanos: (self.0 % NANOS_PER_SEC as i64) as i32 })
    }

    /// A duration beyond Go's range becomes the longest one, as in Go's `AsDuration`.
    fn from_proto(proto: Duration) -> Result<Self, ConvertError> {
        let nanos = i128::from(proto.seconds) * NANOS_PER_SEC + i128::from(proto.nanos);
        Ok(Self(nanos.clamp(i64::MIN.into(), i64::MAX.into()) as i64))
    }
}

impl Part for GoDuration {}

impl Optional for GoDuration {}

/// Converts the instant. The time zone is lost.
impl Mirror<Timestamp> for Time {
    fn to_proto(&self) -> Result<Timestamp, ConvertError> {
        let (seconds, nanos) = self.unix();
        Ok(Timestamp { seconds, nanos: i32::try_from(nanos).map_err(|_| Reason::Timestamp)? })
    }

    fn from_proto(proto: Timestamp) -> Result<Self, ConvertError> {
        let nanos = u32::try_from(proto.nanos).ok().filter(|nanos| *nanos <= NANOS_MAX).ok_or(Reason::Timestamp)?;
        Ok(Self::from_unix(proto.seconds, nanos))
    }
}

/// An absent timestamp becomes the start of 1970, not Go's zero time, as in Consul.
impl Mirror<Option<Timestamp>> for Time {
    fn to_proto(&self) -> Result<Option<Timestamp>, ConvertError> {
        self.to_proto().map(Some)
    }

    fn from_proto(proto: Option<Timestamp>) -> Result<Self, ConvertError> {
        Self::from_proto(proto.unwrap_or_default())
    }
}

impl Mirror<Option<Timestamp>> for Option<Time> {
    fn to_proto(&self) -> Result<Option<Timestamp>, ConvertError> {
        self.as_ref().map(Time::to_proto).transpose()
    }

    fn from_proto(proto: Option<Timestamp>) -> Result<Self, ConvertError> {
        proto.map(Time::from_proto).transpose()
    }
}

/// Converts a list that Consul never leaves nil: an empty repeated field becomes an empty list.
pub(crate) fn never_nil<T: Mirror<P>, P>(proto: Vec<P>) -> Result<List<T>, ConvertError> {
    proto.into_iter().map(T::from_proto).collect::<Result<_, _>>().map(Some)
}

/// Builds a map from converted pairs. If a key repeats, the last pair wins. This is a loop because `collect` would
/// instantiate a sort for each caller, which bloats the code.
pub(crate) fn map_of<K: Ord, V>(
    pairs: impl Iterator<Item = Result<(K, V), ConvertError>>,
) -> Result<BTreeMap<K, V>, ConvertError> {
    let mut map = BTreeMap::new();
    for pair in pairs {
        let (key, value) = pair?;
        map.insert(key, value);
    }
    Ok(map)
}
