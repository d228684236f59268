//! Channels for tonic's generated clients. This module requires the feature `grpc`.
pub(crate) mod channel; // the channel
mod final_status; // follows a response to its trailers
pub(crate) mod replayable; // a request for the attempts of another crate's picker
mod routed; // calls through a router
mod span; // the span of a call

pub use self::{
    channel::{CALLS_MAX, GrpcChannel, GrpcOptions, REDIAL},
    routed::BalanceKey,
};
pub use crate::{
    cause::origin::{is_answer, is_unsent},
    http2::{
        answer::AnswerBody,
        settings::{Http2Settings, Origin},
        transport::Repeatable,
    },
    policy::service_config::ATTEMPTS_MAX,
};
