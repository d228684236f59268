#![cfg_attr(any(feature = "tokio", not(doctest)), doc = include_str!("../README.md"))]
mod answer; // a handler's answer: a reply now, a reply later, or a fault
mod call; // one request: header facts and body
#[cfg(feature = "tokio")]
mod declared_buffer; // the buffer for a large message of a declared length
mod extras; // keys of a header for services other than Consul's
mod fault; // an error that is sent to the caller
mod header; // request and response headers
mod intake; // splits the bytes of one stream into calls
#[cfg(feature = "tokio")]
mod kept_token; // a token that is not sent with every request
mod metadata; // the metadata of a request, in one allocation
mod methods; // method names that a listener offers
mod registry; // handlers by method

#[cfg(feature = "tokio")]
pub mod client;
#[cfg(feature = "tokio")]
pub mod server;

#[doc(hidden)]
pub mod internal;

pub use answer::{Answer, Encode, HandlerFuture, Park, Parked, Reply, ReplyTo, encoded};
pub use call::Call;
pub use fault::{Fault, Then};
pub use header::HEADER_BYTES_MAX;
pub use intake::{BODY_BYTES_MAX, Intake, ODD_BODY_BYTES_MAX, Step};
pub use methods::{MethodTable, Unknown};
pub use registry::{
    Answering, Dispatch, Handler, PROBE_MEMORY_BYTES_MAX, Registry, Waiting, answering, decode, probe, waiting,
};
#[cfg(feature = "tokio")]
pub use {
    client::{CallError, Client, MultiplexedClient},
    server::{BoxError, Request, Server},
};
// These types and crates appear in this crate's API. They are re-exported so that a program need not depend on their crates directly.
pub use {
    bytes::Bytes,
    proconsul_msgpack as msgpack,
    proconsul_types::{CallInfo, Listener, MethodRow, RequestSeq, RpcMethod, Secret},
    proconsul_yamux as yamux,
};

/// Consul's type byte for a connection that carries one call at a time.
pub const SINGLE_BYTE: u8 = 0;

/// Consul's type byte for a yamux session, whose streams carry concurrent calls.
pub const SESSION_BYTE: u8 = 4;
