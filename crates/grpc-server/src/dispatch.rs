//! The service behind the layers.
use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_budget::{BYTES_PER_UNIT, LARGE_REQUEST_BYTES, Work, spend, spent};
use proconsul_http2::fields;
use proconsul_trace::Span;
use tonic::Status;
use tower_service::Service;

use crate::{Answer, GrpcCall, Refusal, go_status::in_gos_words, long_status, settings::Rules};

/// Innermost service: calls the method's handler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dispatch;

type Dispatched = Pin<Box<dyn Future<Output = Result<Answer, Refusal>> + Send>>;

impl Service<GrpcCall> for Dispatch {
    type Response = Answer;
    type Error = Refusal;
    type Future = Dispatched;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Refusal>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: GrpcCall) -> Dispatched {
        let GrpcCall { info, row, request, handler, rules, .. } = call;
        Box::pin(async move {
            // A request is consumed by its call, so the call cannot start again. It moves to the pool where it asks to: before a
            // large message, or before a scan.
            let handling = Span::current().instrument(handler.call_when_ready(request));
            let mut response = match Work::write(info.method_index, 0).complete(timed(handling)).await {
                Ok(response) => response,
                Err(never) => match never {},
            };
            long_status::shorten(response.headers_mut());
            let head = response.headers();
            match fields::find(head, "grpc-status").and_then(|_| Status::from_header_map(head)) {
                Some(status) if status.code() != tonic::Code::Ok => {
                    Err(match in_gos_words(&status, row).filter(|_| rules == Rules::Consul) {
                        Some(status) => Refusal::new(&status),
                        None => Refusal(Box::new(response)),
                    })
                }
                _ => {
                    let trace = if rules == Rules::Application { Span::current() } else { Span::default() };
                    Ok(Answer::new(response, row.server_streaming, info.deadline, trace))
                }
            }
        })
    }
}

/// Makes the budget read its clock after each poll that has taken a large message. Taking the message has started that clock, but its
/// decoder reports no work.
fn timed<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> + Unpin {
    const LARGE_UNITS: usize = LARGE_REQUEST_BYTES / BYTES_PER_UNIT;
    poll_fn(move |cx| {
        let before = spent();
        let polled = Pin::new(&mut future).poll(cx);
        if spent().wrapping_sub(before) >= LARGE_UNITS as u64 {
            spend(LARGE_UNITS);
        }
        polled
    })
}
