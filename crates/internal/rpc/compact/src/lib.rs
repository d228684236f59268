//! The compact form in which the clients and servers of `proconsul-rpc` exchange serde values.
//!
//! The form carries every value that `serde_json` or bincode carries, including byte strings, NaN, 128-bit numbers and maps with any key.
//! The names of a struct's fields are written once for each message, so a reader with another version of the struct still finds its fields
//! by name. `docs/develop/wire-formats.md` describes the bytes. Other crates negotiate the form, and encode the MessagePack that other peers
//! get.
//!
//! The comments use these terms. A *shape* is a list of field names, and a *record* is a struct that refers to its shape by number. A
//! *part* is a value with both a human-readable and a binary representation, and an *alternative* is the binary one in a message. A *mark*
//! is the byte that turns nil into `Some` of nil. *serde's buffer* holds the content of `tag`, `untagged` and `flatten` until its type is
//! known.
//!
//! ```
//! use proconsul_compact::{Budget, decode, encode_into};
//!
//! let mut message = Vec::new();
//! encode_into(&mut message, &(u128::MAX, "text"))?;
//! assert_eq!(decode::<(u128, String)>(&message, Budget::of_request(1024))?, (u128::MAX, "text".into()));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
mod appendix; // the binary representations that a message carries beside the readable ones
mod compare; // compares a decoded value with its message
mod de; // decodes a message
mod error; // why a message cannot be decoded
mod exact; // chooses the representations with which a message round-trips
mod marker; // the first byte of each kind of value
mod message; // the envelope, and the parts of a message that is not decoded
mod messagepack; // values that serde's buffer would misread from MessagePack
mod outline; // a message without the large values that need no trial
mod packed; // lists of one kind of number
mod places; // the paths of values, for errors, and which values belong to one field
mod probe; // whether a value is a number or nil
mod quick_hash; // for the binary representations of a sender's parts
mod reader; // reads the heads of values
mod ser; // encodes a message
mod sharing; // large byte strings that are not copied
mod survey; // the digest of a value, its byte strings, and each `Some` of nil
mod table; // reads the table of shapes, and remembers recent ones
mod unverified; // decodes a type that has no `Serialize`

pub use de::{Budget, ELEMENT_BYTES, Offers};
pub use error::DecodeError;
pub use exact::{
    check_fallback, check_no_null_some, check_some_is_kept, decode_verified, encode_verified, have_same_contents,
    offers_to, settle,
};
pub use message::{
    ENVELOPE_BYTES, Parts, Version, counted_bytes, declared_length, is_compact, number_field, whole_length,
};
pub use messagepack::{check_received_as_messagepack, check_sent_as_messagepack};
pub use ser::{EncodeVerdict, encode_into};
pub use sharing::{Gaps, SHARED_BYTES_MIN, lending, recycled, shared};
pub use survey::{ByteStrings, byte_strings, digest, has_two_forms};
pub use unverified::{decode, decode_like};
