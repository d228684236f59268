//! Finds a structure by its name in Consul, for tools and tests that choose a type at run time.
//!
//! Names are those of [`crate::METHODS`] (`arg` and `reply`) and of the raft log's payloads. One file per part of the crate.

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

/// A structure, known by its name.
#[derive(Clone, Copy, Debug)]
pub struct TypeRow {
    /// Consul's name: `structs.KVSRequest`.
    pub name: &'static str,
    /// Its shape on the wire.
    pub shape: fn() -> Shape,
    /// Reads the one value that bytes hold and writes it again, through the structure itself.
    #[cfg(feature = "recode")]
    pub recode: fn(&[u8]) -> Result<Vec<u8>, RecodeError>,
    /// Reads JSON of [`crate::json::Form::Wire`] and writes its encoding, through the structure itself: what it does not know is
    /// passed over. [`crate::json::to_wire`] is for people.
    #[cfg(feature = "recode")]
    pub from_json: fn(&serde_json::Value) -> Result<Vec<u8>, RecodeError>,
}

/// Failure to read bytes as a type, or to write them again.
#[derive(Debug, thiserror::Error)]
pub enum RecodeError {
    /// The bytes are not of this type. The text is Consul's.
    #[error("{}", .0.wire_text())]
    Decode(#[from] proconsul_msgpack::DecodeError),
    /// The value has no encoding.
    #[error(transparent)]
    Encode(#[from] proconsul_msgpack::EncodeError),
    /// The JSON is not of this type.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// One row of the registry.
#[cfg(feature = "recode")]
const fn row<T: Shaped + Serialize + DeserializeOwned>(name: &'static str) -> TypeRow {
    TypeRow { name, shape: T::shape, recode: recode::<T>, from_json: from_json::<T> }
}

/// One row of the registry.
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
    // A reply that is a list is never nil on the wire, though Go shows it so.
    if value.is_null() {
        return recode::<T>(&[NIL]);
    }
    Ok(to_vec(&T::deserialize(value)?)?)
}

/// Nil on the wire.
#[cfg(feature = "recode")]
const NIL: u8 = 0xc0;

/// The rows of each file, sorted by name.
pub(crate) const PARTS: [&[TypeRow]; 5] = [frame::TYPES, core::TYPES, acl::TYPES, config::TYPES, rest::TYPES];

/// Every structure that there is a name for, part by part.
pub fn types() -> impl Iterator<Item = &'static TypeRow> {
    PARTS.into_iter().flatten()
}

/// The structure with this name.
pub fn find(name: &str) -> Option<&'static TypeRow> {
    types().find(|row| row.name == name)
}
