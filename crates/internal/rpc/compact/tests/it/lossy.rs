//! Types that lose information in one of their representations, or that mistake what JSON does not have.
use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use bytesize::ByteSize;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error},
};

/// Returns what `serde_json` makes of a value.
pub(crate) fn by_json<T: DeserializeOwned>(value: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_str(&serde_json::to_string(value)?)
}

/// Milliseconds, which readable formats show as whole seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Millis(pub(crate) u64);

impl Serialize for Millis {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let unit = if serializer.is_human_readable() { 1000 } else { 1 };
        serializer.serialize_u64(self.0 / unit)
    }
}

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let unit = if deserializer.is_human_readable() { 1000 } else { 1 };
        u64::deserialize(deserializer).map(|count| Self(count * unit))
    }
}

/// A time, which readable formats show as a text in whole seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Stamp(pub(crate) Duration);

impl Serialize for Stamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(&self.0.as_secs())
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Stamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Duration::deserialize(deserializer).map(Self);
        }
        String::deserialize(deserializer)?.parse().map(Duration::from_secs).map(Self).map_err(Error::custom)
    }
}

/// Reads the binary representation of a size as a count.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Keep {
    Files(u64),
    Size(ByteSize),
}

/// Reads a byte string that is UTF-8 as a text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Body {
    Text(String),
    Binary(Bytes),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Either<A, B> {
    First(A),
    Second(B),
}

/// Parses its keys, as users of JSON must under a tag.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ParsedKeys(pub(crate) BTreeMap<u16, u8>);

impl<'de> Deserialize<'de> for ParsedKeys {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = BTreeMap::<String, u8>::deserialize(deserializer)?.into_iter();
        entries.map(|(key, value)| Ok((key.parse().map_err(Error::custom)?, value))).collect::<Result<_, _>>().map(Self)
    }
}

/// A struct into which serde's buffer would put the keys 0 and 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Limits {
    soft: u8,
    hard: u8,
}

/// This and the next three types read the same JSON. Only this one does so without serde's buffer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "Has")]
pub(crate) struct Plain<T> {
    pub(crate) value: T,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(crate) enum Tagged<T> {
    Has { value: T },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Untagged<T> {
    Has(Plain<T>),
    Other {},
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Flat<T> {
    #[serde(flatten)]
    pub(crate) inner: Option<Plain<T>>,
}

pub(crate) fn tagged<T>(value: T) -> Tagged<T> {
    Tagged::Has { value }
}

pub(crate) fn flat<T>(value: T) -> Flat<T> {
    Flat { inner: Some(Plain { value }) }
}

/// JSON's idiom for `Some` of null: the field is `Some` whenever it is there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound(deserialize = "T: Deserialize<'de>"))]
pub(crate) struct Present<T> {
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub(crate) value: Option<T>,
}

fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
