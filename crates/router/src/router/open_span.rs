//! A client's tracing span that stays open until the call's final status is known, so that the span and the metrics record the same status.
use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_trace::Span;

use crate::{Code, Peer, pool::spans::set_server};

/// The tracing span of a gRPC call or of a net/rpc attempt. Clones share the span, and the first status that is reported ends it.
///
/// If the span is not being recorded, this is `None` and allocates nothing.
#[derive(Clone, Default)]
pub(crate) struct OpenSpan(Option<Arc<Mutex<Recording>>>);

#[derive(Default)]
struct Recording {
    span: Span,
    /// The server of a gRPC call's latest attempt.
    server: Option<Arc<Peer>>,
}

impl OpenSpan {
    /// Moves a span that is being recorded out of `span`, and leaves behind a span that only propagates the same trace context.
    pub(crate) fn take_over(span: &mut Span) -> Self {
        let Some(context) = span.context().filter(|_| span.is_recording()).cloned() else { return Self(None) };
        let span = std::mem::replace(span, Span::carrying(context));
        Self(Some(Arc::new(Mutex::new(Recording { span, server: None }))))
    }

    pub(crate) fn set_server(&self, server: &Arc<Peer>) {
        if let Some(recording) = &self.0 {
            recording.lock().server = Some(Arc::clone(server));
        }
    }

    /// Ends the span. On a client, every status but `OK` is an error.
    pub(crate) fn finish(&self, code: Code) {
        let Some(recording) = &self.0 else { return };
        let Recording { mut span, server } = std::mem::take(&mut *recording.lock());
        if let Some(server) = server {
            set_server(&mut span, &server);
        }
        span.set_status(code.name(), code != Code::Ok);
    }
}
