//! Tracing spans of a call: `stream{id}` > `call{method, seq}`, within the span `conn` of the code that serves the connection.
//!
//! A span lasts for a part of a turn, not for a call's whole life. A pending call holds none, and its answer has new spans with
//! the same fields. While trace is off, the cost is one comparison a call.
use proconsul_types::RequestSeq;
use tracing::{Level, Span, span::EnteredSpan};

use super::{calls::To, processor::AnswerSink};

/// Guard that exits the spans when it is dropped, the inner one first.
pub(super) struct Entered {
    _call: EnteredSpan,
    _stream: EnteredSpan,
}

/// Enters the spans of the call whose answer goes `to`; `None` while trace is off.
#[inline]
pub(super) fn enter<L: AnswerSink>(sink: &L, to: &To<L::Stream>) -> Option<Entered> {
    tracing::enabled!(Level::TRACE).then(|| enter_now(sink, to))
}

#[cold]
fn enter_now<L: AnswerSink>(sink: &L, to: &To<L::Stream>) -> Entered {
    let stream = match sink.id(to.stream) {
        Some(id) => tracing::trace_span!("stream", id),
        None => Span::none(),
    };
    let stream = stream.entered();
    let RequestSeq(seq) = to.seq;
    let call = tracing::trace_span!("call", method = to.method.name, seq).entered();
    Entered { _call: call, _stream: stream }
}
