//! The type registry, which finds a Rust type by its Go name in Consul, for tools and tests that choose a type at run time.
//!
//! The names are the `arg` and `reply` names in [`crate::METHODS`], and the names of Raft log payloads.

mod acl; // tokens, policies, roles, and logins
mod config; // config entries and the messages that carry them
mod core; // types for everything but the mesh
mod frame; // headers of requests and replies
mod rest; // everything else

use proconsul_msgpack::{Shape, Shaped};
#[cfg(feature = "recode")]
use proconsul_msgpack::{from_slice, to_vec};
#[cfg(feature = "recode")]
use serde::{Serialize, de::DeserializeOwned};

/// An entry of the type registry: a wire type, identified by its Go name in Consul.
#[derive(Clone, Copy, Debug)]
pub struct TypeRow {
    /// The type's Go name in Consul, such as `structs.KVSRequest`.
    pub name: &'static str,
    /// Returns the run-time description of the type's wire format.
    pub shape: fn() -> Shape,
    /// Decodes one msgpack value into the Rust type, and encodes it again.
    #[cfg(feature = "recode")]
    pub recode: fn(&[u8]) -> Result<Vec<u8>, RecodeError>,
    /// Converts JSON to msgpack by way of the Rust type that is registered under this name. The JSON must mirror the wire format, with
    /// durations in nanoseconds for example ([`crate::json::Form::Wire`]).
    ///
    /// Fields that the type does not know are skipped. For JSON that a person wrote, use [`crate::json::to_wire`].
    #[cfg(feature = "recode")]
    pub from_json: fn(&serde_json::Value) -> Result<Vec<u8>, RecodeError>,
}

/// Failure to read bytes as a type, or to write them again.
#[derive(Debug, thiserror::Error)]
pub enum RecodeError {
    /// The bytes could not be decoded as this type. The error text matches Consul's.
    #[error("{}", .0.wire_text())]
    Decode(#[from] proconsul_msgpack::DecodeError),
    /// The value could not be encoded as msgpack.
    #[error(transparent)]
    Encode(#[from] proconsul_msgpack::EncodeError),
    /// The JSON is not of this type.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// Creates the type registry's entry for `T`, under its Go name in Consul.
#[cfg(feature = "recode")]
const fn row<T: Shaped + Serialize + DeserializeOwned>(name: &'static str) -> TypeRow {
    TypeRow { name, shape: T::shape, recode: recode::<T>, from_json: from_json::<T> }
}

/// Creates the type registry's entry for `T`, under its Go name in Consul.
#[cfg(not(feature = "recode"))]
const fn row<T: Shaped>(name: &'static str) -> TypeRow {
    TypeRow { name, shape: T::shape }
}

#[cfg(feature = "recode")]
fn recode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>, RecodeError> {
    Ok(to_vec(&from_slice::<T>(bytes)?)?)
}

#[cfg(feature = "recode")]
fn from_json<T: Serialize + DeserializeOwned>(value: &serde_json::Value) -> Result<Vec<u8>, RecodeError> {
    // Go's JSON shows an empty list reply as `null`, although it is never nil on the wire. Decoding msgpack nil gives the type's empty
    // value.
    if value.is_null() {
        return recode::<T>(&[NIL]);
    }
    Ok(to_vec(&T::deserialize(value)?)?)
}

/// The msgpack encoding of nil.
#[cfg(feature = "recode")]
const NIL: u8 = 0xc0;

/// The type registry's entries, as one slice per submodule. Each slice is sorted by name.
pub(crate) const PARTS: [&[TypeRow]; 5] = [frame::TYPES, core::TYPES, acl::TYPES, config::TYPES, rest::TYPES];

/// Returns every entry of the type registry, grouped by submodule.
pub fn types() -> impl Iterator<Item = &'static TypeRow> {
    PARTS.into_iter().flatten()
}

/// Looks up a type by its Go name in Consul, such as `structs.KVSRequest`.
pub fn find(name: &str) -> Option<&'static TypeRow> {
    types().find(|row| row.name == name)
}
