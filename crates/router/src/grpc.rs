//! Channels for tonic's generated clients. The feature `grpc`.
mod answer; // response bodies, which end with the call's deadline
mod any_server; // any server of a datacenter
#[doc(hidden)]
pub mod attempts; // a call and its retries
mod channel; // channel to one server, which dials again when its connection is lost
mod deadline; // the header `grpc-timeout`
mod overload; // signal that a server sheds load
mod replay; // request bodies that can be sent again
mod retry; // retry policy

pub use answer::{AnswerBody, is_answer, is_unsent};
pub use any_server::AnyServer;
pub use attempts::Repeatable;
pub use channel::{CALLS_MAX, GrpcChannel, GrpcOptions, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, REDIAL};
#[doc(hidden)]
pub use overload::Overload;
pub use replay::REPLAY_BYTES_MAX;
pub use retry::{ATTEMPT_PAUSES, ATTEMPTS_MAX};
