//! Channels for tonic's generated clients. The feature `grpc`.
mod answer; // response bodies, which end with the call's deadline
mod channel; // the channel
mod connection; // one HTTP/2 connection
mod connections; // the connections to one server
mod deadline; // the header `grpc-timeout`
mod direct; // calls without a router
mod final_status; // follows a response to its trailers
mod health; // watches of a server's health
mod overload; // signal that a server sheds load
mod replay; // request bodies that can be sent again
mod routed; // calls through a router
mod settings; // settings of connections
mod span; // the span of a call
mod transport; // one attempt
mod upload; // the body of a request, on its way

pub use self::deadline::limit_time;
#[allow(deprecated, reason = "the name stays for programs that have it")]
pub use crate::legacy::any_server::AnyServer;
pub use crate::policy::consul::service_config::{ATTEMPT_PAUSES, ATTEMPTS_MAX};
pub use answer::{AnswerBody, is_answer, is_unsent};
pub use channel::{CALLS_MAX, GrpcChannel, GrpcOptions, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, REDIAL};
#[doc(hidden)]
pub use overload::Overload;
pub use replay::REPLAY_BYTES_MAX;
pub use routed::{BalanceKey, Repeatable};
pub(crate) use routed::{CONNECT, GrpcPool};
pub use settings::{Http2Settings, Origin};
#[doc(hidden)]
pub use {
    answer::{may_have_run, with_outcome},
    direct::call_direct,
    health::{HealthCall, HealthCaller, HealthReports},
};
