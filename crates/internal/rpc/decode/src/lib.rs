#![doc = include_str!("../README.md")]

mod conversation; // one connection: detects its route, and passes bytes to the protocol's layer
mod decoder; // all connections of a recording
mod event; // events and their parts
pub mod input; // recordings: hex, cassettes, captures
mod layer; // one decoder per protocol
mod values; // buffer that splits bytes into msgpack values

pub use decoder::{CONNECTIONS_MAX, Decoder};
pub use event::{
    Body, ConnId, Direction, Encoding, Event, EventKind, GrpcEnd, GrpcOutcome, Http2Kind, Message, RaftCall, TlsRecord,
};
pub use layer::{HEADER_BLOCK_BYTES_MAX, STREAMS_MAX, WAITING_MAX, raft_shape};
pub use values::MESSAGE_BYTES_MAX;
