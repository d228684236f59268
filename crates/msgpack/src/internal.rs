//! Items that only proconsul's own crates need. They may change in any release.
pub mod base64; // byte strings in human-readable formats

pub use crate::{
    carrier::same_unknown_fields,
    de::{
        RAW_VALUE,
        leniency::decoding_leniently,
        memory::{decoding_message, decoding_request, decoding_within, expanding_up_to},
    },
    marked::DIALECT_TYPE,
    path::{PathStep, from_slice_with_path, with_path},
    sparse::{without_defaults, without_defaults_and},
    unknown::{UnknownField, find_unknown},
    value::stored::decoding_stored,
};

/// The items to which the code that `#[derive(Wire)]` generates refers.
pub mod derive {
    pub use serde;

    pub use crate::GoStr;
    pub use crate::byte_fields::{
        AsByteString, FromByteString, NilAsDefault, ReadBytes, ReadText, WriteBytes, is_default,
    };
    pub use crate::carrier::{Carrier, ReadKnown, read_carrier, write_carrier};
    pub use crate::fields::{
        Fields, Keys, Order, Precompiled, ReadFields, ReadNext, codec_addresses, read_struct, write_sorted,
    };
    pub use crate::rest::{KeepsRest, Rest, read_with_rest, write_with_rest};
    pub use crate::shape::{Shape, Shaped, StructShape};
}
