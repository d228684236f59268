#![doc = include_str!("../README.md")]
mod assign; // from parsed JSON to the wire
mod body; // entry points for request bodies
mod client; // the JSON of the structures of Consul's Go client
mod document; // entry points for responses
mod go_errors; // names and texts in Go's errors
mod omitted; // the table of `omitempty`
mod parse; // the syntax of JSON
mod plan; // shapes combined with their rules
mod reply; // the parts of an encoded reply
mod rules; // the table of all other rules
mod shared; // the cache of encodings
mod text; // strings, numbers and indentation
mod tokens; // the syntax of msgpack
mod transcode; // from the wire to JSON

pub use assign::decode_base64;
pub use body::{BodyError, parse, to_wire, untyped_object, untyped_value};
pub use client::ClientRules;
pub use document::{Document, EncodeError, Style, raw};
pub use parse::{DEPTH_MAX, VALUES_MAX};
pub use reply::{has_items, query_meta};
pub use rules::UnknownFields;
pub use text::marshal;

#[cfg(test)]
mod tests;
