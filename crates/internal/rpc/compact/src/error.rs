//! Why a message cannot be decoded or encoded.
use std::{cell::Cell, fmt::Display};

use proconsul_msgpack::{DEPTH_MAX, EncodeError, internal::PathStep};
use serde::de::{Expected, Unexpected};

use crate::compare::hash;

/// Fragments of serde's error messages for a 128-bit number under `tag`, `untagged` or `flatten`, where serde's buffering supports none.
const WIDE_IN_BUFFER: [&str; 2] = ["128 is not supported", "128, expected any value"];

/// The `expecting` texts of the visitors of `String`, `&str`, `serde_json`'s object keys and `Vec`.
///
/// An error with such a text comes from a type that may want JSON's form of a value: a string for a numeric map key, or a list for bytes.
const JSON_FORMS: [&str; 4] = ["a string", "a borrowed string", JSON_VALUE_KEY, "a sequence"];

/// The `expecting` text with which a `serde_json::Value` reads the first key of an object.
const JSON_VALUE_KEY: &str = "a string key";

/// The `expecting` text with which serde reads the tag of an internally tagged enum.
const TAG: &str = "variant identifier";

/// The remedy for a value that only the compact form carries.
const USE_COMPACT_FORM: &str = "connect directly to a peer that is built with proconsul-rpc and send no type of proconsul-msgpack in the same message";

/// An [`EncodeError`] within the encoder. It is one pointer, so that the result of each field stays in a register.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct BoxedError(Box<EncodeError>);

impl From<EncodeError> for BoxedError {
    #[cold]
    fn from(error: EncodeError) -> Self {
        Self(Box::new(error))
    }
}

impl From<BoxedError> for EncodeError {
    fn from(error: BoxedError) -> Self {
        *error.0
    }
}

impl serde::ser::Error for BoxedError {
    fn custom<T: Display>(text: T) -> Self {
        <EncodeError as serde::ser::Error>::custom(text).into()
    }
}

/// A message is not a value of the wanted type. It is one pointer, so that the results of small values stay in registers.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.cause)]
pub struct DecodeError(Box<Located>);

#[derive(Debug)]
struct Located {
    cause: Cause,
    /// Where in the decoded value the error has occurred, such as `.items[3].count`.
    path: String,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("it is not a whole message in the compact form")]
    Envelope,
    #[error("the bytes end inside a value")]
    Incomplete,
    #[error("{0:#04x} begins no value")]
    NoValue(u8),
    #[error("the table of shapes is not made of lists of names")]
    Table,
    #[error("the appendix of binary representations is malformed")]
    Appendix,
    #[error("a record has the shape {0}, which the message does not define")]
    NoShape(usize),
    #[error("a string is not UTF-8")]
    NotUtf8,
    #[error("{0} bytes follow the value")]
    Trailing(usize),
    #[error("a list or a map has more elements than its type takes: {0} too many")]
    Unread(usize),
    #[error("it is nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    #[error("it would take too much memory")]
    TooLarge,
    #[error(
        "a value has no human-readable representation, and the message does not round-trip with its binary one: give the type a readable representation, or send the value in a message of its own"
    )]
    NoReadableForm,
    #[error("a byte string would be read as a text: give the untagged enum a tag, and read the field as bytes")]
    BytesAsText,
    #[error(
        "the type may misread a value's binary representation under `tag`, `untagged` or `flatten`: give the field the sender's type, or call the method through its generated client"
    )]
    BinaryInBuffer,
    #[error(
        "it fits the size limit only as MessagePack, which changes one of its values: send it in parts, or raise netrpc_message_bytes_max on both sides"
    )]
    ChangedByMessagePack,
    #[error(
        "MessagePack carries a value's binary representation, which its type misreads under `tag`, `untagged` or `flatten`: move the field out of the type with that attribute, or {USE_COMPACT_FORM}"
    )]
    MisreadInMessagePack,
    #[error(
        "the peer would take a byte string or a UUID for a text, and so read another variant: give the enum a tag, or {USE_COMPACT_FORM}"
    )]
    BytesAsTextInMessagePack,
    #[error(
        "the type cannot take a `Some` whose content is null, such as `Some(None)`, and must not read it as `None`: give the field the sender's type, such as `Option<Option<T>>`, or, if the field is in an untagged enum, give the enum a tag"
    )]
    RefusedSome,
    #[error(
        "under `tag`, `untagged` or `flatten`, some types read numeric keys as numbers and others as strings: give the enum a tag, or read a map's keys as the type that they were sent as. For a call by name, the generated client may help too"
    )]
    MixedKeys,
    #[error(
        "under `tag`, `untagged` or `flatten`, some types read long byte strings as bytes and others as lists: read the field as bytes, or call the method through its generated client"
    )]
    MixedBytes,
    #[error("{0}")]
    Text(String),
}

