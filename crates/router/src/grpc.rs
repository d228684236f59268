//! Channels for tonic's generated clients. The feature `grpc`.
mod channel; // the channel
mod final_status; // follows a response to its trailers
mod replayable; // a request for the attempts of another crate's picker
mod routed; // calls through a router
mod span; // the span of a call

#[doc(hidden)]
pub use self::replayable::ReplayableRequest;
pub use self::{
    channel::{CALLS_MAX, GrpcChannel, GrpcOptions, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, REDIAL},
    routed::BalanceKey,
};
#[doc(hidden)]
pub use crate::http2::{
    answer::{may_have_run, status_in, with_outcome},
    health::{HealthCall, HealthCaller, HealthReports},
    overload::Overload,
};
pub use crate::{
    http2::{
        answer::{AnswerBody, is_answer, is_unsent},
        deadline::limit_time,
        replay::REPLAY_BYTES_MAX,
        settings::{Http2Settings, Origin},
        transport::Repeatable,
    },
    policy::service_config::{ATTEMPT_PAUSES, ATTEMPTS_MAX},
};
