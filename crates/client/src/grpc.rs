//! gRPC channels to Consul's servers, for use with tonic's generated clients. They connect either to a server's RPC port or to its
//! dedicated gRPC ports. This module needs the Cargo feature `grpc`.
mod pick; // order in which servers are tried
mod port; // dialling of gRPC ports, plain or in TLS
mod watch; // channel to a cluster that follows the servers' own list of servers

pub use port::GrpcPort;
pub use proconsul_router::grpc::{ATTEMPTS_MAX, AnswerBody, CALLS_MAX, GrpcChannel, GrpcOptions, REDIAL, is_answer};
pub(crate) use watch::with_port;
pub use watch::{
    CHECK_EVERY, Current, NOBODY_WAIT_MAX, ServerWatch, ServerWatchOptions, WATCH_BACKOFF, WATCH_RESET, WatchedChannel,
};

/// The maximum size in bytes of a gRPC message that Consul's agents send or accept on a server's RPC port.
///
/// Pass it to `max_encoding_message_size` and `max_decoding_message_size` of a generated client.
pub const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The gRPC metadata key that carries a call's ACL token.
pub const TOKEN_KEY: &str = "x-consul-token";
