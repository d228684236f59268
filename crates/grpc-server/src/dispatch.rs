//! The service behind the layers.
use std::{
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_budget::Work;
use proconsul_http2::fields;
use proconsul_trace::Span;
use tonic::Status;
use tower_service::Service;

use crate::{Answer, GrpcCall, Refusal, go_status::in_gos_words, long_status, own_task::in_own_task};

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
        let GrpcCall { info, row, request, handler, rules, own_task, .. } = call;
        Box::pin(async move {
            let Ok(mut response) = match own_task {
                Some(ticket) => Ok(in_own_task(move || handler.call_when_ready(request), ticket).await),
                // A request is consumed by its call, so the call cannot start again. It moves to the pool where it asks to: before a
                // large message, or before a scan.
                None if rules.uses_pool => {
                    let handling = Span::current().instrument(handler.call_when_ready(request));
                    Work::write(info.method_index, 0).complete(handling).await
                }
                None => handler.call_when_ready(request).await,
            };
            long_status::shorten(response.headers_mut());
            let head = response.headers();
            match fields::find(head, "grpc-status").and_then(|_| Status::from_header_map(head)) {
                Some(status) if status.code() != tonic::Code::Ok => {
                    Err(match in_gos_words(&status, row).filter(|_| rules.has_go_texts) {
                        Some(status) => Refusal::new(&status),
                        None => Refusal(Box::new(response)),
                    })
                }
                _ => {
                    let trace = if rules.traces_streams { Span::current() } else { Span::default() };
                    Ok(Answer::new(response, row.server_streaming, info.deadline, trace))
                }
            }
        })
    }
}
