//! Creates the `tracing` spans of a call. A span `call`, with the method and sequence number, is nested in a span `stream`, with the yamux
//! stream's ID, inside the connection's span `conn`.
//!
//! These spans cover only a synchronous piece of work, such as dispatching the request or writing the response, and not a call's whole
//! lifetime. A pending call holds no span, and its response is written in new spans with the same fields. While the `TRACE` level is
//! disabled, the cost is one comparison per call.
use proconsul_types::RequestSeq;
use tracing::{Level, Span, span::EnteredSpan};

use super::{calls::To, processor::AnswerSink};

/// Guard that exits the spans when it is dropped, the inner one first.
pub(super) struct Entered {
    _call: EnteredSpan,
    _stream: EnteredSpan,
}

/// Enters the `stream` and `call` spans for the call that `to` identifies. Returns `None` if the `TRACE` level is disabled.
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
