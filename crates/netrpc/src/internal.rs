//! Items that only proconsul's own crates need. They may change in any release.

pub use crate::{
    answer::{SendAnswer, reply_to},
    call::CallExt,
    extras::{Arity, Form, Payload, Payloads},
    fault::{FaultExt, REFUSED_PREFIX},
    header::{
        RequestHeader, ResponseHeader, read_request_header, write_error, write_request_header, write_response_header,
    },
    metadata::Metadata,
    registry::RegistryExt,
};
#[cfg(feature = "tokio")]
pub use crate::{
    client::{
        idle_streams::{IdleStreams, StreamLease},
        request::{CallHeader, RequestParts, Responded, SentRequest},
    },
    server::{
        connection::ConnectionExt,
        describe::{ASKING_MAX, CallDescription, CallState, Description, STREAMS_DESCRIBED_MAX, StreamDescription},
        duplex::{Duplex, ReplyToExt},
        hooks::ServerExt,
        lingering_close::LINGERING_CLOSE_MAX,
        memory::{AccountStream, Admission, Flow, MemoryAccount, MessageKind, OpenAccount, Unfinished},
        output::OUTPUT_BYTES_STOP_READING,
        reset::{ResetCause, StreamReset},
        session::abort::abort_session,
    },
};
