#![doc = include_str!("../README.md")]
mod answer; // answers and refusals of calls
mod authority; // requests with an empty authority
mod builtin; // health and reflection in the method table
mod call; // calls, and the services that answer them
mod connection; // HTTP/2 connections and their calls
mod cork; // small writes, joined
mod executor; // calls in the task of their connection
mod frames; // HTTP/2 frame headers
pub mod go_status; // statuses with grpc-go's texts
mod inspected_io; // pings and headers that the HTTP/2 library does not handle
mod long_status; // shortens a status that repeats a large request
mod message_buffer; // large requests, until they are complete
mod method_filter; // methods that one connection may call
mod pings; // limit on the pings of a client
mod request_headers; // checks of a request's headers
mod surface; // services behind one kind of connection
mod timeout; // the header `grpc-timeout`
mod turn; // rounds of a connection's task
mod unfinished; // bound on unfinished messages

pub use answer::{Answer, Refusal};
#[allow(deprecated, reason = "the name stays for programs that have it")]
pub use builtin::{ALSO, BUILTIN_METHODS};
pub use call::{GrpcCall, Handler, Peer};
pub use connection::{
    CallDescription, Connection, EXTERNAL_KEEPALIVE_TIMEOUT, End, HEADER_LIST_BYTES_MAX, KEEPALIVE_INTERVAL,
    KEEPALIVE_TIMEOUT, PENDING_RESETS_MAX,
};
pub use message_buffer::PASSED_ON_BYTES_MAX;
pub use method_filter::MethodFilter;
pub use pings::{CLIENT_PING_MIN, CLIENT_PING_MIN_AT_REST, CLIENT_PING_STRIKES_MAX};
pub use surface::{
    EXTERNAL_MESSAGE_BYTES_MAX, EXTERNAL_STREAMS_MAX, INTERNAL_MESSAGE_BYTES_MAX, INTERNAL_STREAMS_MAX, Surface,
};
pub use unfinished::UNFINISHED_BYTES_MAX;
