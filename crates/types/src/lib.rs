//! The basic types that describe RPC methods and calls, and the error texts that Consul peers match on.
//!
//! The other proconsul crates share these types, so this crate depends only on the standard library. Start at
//! [`MethodRow`], which describes a method, [`CallInfo`], which describes one call, and [`WireText`], which has every
//! error text that is part of the protocol. The table of Consul's methods, and their requests and replies, are in
//! `proconsul-structs`.
mod advice; // advice for a caller whose call failed
mod call; // metadata of one call: method, caller, times
mod const_text; // string comparison at compile time
mod grpc_method; // one row of the method table for gRPC
mod method; // one row of the method table, and the enums of its fields
pub mod nearest; // suggestions for misspelt names
mod outcome; // the end of a call, for layers in front of a handler
mod rejected; // refusals by a layer in front of a handler
mod request_seq; // the number of a request
mod rpc_method; // a net/rpc method as a type
mod secret; // texts that must never be printed
mod stop; // the urgency of a request to end a connection
mod token_bucket; // the limiter of `limits.rpc_rate`
mod uuid; // the text form of a UUID
mod wire_text; // the table of error texts that are part of the protocol

#[doc(hidden)]
pub mod internal;

pub use advice::Advice;
pub use call::{Call, CallInfo};
pub use grpc_method::{GrpcDuty, GrpcFacts, GrpcListener, GrpcMethod, GrpcRow};
pub use method::{AnsweredBy, Category, Listener, MethodRow, Operation, Options};
pub use outcome::Outcome;
pub use rejected::Rejected;
pub use request_seq::RequestSeq;
pub use rpc_method::RpcMethod;
pub use secret::Secret;
pub use stop::Stop;
pub use wire_text::{Phrase, WIRE_TEXTS, WireText};
