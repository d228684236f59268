//! Records the writes that arrive on the server port in the audit log. Every server on a write's path logs it, even if it only forwards
//! it.
use proconsul_backend::audit::{Auditor, CallRecord, Request};
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Reply, encoded};
use proconsul_trace::internal::error_type;

use super::Forward;

impl Forward {
    /// Handles or forwards a write within its record. Admission writes the first event, once it has decoded the request.
    #[inline(never)]
    pub(super) fn call_audited(&self, auditor: &Auditor, call: Call<'_>) -> HandlerFuture {
        let info = call.info;
        let mut request = Request::rpc("net/rpc", info.method.name, call.forwarder().unwrap_or(info.peer));
        // A server's own calls have no port.
        if call.forwarder().is_some() && info.peer.port() != 0 {
            request.forwarded_for = info.peer.to_string();
        }
        let record = CallRecord::new(auditor, request);
        let answer = record.enter(|| self.call_within_budget(call));
        HandlerFuture::pending(async move {
            let answer = record.around(answer).await.and_then(|answer| note_reply(&record, answer));
            record.complete(answer.as_ref().map_or_else(|fault| audit_status(&fault.text), |_| "OK")).await;
            answer
        })
    }
}

/// Shows the record the same bytes that the caller gets.
fn note_reply(record: &CallRecord, answer: Answer) -> Result<Answer, Fault> {
    let reply = match answer {
        Answer::Now(Reply::Encoded(reply)) => reply,
        Answer::Now(Reply::Value(value)) if record.needs_reply() => encoded(&*value)?,
        other => return Ok(other),
    };
    record.note_reply(&reply);
    Ok(Answer::Now(Reply::Encoded(reply)))
}

/// Returns the status of an event for the text of an error. What the error quotes is the caller's text, and does not count.
pub(crate) fn audit_status(error: &[u8]) -> &'static str {
    let unquoted = error.split(|byte| matches!(byte, b'"' | b'\'')).next().unwrap_or_default();
    Some(error_type(unquoted)).filter(|class| *class != "_OTHER").unwrap_or("error")
}
