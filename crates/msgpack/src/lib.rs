//! The dialect of MessagePack that Consul speaks, as a serde format with its derive.
//!
//! The crate only converts between bytes and values, and does no I/O. Start at [`to_vec`] and [`from_slice`]. [`DecodeError::wire_text`]
//! returns the error texts that Go peers expect. Other crates have the frames of net/rpc, Consul's structures and their JSON.
#![doc = include_str!("../README.md")]

mod buffered; // values in serde's buffer, as under `flatten`
mod byte_fields; // byte string and text fields, for the derive
mod carrier; // structures that keep unknown fields in one of their strings
mod de; // decodes bytes to values
mod error; // errors of decoding and encoding
mod fields; // support for the derive's code
mod go_str; // Go's string
mod marked; // the newtype name that marks this crate's types
mod marker; // descriptor bytes
pub mod nested; // a value inside one raw value
mod path; // the path of a value that cannot be decoded
mod reader; // reads scalars and lengths
mod rest; // unknown fields, kept as they came
mod scan; // finds the end of a value while its bytes arrive
mod ser; // encodes values to bytes
mod shape; // descriptions of types on the wire
mod shared; // byte strings that share the buffer they were read from
mod skip; // skips values
mod sparse; // removes default values from encoded structures
mod text; // the error texts that peers see
mod time; // Go's time
mod unknown; // unknown fields at any depth
mod value; // values of any type

#[doc(hidden)]
pub mod internal;

// The derive names the crate; its own tests use the derive.
#[cfg(test)]
extern crate self as proconsul_msgpack;

pub use carrier::Carrier;
pub use de::memory::REQUEST_MEMORY_BYTES_MAX;
pub use de::{DEPTH_MAX, Decoder, EXPANSION_BYTES_MAX, EXPANSION_FREE, from_slice};
pub use error::{DecodeError, EncodeError, Kind};
pub use go_str::GoStr;
#[cfg(feature = "derive")]
pub use proconsul_msgpack_derive::Wire;
pub use rest::{Rest, Verbatim};
pub use scan::{Scan, Scanner};
pub use ser::{encode_into, to_vec};
pub use shape::{Arm, FieldShape, Layout, NumberSet, OneOf, Shape, Shaped, StructShape, WordSet};
pub use shared::{SHARED_BYTES_MIN, from_bytes};
pub use skip::SKIP_DEPTH_MAX;
pub use time::{Offset, Time, TimeError};
pub use unknown::UnknownFields;
pub use value::Value;
