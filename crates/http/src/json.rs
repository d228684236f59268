//! JSON as Consul's HTTP API writes and reads it, which is Go's `encoding/json` with the rules of Consul's structures.
//!
//! | to | use |
//! |---|---|
//! | answer with a field of an encoded reply, without decoding it | [`Document::reply`], [`query_meta`] |
//! | answer with one of Consul's structures | [`Document::typed`] |
//! | answer with a type that derives `serde::Serialize`, or with a `serde_json::Value` | [`Document::plain`], [`raw`] |
//! | read a body into one of Consul's structures, or into a type that derives `Wire` | [`decode`], [`decode_over`] |
//! | read a config entry | [`decode_config_entry`] |
//! | read a body of any form | [`parse`] |
//!
//! Both directions convert between JSON and msgpack by [`proconsul_msgpack::Shape`], so there is no code per structure. What JSON has
//! beyond the shape (names, `omitempty`, aliases, durations as text) is in one table, by the name of the structure in Rust.
mod assign; // from parsed JSON to the wire
mod body; // entry points for request bodies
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

pub use body::{BodyError, Mode, decode, decode_config_entry, decode_over, parse};
pub use document::{Document, EncodeError, Style, raw};
pub(crate) use reply::has_items;
pub use reply::query_meta;

#[cfg(test)]
mod tests;
