//! Tests of the structures.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod auto_config; // protobuf inside msgpack
mod check; // definitions of health checks
mod conditions; // conditions of queries
mod config_entry; // messages that carry config entries
mod coordinate; // distances between nodes
mod duration; // Go's durations as text
#[cfg(feature = "filter")]
mod filter; // fields that filter expressions can select
mod json; // structures as JSON
mod methods; // the method table
mod newer; // unknown fields of stored records
mod payload; // payloads of the HTTP API
mod raft; // message types of the Raft log
mod recorded; // encodings recorded from Go
mod registry; // structures by name
mod service; // validation of services
mod txn; // the limit on operations