impl DecodeError {
    /// Returns true if decoding has failed because the value would exceed its [memory limit](crate::Budget).
    pub fn is_too_large(&self) -> bool {
        matches!(self.0.cause, Cause::TooLarge)
    }

    /// Returns the path of the value that has failed, such as `.items[3].count`. Under `tag`, `untagged` and `flatten`, serde decodes from
    /// its own buffer, so the path ends at the value with that attribute.
    pub fn path(&self) -> &str {
        &self.0.path
    }

    pub(crate) fn at_path(cause: Cause, path: String) -> Self {
        Self(Box::new(Located { cause, path }))
    }

    /// Prepends one step to the error's path, as the error leaves the container of the failed value.
    #[cold]
    #[inline(never)]
    pub(crate) fn at(mut self, step: PathStep<'_>) -> Self {
        self.0.path.insert_str(0, &step.to_string());
        self
    }

    /// Adds advice to the error from retrying a message with its numeric map keys as strings. `with_numbers` is the error from the earlier
    /// attempt, in which the keys were numbers.
    pub(crate) fn with_keys_as_text(mut self, with_numbers: Option<String>) -> Self {
        let earlier = match with_numbers {
            _ if self.is_too_large() => return self,
            Some(earlier) if earlier == self.to_string() => return self,
            Some(earlier) => format!("{earlier}; and "),
            None => String::new(),
        };
        let remedy = "under `tag`, `untagged` and `flatten`, read a map's keys as the type that they were sent as";
        self.0.cause = Cause::Text(format!("{earlier}with numeric keys as strings: {self} ({remedy})"));
        self
    }
}

/// A `char` that the decoder passes in place of a map key or a byte string, to learn what the receiving type expects.
///
/// Numbers, strings, lists and byte strings all reject a `char` that serde has buffered, and their error names the expected type.
pub(crate) const UNFIT: char = char::MAX;

/// A summary of the errors that `Deserialize` implementations have created during one attempt to decode a message.
///
/// An untagged enum and a flattened `Option` discard their errors, so the errors are recorded when serde creates them.
#[derive(Clone, Copy, Default)]
pub(crate) struct Refusals {
    /// The number of errors that serde has created during the decoding attempt, including discarded ones.
    pub(crate) count: usize,
    /// A hash of the texts of all errors, in order. Two decoding attempts with the same hash have rejected the same variants of untagged
    /// enums.
    pub(crate) trace: u64,
    /// The number of `invalid_type` errors in which a visitor got a byte string but expected something else.
    pub(crate) bytes: usize,
    /// The number of errors in which a visitor for a string, such as `String`'s, has rejected a byte string that is not UTF-8.
    pub(crate) not_utf8: usize,
    /// A [bit set](scalar_kind) of the scalar types (unsigned, float, bool and so on) that visitors have rejected because they wanted a
    /// string or a list.
    ///
    /// It shows that numeric map keys may have to be passed as strings.
    pub(crate) scalar_kinds: u8,
    /// As `scalar_kinds`, without the map keys that a `serde_json::Value` has rejected. The remaining visitors may parse a string.
    pub(crate) parsable_kinds: u8,
    /// A visitor has rejected a non-negative number that it got as a signed integer. It may implement only `visit_u64`, which is what
    /// `serde_json` would call.
    pub(crate) signed: bool,
    /// A struct has refused a second value for a field, or an enum has refused a second variant.
    pub(crate) repeated_key: bool,
    /// A visitor that expects neither a string nor a list has rejected [`UNFIT`], the placeholder by which the decoder tests what a type
    /// expects.
    ///
    /// So JSON's form of the replaced value would not suit that visitor.
    pub(crate) unfit_for_other: bool,
    /// An internally tagged enum has got a list as its tag.
    pub(crate) list_as_tag: bool,
}

