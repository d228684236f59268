//! Starts a call in its connection's task, and restarts it on the thread pool if it turns out to be costly.
//!
//! This step comes before forwarding, because forwarding reads the request too. It comes after the middleware layers, so that a restarted
//! call is counted and rate-limited only once.
use bytes::Bytes;
use proconsul_backend::audit::in_current_call;
use proconsul_budget::{LARGE_REQUEST_BYTES, Reservation, Work};
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Reply, encoded};
use proconsul_types::{CallInfo, WireText, internal::metric};
use tracing::{Instrument, Span};

use super::Forward;

impl Forward {
    #[inline]
    pub(super) fn call_within_budget(&self, call: Call<'_>) -> HandlerFuture {
        let Call { info, body, .. } = call;
        let is_read = info.method.changes_nothing();
        let mut work = if is_read { Work::read } else { Work::write }(info.method_index, body.len());
        match work.begin(|| self.here_or_elsewhere(call)) {
            Some(ready @ HandlerFuture::Ready(_)) => ready,
            Some(pending) if !is_read => HandlerFuture::pending(
                work.complete(proconsul_trace::Span::current().instrument(in_current_call(pending))),
            ),
            begun => self.restartable(work, begun, call),
        }
    }

    /// Drives a call that has not begun, or a pending read. Its request is kept, so that it can start on the pool.
    fn restartable(&self, work: Work, begun: Option<HandlerFuture>, call: Call<'_>) -> HandlerFuture {
        let Call { info, body, .. } = call;
        let reservation = match (body.len() >= LARGE_REQUEST_BYTES).then(|| Reservation::new(body.len())) {
            Some(None) => return HandlerFuture::ready(Err(WireText::RATE_LIMITED.into())),
            reservation => reservation,
        };
        let (methods, body) = (self.clone(), call.body_to_keep());
        HandlerFuture::pending(async move {
            let _reservation = reservation;
            let start = move || {
                tracing::debug!(method = info.method.name, peer = %info.peer, "a costly call moves to the pool");
                metrics::counter!(metric::RPC_COSTLY_CALLS.name, "method" => info.method.name).increment(1);
                let answer = methods.clone().encoded_answer(info, body.clone()).instrument(Span::current());
                let answer = HandlerFuture::pending(proconsul_trace::Span::current().instrument(answer));
                in_current_call(answer)
            };
            work.complete_or_restart(begun.map(in_current_call), start).await
        })
    }

    /// Answers a call, and encodes the reply while it has a thread of the pool.
    async fn encoded_answer(self, info: CallInfo, body: Bytes) -> Result<Answer, Fault> {
        let answer = self.here_or_elsewhere(Call::shared(info, &body));
        drop(body);
        match answer.await? {
            Answer::Now(Reply::Value(value)) => Ok(Answer::Now(Reply::Encoded(encoded(&*value)?))),
            answer => Ok(answer),
        }
    }
}