thread_local! {
    static REFUSALS: Cell<Option<Refusals>> = const { Cell::new(None) };
}

impl Refusals {
    /// Removes and returns the thread-local summary of the deserialization errors that were created since the last call, if there were any.
    #[inline]
    pub(crate) fn take() -> Option<Self> {
        REFUSALS.with(|noted| noted.get().inspect(|_| noted.set(None)))
    }

    /// Stores this summary of deserialization errors in the thread-local variable, replacing the previous one.
    pub(crate) fn store(self) {
        REFUSALS.set(Some(self));
    }

    fn so_far() -> Self {
        REFUSALS.get().unwrap_or_default()
    }
}

/// Returns one bit for each kind of number and for a bool, and 0 for any other value.
pub(crate) fn scalar_kind(value: Unexpected<'_>) -> u8 {
    match value {
        Unexpected::Unsigned(_) => 1,
        Unexpected::Signed(0..) => 1 << 1,
        Unexpected::Signed(_) => 1 << 2,
        Unexpected::Float(_) => 1 << 3,
        Unexpected::Bool(_) => 1 << 4,
        _ => 0,
    }
}

fn is_json_form(expected: &dyn Expected) -> bool {
    JSON_FORMS.contains(&&*expected.to_string())
}

impl From<Cause> for DecodeError {
    #[cold]
    #[inline(never)]
    fn from(cause: Cause) -> Self {
        Self::at_path(cause, String::new())
    }
}

impl serde::de::Error for DecodeError {
    #[cold]
    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let mut noted = Refusals::so_far();
        match found {
            Unexpected::Bytes(_) => noted.bytes += 1,
            Unexpected::Seq => noted.list_as_tag |= expected.to_string() == TAG,
            _ if scalar_kind(found) != 0 => {
                noted.signed |= matches!(found, Unexpected::Signed(0..));
                if is_json_form(expected) {
                    noted.scalar_kinds |= scalar_kind(found);
                    noted.parsable_kinds |= if expected.to_string() == JSON_VALUE_KEY { 0 } else { scalar_kind(found) };
                }
            }
            Unexpected::Char(UNFIT) => noted.unfit_for_other |= !is_json_form(expected),
            _ => {}
        }
        noted.store();
        Self::custom(format_args!("invalid type: {found}, expected {expected}"))
    }

    #[cold]
    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let mut noted = Refusals::so_far();
        noted.repeated_key |= found == Unexpected::Map;
        noted.not_utf8 += usize::from(matches!(found, Unexpected::Bytes(_)) && is_json_form(expected));
        noted.store();
        Self::custom(format_args!("invalid value: {found}, expected {expected}"))
    }

    #[cold]
    fn duplicate_field(field: &'static str) -> Self {
        Refusals { repeated_key: true, ..Refusals::so_far() }.store();
        Self::custom(format_args!("duplicate field `{field}`"))
    }

    #[cold]
    fn custom<T: Display>(message: T) -> Self {
        let mut text = message.to_string();
        let noted = Refusals::so_far();
        Refusals { count: noted.count.wrapping_add(1), trace: hash((noted.trace, &text)), ..noted }.store();
        if WIDE_IN_BUFFER.iter().any(|part| text.contains(part)) {
            text += " (serde has no 128-bit numbers under `tag`, `untagged` and `flatten`: add `content`, or send the number as text)";
        }
        Cause::Text(text).into()
    }
}
